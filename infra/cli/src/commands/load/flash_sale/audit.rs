//! Audits before and after a flash sale, and its result.

use std::{collections::BTreeMap, path::Path, time::Duration};

use ::audit::{AuditSource, CheckReport, Report};
use driver::flash_sale::FlashSaleReport;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    CommandError,
    commands::audit,
    output::{self, Style},
};

/// Maximum wait for orders in progress if there are violations that won't disappear.
const MAX_TIMEOUT_WITH_VIOLATIONS: Duration = Duration::from_secs(20);
/// Maximum wait for earlier orders in progress before a sale.
const MAX_TIMEOUT_BEFORE: Duration = Duration::from_secs(5);

/// Number of violations by check.
type Counts = BTreeMap<&'static str, u64>;

/// Violations found before a sale.
pub(super) struct AuditBaseline<'a> {
    data_dir: &'a Path,
    external_source: Option<AuditSource>,
    timeout: Duration,
    known: Counts,
}

/// Violations found since.
#[derive(Debug, Clone, Serialize)]
pub(super) struct NewViolations {
    /// Number of new violations.
    pub(super) violations: u64,
    /// Number of violations that existed before the sale.
    pub(super) before: u64,
    /// Checks with new violations, each with an example.
    pub(super) checks: Vec<CheckReport>,
}

impl<'a> AuditBaseline<'a> {
    /// Runs the audit before the first sale.
    pub(super) async fn new(
        data_dir: &'a Path,
        external_source: Option<AuditSource>,
        timeout: Duration,
    ) -> Result<Self, CommandError> {
        let mut baseline = Self { data_dir, external_source, timeout, known: Counts::new() };
        baseline.refresh().await?;
        Ok(baseline)
    }

    /// Counts the violations that exist now.
    pub(super) async fn refresh(&mut self) -> Result<(), CommandError> {
        self.known = counts(&self.audit(self.timeout.min(MAX_TIMEOUT_BEFORE)).await?);
        Ok(())
    }

    /// Runs the audit after a sale. `wrong` shortens it, because the violations of an oversold product are permanent.
    pub(super) async fn after(&mut self, wrong: bool) -> Result<NewViolations, CommandError> {
        let before: u64 = self.known.values().sum();
        let timeout = if wrong || before > 0 { self.timeout.min(MAX_TIMEOUT_WITH_VIOLATIONS) } else { self.timeout };
        let report = self.audit(timeout).await?;
        let found = counts(&report);
        let new = |check: &CheckReport| {
            let known = self.known.get(check.name.name()).copied().unwrap_or(0);
            check.violations.saturating_sub(known)
        };
        let new_violations = NewViolations {
            violations: report.checks.iter().map(new).sum(),
            before,
            checks: report.checks.iter().filter(|check| new(check) > 0).cloned().collect(),
        };
        self.known = found;
        Ok(new_violations)
    }

    async fn audit(&self, timeout: Duration) -> Result<Report, CommandError> {
        audit::run_audit(self.data_dir, self.external_source.clone(), timeout).await
    }
}

fn counts(report: &Report) -> Counts {
    report.checks.iter().map(|check| (check.name.name(), check.violations)).collect()
}

/// The report of a flash sale and of the audit after it.
#[derive(Debug, Clone)]
pub(super) struct AuditedSale {
    pub(super) report: FlashSaleReport,
    /// `None` if the command was interrupted.
    pub(super) new_violations: Option<NewViolations>,
}

impl AuditedSale {
    /// Returns whether the product was not oversold, all requests succeeded, and the audit found no new
    /// violations.
    pub(super) fn passed(&self) -> bool {
        self.report.oversold == 0
            && self.report.run.succeeded()
            && self.new_violations.as_ref().is_some_and(|new| new.violations == 0)
    }

    /// Returns the report as JSON, with the audit and the strategy, which is null if it was not changed.
    pub(super) fn to_json(&self, strategy: Option<&str>) -> Result<Value, CommandError> {
        let mut sale = serde_json::to_value(&self.report)?;
        sale["interrupted"] = json!(self.report.run.interrupted);
        sale["strategy"] = json!(strategy);
        sale["audit"] = serde_json::to_value(&self.new_violations)?;
        Ok(sale)
    }

    pub(super) fn show(&self, strategy: Option<&str>, as_json: bool) -> Result<(), CommandError> {
        if as_json {
            output::line(serde_json::to_string_pretty(&self.to_json(strategy)?)?)?;
            return Ok(());
        }
        output::text(&self.report)?;
        output::line("")?;
        if let Some(message) = self.report.oversold_message() {
            output::line(Style::Error.paint(&message, output::colour()))?;
        }
        output::text(self.audit_summary(strategy == Some(super::strategies::NO_LOCKS)))?;
        Ok(())
    }

    fn audit_summary(&self, repaired: bool) -> String {
        let Some(NewViolations { violations, before, checks }) = &self.new_violations else {
            return "audit: skipped".to_owned();
        };
        let earlier = if *before > 0 { format!(" ({before} existed before the sale)") } else { String::new() };
        if *violations == 0 {
            return format!("audit: no new violations{earlier}");
        }
        let mut text = Style::Error.paint(&format!("audit: {violations} new violations{earlier}"), output::colour());
        for outcome in checks {
            text += &format!("\n  {} {}: {}", outcome.violations, outcome.name.name(), outcome.description);
            if let Some(first) = outcome.first.last() {
                text += &format!("\n    e.g. {}", first.what);
            }
        }
        text + if repaired { "\nthe stock has been repaired since" } else { "\nrun `./plumbline audit` for details" }
    }
}
