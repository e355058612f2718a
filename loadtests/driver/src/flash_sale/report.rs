//! Results of a flash sale.

use std::fmt;

use contracts::Sku;
use serde::Serialize;

use super::FlashSale;
use crate::{
    render::{format_thousands, write_heading, write_quantiles},
    statistics::Quantiles,
    summary::{Decisions, Summary},
};

/// Results of a flash sale. Implements `Display` and `Serialize`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FlashSaleReport {
    /// The product.
    pub sku: Sku,
    /// Number of units on sale.
    pub units: u64,
    /// Number of buyers.
    pub buyers: u64,
    /// Confirmed orders, each for one unit.
    pub sold: u64,
    /// Rejected orders.
    pub rejected: u64,
    /// Acknowledged orders that are still pending or were not found.
    pub undecided: u64,
    /// Number of units sold beyond the units on sale.
    pub oversold: u64,
    /// Number of units left although orders were rejected.
    pub left: u64,
    /// Decided orders per second, from the first scheduled order to the last decision.
    pub decided_per_second: f64,
    /// Latency from the scheduled send time to the acknowledgement, in milliseconds.
    pub placing_ms: Quantiles,
    /// Latency from the scheduled send time to the decision, in milliseconds.
    pub deciding_ms: Quantiles,
    /// Results of the background load; null without one.
    pub others: Option<BackgroundReport>,
    /// Summary of the run that placed the buyers' orders.
    pub run: Summary,
}

/// Results of the background load. Latencies are from the scheduled send time to the decision, in milliseconds.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BackgroundReport {
    /// Before the sale, on its own.
    pub before_ms: Quantiles,
    /// Before the sale, with as many other orders per second as the sale has, spread over all products.
    pub crowded_ms: Quantiles,
    /// During the sale.
    pub during_ms: Quantiles,
    /// Slowdown during the sale, compared with the background load on its own.
    pub by_sale: LatencyRatio,
    /// Slowdown with spread load, compared with the background load on its own: the effect of the load.
    pub by_load: LatencyRatio,
    /// Slowdown during the sale, compared with spread load: the effect of contention for one product.
    pub by_heat: LatencyRatio,
    /// Orders that were not confirmed despite sufficient stock.
    pub not_confirmed: u64,
}

/// Ratio of two latency distributions; null if one has no values.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct LatencyRatio {
    /// Ratio of the medians.
    pub p50: Option<f64>,
    /// Ratio of the 99th percentiles.
    pub p99: Option<f64>,
}

impl LatencyRatio {
    fn new(times: &Quantiles, base: &Quantiles) -> Self {
        let measured = times.count > 0 && base.count > 0;
        let of = |times: f64, base: f64| (measured && base > 0.0).then(|| times / base);
        Self { p50: of(times.p50, base.p50), p99: of(times.p99, base.p99) }
    }
}

impl FlashSaleReport {
    pub(super) fn new(sale: &FlashSale, run: Summary, others: Option<BackgroundReport>) -> Self {
        let Decisions { confirmed: sold, rejected, undecided, missing, .. } = run.settled;
        Self {
            sku: sale.sku.clone(),
            units: sale.units,
            buyers: sale.buyers,
            sold,
            rejected,
            undecided: undecided + missing,
            oversold: sold.saturating_sub(sale.units),
            left: if rejected == 0 { 0 } else { sale.units.saturating_sub(sold) },
            decided_per_second: run.settled.decided_per_second,
            placing_ms: run.acknowledgement_ms,
            deciding_ms: run.settled.end_to_end_ms,
            others,
            run,
        }
    }

    /// Returns a message if more units were sold than were on sale.
    pub fn oversold_message(&self) -> Option<String> {
        let Self { oversold, sold, units, sku, .. } = self;
        let [by, sold, units] = [*oversold, *sold, *units].map(format_thousands);
        (*oversold > 0).then(|| format!("OVERSOLD by {by}: {sold} confirmed orders for {units} units of {sku}"))
    }
}

impl BackgroundReport {
    pub(super) fn new(before: &Summary, crowded: &Summary, during: &Summary) -> Self {
        let [before_ms, crowded_ms, during_ms] = [before, crowded, during].map(|run| run.settled.end_to_end_ms);
        let not_confirmed = |run: &Summary| run.acknowledged - run.settled.confirmed;
        Self {
            before_ms,
            crowded_ms,
            during_ms,
            by_sale: LatencyRatio::new(&during_ms, &before_ms),
            by_load: LatencyRatio::new(&crowded_ms, &before_ms),
            by_heat: LatencyRatio::new(&during_ms, &crowded_ms),
            not_confirmed: [before, crowded, during].map(not_confirmed).into_iter().sum(),
        }
    }
}

impl fmt::Display for FlashSaleReport {
    /// Writes at most 80 columns. Does not mention overselling, see [`FlashSaleReport::oversold_message`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::render::write_interrupted(f, self.run.interrupted)?;
        writeln!(f, "run {}: flash sale of {}", self.run.run, self.sku)?;
        writeln!(f, "units           {:>9}", format_thousands(self.units))?;
        writeln!(f, "buyers          {:>9} in {:.1} s", format_thousands(self.buyers), self.run.seconds)?;
        self.run.write_dropped(f)?;
        self.run.write_failures(f)?;
        let rate = format_thousands(self.decided_per_second.round() as u64);
        writeln!(f, "sold            {:>9} confirmed, {rate}/s decided", format_thousands(self.sold))?;
        writeln!(f, "rejected        {:>9}", format_thousands(self.rejected))?;
        writeln!(f, "undecided       {:>9}", format_thousands(self.undecided))?;
        if self.left > 0 {
            writeln!(f, "unsold          {:>9} although orders were rejected", format_thousands(self.left))?;
        }
        if let Some(error) = &self.run.settled.fault {
            writeln!(f, "could not read orders back: {error}")?;
        }
        write_heading(f)?;
        write_quantiles(f, "acknowledged", &self.placing_ms)?;
        write_quantiles(f, "end to end", &self.deciding_ms)?;
        write_quantiles(f, "send lag", &self.run.send_lag_ms)?;
        self.others.as_ref().map_or(Ok(()), |others| others.fmt(f))
    }
}

impl fmt::Display for BackgroundReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_quantiles(f, "background", &self.before_ms)?;
        write_quantiles(f, "  with load", &self.crowded_ms)?;
        write_quantiles(f, "  with sale", &self.during_ms)?;
        let lines = [
            (self.by_sale, "background slowdown during the sale"),
            (self.by_load, "  caused by the load"),
            (self.by_heat, "  caused by contention"),
        ];
        for (ratio, what) in lines {
            if let LatencyRatio { p50: Some(p50), p99: Some(p99) } = ratio {
                writeln!(f, "{what:<40} {p50:.1}× at p50, {p99:.1}× at p99")?;
            }
        }
        if self.not_confirmed > 0 {
            let count = format_thousands(self.not_confirmed);
            writeln!(f, "{count} background orders were not confirmed despite sufficient stock")?;
        }
        Ok(())
    }
}
