//! Text output: lines, tables, progress bars, durations and sizes.

use std::{
    borrow::Cow,
    fmt::Display,
    io::{self, IsTerminal, Write},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// The meaning of a text, shown as its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Plain,
    Success,
    /// In progress, or paused by the user.
    Warning,
    Error,
    Dim,
    Heading,
}

impl Style {
    /// Returns the ANSI escape sequence that starts the style (ECMA-48, SGR).
    fn sequence(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::Success => "\x1b[32m",
            Self::Warning => "\x1b[33m",
            Self::Error => "\x1b[31m",
            Self::Dim => "\x1b[2m",
            Self::Heading => "\x1b[1m",
        }
    }

    /// Returns the text in this style, or unchanged without `colour`.
    pub(crate) fn paint(self, text: &str, colour: bool) -> String {
        if colour && self != Self::Plain { format!("{}{text}\x1b[0m", self.sequence()) } else { text.to_owned() }
    }
}

/// Returns whether standard output is coloured.
pub(crate) fn colour() -> bool {
    wants_colour(io::stdout().is_terminal())
}

fn wants_colour(terminal: bool) -> bool {
    terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Prints a line.
pub(crate) fn line(text: impl Display) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{text}")
}

/// Prints text, with or without a line break at its end.
pub(crate) fn text(text: impl Display) -> io::Result<()> {
    line(text.to_string().trim_end_matches('\n'))
}

/// Prints an error to standard error.
pub(crate) fn error(text: impl Display) {
    let name = Style::Error.paint("plumbline:", wants_colour(io::stderr().is_terminal()));
    // If standard error is closed, the message can't be shown anywhere.
    let _ = writeln!(io::stderr().lock(), "{name} {text}");
}

/// Prints a remark to standard error, which keeps it out of JSON output.
pub(crate) fn note(text: impl Display) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// A table cell.
#[derive(Debug, Clone)]
pub(crate) struct Cell {
    text: String,
    style: Style,
    right: bool,
}

impl Cell {
    /// Creates a left-aligned cell.
    pub(crate) fn text(text: impl ToString) -> Self {
        Self { text: text.to_string(), style: Style::Plain, right: false }
    }

    /// Creates a right-aligned cell.
    pub(crate) fn number(text: impl ToString) -> Self {
        Self { right: true, ..Self::text(text) }
    }

    /// Returns the cell in another style.
    pub(crate) fn styled(self, style: Style) -> Self {
        Self { style, ..self }
    }
}

/// A table whose columns are as wide as their widest cell, separated by two spaces.
#[derive(Debug, Default)]
pub(crate) struct Table {
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Creates a table. Columns are aligned like their heading.
    pub(crate) fn new(heading: impl IntoIterator<Item = Cell>) -> Self {
        Self { rows: vec![heading.into_iter().map(|cell| cell.styled(Style::Heading)).collect()] }
    }

    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = Cell>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Returns the table as text without a trailing line break.
    pub(crate) fn render(&self, colour: bool) -> String {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width =
            |column: usize| self.rows.iter().filter_map(|row| row.get(column)).map(|cell| length(&cell.text)).max();
        let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
        let lines = self.rows.iter().map(|row| {
            let fields = row.iter().zip(&widths).map(|(cell, width)| {
                let padding = " ".repeat(width - length(&cell.text));
                let text = cell.style.paint(&cell.text, colour);
                if cell.right { padding + &text } else { text + &padding }
            });
            fields.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// An invalid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid duration {0:?}; expected e.g. 250us, 1ms, 4s or 2min")]
pub(crate) struct InvalidDuration(String);

/// Parses a duration such as `250us`, `1.5ms`, `4s` or `2min`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    duration::parse(&text.replace("min", "m")).map_err(|_| InvalidDuration(text.to_owned()))
}

/// Formats a duration with three significant digits, such as `840 µs`, `12.3 ms`, `1.04 s`, `2 min 13 s` or `3 h 5
/// min`.
pub(crate) fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs_f64();
    match seconds {
        s if s < 0.000_999_5 => format!("{:.0} µs", s * 1e6),
        s if s < 0.999_5 => format!("{} ms", three_digits(s * 1e3)),
        s if s < 59.95 => format!("{} s", three_digits(s)),
        s if s < 3_599.5 => format!("{:.0} min {:.0} s", (s.round() / 60.0).floor(), s.round() % 60.0),
        s => format!("{:.0} h {:.0} min", (s / 3_600.0).floor(), (s % 3_600.0 / 60.0).floor()),
    }
}

/// Formats a size with three significant digits and decimal units, such as `34.5 MB`.
pub(crate) fn format_bytes(bytes: u64) -> String {
    let bytes = bytes as f64;
    match bytes {
        b if b < 1e3 => format!("{b:.0} B"),
        b if b < 1e6 => format!("{} kB", three_digits(b / 1e3)),
        b if b < 1e9 => format!("{} MB", three_digits(b / 1e6)),
        b => format!("{} GB", three_digits(b / 1e9)),
    }
}

fn three_digits(number: f64) -> String {
    match number {
        n if n < 9.995 => format!("{n:.2}"),
        n if n < 99.95 => format!("{n:.1}"),
        n => format!("{n:.0}"),
    }
}

/// Creates a progress bar with a known end.
pub(crate) fn progress_bar(what: impl Into<Cow<'static, str>>, end: u64) -> ProgressBar {
    let template = "{msg:<12} {bar:40} {human_pos}/{human_len}  {prefix}";
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    // indicatif hides the bar if standard error is not a terminal.
    ProgressBar::with_draw_target(Some(end), ProgressDrawTarget::stderr()).with_style(style).with_message(what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn style_is_reset_after_the_text() {
        assert_eq!(Style::Success.paint("ready", true), "\x1b[32mready\x1b[0m");
        assert_eq!(Style::Success.paint("ready", false), "ready");
        assert_eq!(Style::Plain.paint("ready", true), "ready");
    }

    #[test]
    fn columns_are_aligned_regardless_of_colour() {
        let mut table = Table::new([Cell::text("PART"), Cell::number("PID"), Cell::text("STATE")]);
        table.row([Cell::text("order#1"), Cell::number(7), Cell::text("ready").styled(Style::Success)]);
        table.row([Cell::text("kafka"), Cell::number(1234), Cell::text("")]);
        assert_eq!(table.render(false), "PART      PID  STATE\norder#1     7  ready\nkafka    1234");
        let coloured = table.render(true);
        assert!(coloured.contains("order#1     7  \x1b[32mready\x1b[0m"), "{coloured:?}");
    }

    #[test]
    fn durations_have_three_significant_digits() {
        let shown = [840, 1_500, 12_340, 999_600, 1_040_000, 133_400_000, 11_100_000_000]
            .map(|us| format_duration(Duration::from_micros(us)));
        assert_eq!(shown, ["840 µs", "1.50 ms", "12.3 ms", "1.00 s", "1.04 s", "2 min 13 s", "3 h 5 min"]);
    }

    #[test]
    fn durations_are_parsed_with_their_unit() {
        let read = ["250us", "1.5ms", "4s", "2min", "0ms"].map(|text| parse_duration(text).unwrap().as_micros());
        assert_eq!(read, [250, 1_500, 4_000_000, 120_000_000, 0]);
        for text in ["", "4", "ms", "-1s", "1d", "4 seconds", "NaNs"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_have_three_significant_digits() {
        assert_eq!([999, 20_480_000, 1_500_000_000].map(format_bytes), ["999 B", "20.5 MB", "1.50 GB"]);
    }
}
