//! Text output of summaries and reports.

use std::fmt;

use crate::{
    retail::ImportReport,
    seed::SeedReport,
    statistics::Quantiles,
    summary::{Mode, Summary},
};

impl fmt::Display for Summary {
    /// Writes a table of at most 80 columns, without most of the rows that are zero.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_interrupted(f, self.interrupted)?;
        self.write_orders(f)?;
        self.write_failures(f)?;
        self.write_settled(f)?;
        let adjustments = self.adjustments;
        if adjustments.planned > 0 {
            let failed = adjustments.planned - adjustments.made;
            writeln!(
                f,
                "returns         {:>9} processed, {} failed",
                format_thousands(adjustments.made),
                format_thousands(failed)
            )?;
        }
        write_heading(f)?;
        write_quantiles(f, "acknowledged", &self.acknowledgement_ms)?;
        write_quantiles(f, "end to end", &self.settled.end_to_end_ms)?;
        write_quantiles(f, "send lag", &self.send_lag_ms)
    }
}

impl Summary {
    fn write_orders(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = match self.mode {
            Mode::OpenLoop => "open loop, latency from scheduled send time",
            Mode::Saturation => "closed loop, latency from actual send time",
        };
        writeln!(f, "run {}: {mode}", self.run)?;
        writeln!(f, "orders scheduled {:>8} in {:.1} s", format_thousands(self.planned), self.seconds)?;
        self.write_dropped(f)?;
        let rate = format_thousands(self.acknowledged_per_second.round() as u64);
        writeln!(f, "acknowledged    {:>9} {rate}/s", format_thousands(self.acknowledged))
    }

    pub(crate) fn write_dropped(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.dropped == 0 {
            return Ok(());
        }
        let cause = if self.interrupted { " before the interruption" } else { ": in-flight limit reached" };
        writeln!(f, "dropped         {:>9} not sent{cause}", format_thousands(self.dropped))
    }

    pub(crate) fn write_failures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (status, rejected) in &self.refused {
            writeln!(f, "rejected by API {:>9} {status}: {}", format_thousands(rejected.count), rejected.example)?;
        }
        for (error, count) in &self.unknown {
            writeln!(f, "unknown         {:>9} {error}; order may exist", format_thousands(*count))?;
        }
        for (error, count) in &self.undelivered {
            writeln!(f, "not delivered   {:>9} {error}", format_thousands(*count))?;
        }
        for (error, count) in &self.retries {
            writeln!(f, "retries         {:>9} {error}", format_thousands(*count))?;
        }
        Ok(())
    }

    fn write_settled(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decisions = &self.settled;
        let rate = format_thousands(decisions.decided_per_second.round() as u64);
        writeln!(f, "confirmed       {:>9} {rate}/s", format_thousands(decisions.confirmed))?;
        writeln!(f, "rejected        {:>9}", format_thousands(decisions.rejected))?;
        for (name, count) in
            [("cancelled", decisions.cancelled), ("pending", decisions.undecided), ("not found", decisions.missing)]
        {
            if count > 0 {
                writeln!(f, "{name:<16}{:>9}", format_thousands(count))?;
            }
        }
        decisions.fault.as_ref().map_or(Ok(()), |error| writeln!(f, "could not read orders back: {error}"))
    }
}

/// Writes the header row above quantiles.
pub(crate) fn write_heading(f: &mut fmt::Formatter<'_>) -> fmt::Result {
    writeln!(f, "\n{:<16}{:>9}{:>10}{:>10}{:>10}{:>10}", "ms", "p50", "p90", "p99", "p99.9", "max")
}

pub(crate) fn write_quantiles(f: &mut fmt::Formatter<'_>, name: &str, times: &Quantiles) -> fmt::Result {
    if times.count == 0 {
        return writeln!(f, "{name:<16}{:>9}", "-");
    }
    let Quantiles { p50, p90, p99, p999, max, .. } = times;
    writeln!(f, "{name:<16}{p50:>9.1}{p90:>10.1}{p99:>10.1}{p999:>10.1}{max:>10.1}")
}

impl fmt::Display for ImportReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(encoding) = self.guessed_encoding {
            writeln!(f, "read as {encoding}; if names look wrong, pass --encoding")?;
        }
        writeln!(f, "read {} lines of {} invoices:", format_thousands(self.lines), format_thousands(self.invoices))?;
        writeln!(f, "{:>9} products", format_thousands(self.products))?;
        writeln!(f, "{:>9} orders with {} lines", format_thousands(self.orders), format_thousands(self.order_lines))?;
        writeln!(
            f,
            "{:>9} returns with {} lines",
            format_thousands(self.returns),
            format_thousands(self.return_lines)
        )?;
        writeln!(
            f,
            "{:>9} lines skipped, including {} whole invoices:",
            format_thousands(self.skipped.total()),
            self.invoices_skipped
        )?;
        self.skipped.iter().try_for_each(|(reason, lines)| writeln!(f, "{:>9} {reason}", format_thousands(lines)))
    }
}

impl fmt::Display for SeedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { products, products_put, stocked, stocked_before, stocked_otherwise, seconds } = self;
        writeln!(
            f,
            "seeded {} products ({} new or changed) in {seconds:.1} s",
            format_thousands(*products),
            format_thousands(*products_put)
        )?;
        writeln!(
            f,
            "stock added for {}, unchanged for {}",
            format_thousands(*stocked),
            format_thousands(*stocked_before)
        )?;
        if let Some(first) = stocked_otherwise.first() {
            let count = format_thousands(stocked_otherwise.len() as u64);
            writeln!(
                f,
                "{count} (e.g. {first}) were seeded before with a different quantity; their stock was not changed"
            )?;
        }
        Ok(())
    }
}

/// Formats a number with thousands separators.
pub(crate) fn format_thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// Marks the report of a run that was interrupted.
pub(crate) fn write_interrupted(f: &mut fmt::Formatter<'_>, interrupted: bool) -> fmt::Result {
    if interrupted { writeln!(f, "INTERRUPTED: these are the results so far") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        for (number, text) in [(0, "0"), (999, "999"), (1_000, "1,000"), (42_481, "42,481"), (1_234_567, "1,234,567")] {
            assert_eq!(format_thousands(number), text);
        }
    }
}
