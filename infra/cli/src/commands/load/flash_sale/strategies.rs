//! Changes inventory's lock strategy, and compares all strategies.

use std::{path::Path, time::Duration};

use contracts::Sku;
use coordination::{
    Cluster, Name, presence,
    settings::{Control, ValueType},
};
use driver::flash_sale::{BackgroundLoad, BackgroundReport, FlashSale, LatencyRatio};
use tokio::time::timeout;

use super::{
    FlashSaleCommand, FlashSaleOptionsError,
    audit::{AuditBaseline, AuditedSale},
};
use crate::{
    CommandError,
    commands::settings,
    interrupt::{self, until_interrupted},
    output::{self, Cell, Style, Table},
    temporary_settings::TemporarySettings,
    undo::Undo,
};

/// Value of `--strategy` that selects all strategies, one after the other.
pub(super) const ALL: &str = "all";
const SETTING: Name = Name::literal("inventory.locks.strategy");
/// The topic on which instances announce their active strategy.
const ACTIVE_STRATEGY: Name = Name::literal("locks.strategy");
/// Author of the changes in the settings' history.
const AUTHOR: &str = "flash-sale";
/// Longer than the ttl of a lock whose holder has died, and than the membership ttl of an instance.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The strategy that requires independent Redis servers.
const REDLOCK: &str = "redlock";
/// The strategy that loses updates on purpose.
pub(super) const NO_LOCKS: &str = "none";

/// Runs a sale with each strategy and a separate product. Returns whether all passed.
pub(super) async fn compare_all(
    command: &FlashSaleCommand,
    data_dir: &Path,
    sale: &FlashSale,
    baseline: &mut AuditBaseline<'_>,
) -> Result<bool, CommandError> {
    if command.run_options.run.is_some() {
        return Err(FlashSaleOptionsError::OneRun.into());
    }
    let names = supported(command, data_dir).await?;
    let skus = skus(&sale.sku, &names, rand::random())?;
    let mut results = Vec::new();
    for (name, sku) in names.into_iter().zip(skus) {
        let result = match run_with(command, data_dir, &name, &FlashSale { sku, ..sale.clone() }, baseline).await {
            Err(CommandError::Interrupted) => break,
            result => result?,
        };
        if !command.run_options.json {
            output::line(Style::Heading.paint(&format!("== {name}"), output::colour()))?;
            result.show(Some(&name), false)?;
            output::line("")?;
        }
        results.push((name, result));
    }
    if interrupt::token().is_cancelled() {
        results.last_mut().ok_or(CommandError::Interrupted)?.1.report.run.interrupted = true;
    }
    if command.run_options.json {
        let all = results.iter().map(|(name, result)| result.to_json(Some(name))).collect::<Result<Vec<_>, _>>()?;
        output::line(serde_json::to_string_pretty(&all)?)?;
    } else {
        output::line(format_args!("\n{}", table(&results).render(output::colour())))?;
    }
    Ok(results.iter().all(|(_, result)| result.passed()))
}

/// Runs a sale with a strategy, then restores the previous one and repairs stock that was sold without locks.
pub(super) async fn run_with(
    command: &FlashSaleCommand,
    data_dir: &Path,
    strategy: &str,
    sale: &FlashSale,
    baseline: &mut AuditBaseline<'_>,
) -> Result<AuditedSale, CommandError> {
    if strategy == REDLOCK && !command.has_redlock(data_dir).await? {
        return Err(FlashSaleOptionsError::NoRedlock.into());
    }
    let cluster = until_interrupted(command.coordinators.cluster(data_dir)).await??;
    let mut settings = TemporarySettings::new(&command.coordinators, data_dir, AUTHOR).await?;
    let background = sale.others.into_iter().flat_map(|_| BackgroundLoad::seed_products()).map(|product| product.sku);
    let repair = Undo::Stock {
        coordinators: command.coordinators.clone(),
        shop: command.shop.clone(),
        skus: background.chain([sale.sku.clone()]).collect(),
    };
    let repair = (strategy == NO_LOCKS).then(|| repair.record(data_dir)).transpose()?;
    let result = async {
        settings.set(&SETTING, strategy).await?;
        until_interrupted(wait_for_strategy(&cluster)).await??;
        command.run_sale(data_dir, sale, baseline).await
    }
    .await;
    settings.restore().await?;
    if let Some(repair) = repair {
        output::note(repair.undo(data_dir).await?);
        // Repaired violations must not hide those of the next sale.
        until_interrupted(baseline.refresh()).await.ok().transpose()?;
    }
    result
}

/// Waits until all instances have announced the configured strategy. They acquire no locks until then.
pub(crate) async fn wait_for_strategy(cluster: &Cluster) -> Result<(), CommandError> {
    let control = Control::new(cluster);
    let default = settings::definition(&control, &SETTING).await?.default;
    let strategy = control.value(&SETTING).await?.unwrap_or(default);
    let switched = timeout(TIMEOUT, presence::wait_until_unanimous(cluster, &ACTIVE_STRATEGY, &strategy)).await;
    Ok(switched.map_err(|_| FlashSaleOptionsError::NotSwitched { strategy, waited: TIMEOUT })?)
}

/// Returns the names of all strategies that this shop supports.
async fn supported(command: &FlashSaleCommand, data_dir: &Path) -> Result<Vec<String>, CommandError> {
    let control = Control::new(&command.coordinators.cluster(data_dir).await?);
    let redlock = command.has_redlock(data_dir).await?;
    match settings::definition(&control, &SETTING).await?.kind {
        ValueType::Choice { options } => Ok(options.into_iter().filter(|name| redlock || name != REDLOCK).collect()),
        other => Err(CommandError::Unexpected(format!("{SETTING} allows {}", other.allowed()))),
    }
}

/// Returns a separate SKU for each strategy, so that oversold products of earlier runs have no effect.
fn skus(first: &Sku, names: &[String], run: u16) -> Result<Vec<Sku>, FlashSaleOptionsError> {
    let longest = names.iter().map(String::len).max().unwrap_or(0);
    let max_length = Sku::MAX_LENGTH.saturating_sub(longest + "-".len() + "-0000".len());
    let sku = |name: &String| Sku::try_from(format!("{first}-{name}-{run:04x}"));
    names
        .iter()
        .map(sku)
        .collect::<Result<_, _>>()
        .map_err(|_| FlashSaleOptionsError::LongSku { sku: first.clone(), max_length })
}

fn table(results: &[(String, AuditedSale)]) -> Table {
    let numbers = [
        "SOLD",
        "OVERSOLD",
        "REJECTED",
        "UNDECIDED",
        "DECIDED/S",
        "ACK p50",
        "p99",
        "DECISION p50",
        "p99",
        "BACKGROUND p99",
        "CONTENTION",
        "AUDIT",
    ];
    let mut table = Table::new([Cell::text("STRATEGY")].into_iter().chain(numbers.map(Cell::number)));
    for (name, AuditedSale { report, new_violations }) in results {
        let style = |count: u64| if count > 0 { Style::Error } else { Style::Success };
        let ms = |time: f64| Cell::number(format_args!("{time:.1} ms"));
        let times = |of: fn(&BackgroundReport) -> LatencyRatio| {
            let p99 = report.others.as_ref().and_then(|others| of(others).p99);
            Cell::number(p99.map_or_else(|| "-".to_owned(), |times| format!("{times:.1}×")))
        };
        table.row([
            Cell::text(name),
            Cell::number(report.sold),
            Cell::number(report.oversold).styled(style(report.oversold)),
            Cell::number(report.rejected),
            Cell::number(report.undecided),
            Cell::number(format_args!("{:.0}", report.decided_per_second)),
            ms(report.placing_ms.p50),
            ms(report.placing_ms.p99),
            ms(report.deciding_ms.p50),
            ms(report.deciding_ms.p99),
            times(|others| others.by_sale),
            times(|others| others.by_heat),
            new_violations
                .as_ref()
                .map_or(Cell::number("-"), |new| Cell::number(new.violations).styled(style(new.violations))),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_strategy_has_its_own_sku() {
        let names = ["none", "redis-fenced", "coordination"].map(str::to_owned);
        let sku = |text: &str| Sku::try_from(text).unwrap();
        let skus_of = |first: &str| skus(&sku(first), &names, 0xab1);
        let named: Vec<_> = skus_of("FLASH-SALE").unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(named, ["FLASH-SALE-none-0ab1", "FLASH-SALE-redis-fenced-0ab1", "FLASH-SALE-coordination-0ab1"]);
        assert!(skus_of("FLASH-SALE-AGN").is_ok());
        let message = skus_of("FLASH-SALE-LONG").unwrap_err().to_string();
        assert!(message.contains("--sku FLASH-SALE-LONG") && message.contains("at most 14"), "{message}");
    }
}
