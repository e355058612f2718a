#![doc = include_str!("../README.md")]

use std::time::Duration;

/// An error for text that is not a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// A number has no unit.
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    /// A unit is unknown.
    #[error("time: unknown unit {unit:?} in duration {text:?}")]
    UnknownUnit {
        /// The unit.
        unit: String,
        /// The whole input.
        text: String,
    },
    /// The text is empty, or a number is malformed or too large.
    #[error("time: invalid duration {0:?}")]
    Invalid(String),
}

/// Parses a sequence of numbers with the units `ns`, `us`, `ms`, `s`, `m` or `h`.
///
/// # Errors
/// Returns an error if the text is malformed, negative, or longer than Go's maximum of 292 years.
pub fn parse(text: &str) -> Result<Duration, ParseError> {
    let invalid = || ParseError::Invalid(text.to_owned());
    let is_digit = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut nanoseconds) = (text, 0.0);
    while !rest.is_empty() {
        let (number, remaining) = rest.split_at(rest.find(|c| !is_digit(c)).unwrap_or(rest.len()));
        let (unit, remaining) = remaining.split_at(remaining.find(is_digit).unwrap_or(remaining.len()));
        let factor = match unit {
            "ns" => 1.0,
            "us" | "µs" | "μs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3_600e9,
            "" => return Err(ParseError::MissingUnit(text.to_owned())),
            _ => return Err(ParseError::UnknownUnit { unit: unit.to_owned(), text: text.to_owned() }),
        };
        nanoseconds += number.parse::<f64>().map_err(|_| invalid())? * factor;
        rest = remaining;
    }
    if text.is_empty() || nanoseconds >= i64::MAX as f64 {
        return Err(invalid());
    }
    Ok(Duration::from_nanos(nanoseconds.round() as u64))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn go_durations_are_parsed() {
        for (text, micros) in [("1h30m", 5_400_000_000), ("500ms", 500_000), ("1.5s", 1_500_000), ("3µs", 3), ("0s", 0)]
        {
            assert_eq!(parse(text), Ok(Duration::from_micros(micros)), "{text}");
        }
        for wrong in ["", "5", "m", "1d", "1h-", "-1s", "1..5s", "9999999h9999999h9999999h"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(parse("5").unwrap_err().to_string(), "time: missing unit in duration \"5\"");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_formatted_duration_is_parsed_exactly(hours in 0..100u64, nanoseconds in 0..1u64 << 40) {
            let rest = Duration::from_nanos(nanoseconds);
            prop_assert_eq!(parse(&format!("{hours}h{rest:?}")), Ok(Duration::from_secs(hours * 3_600) + rest));
        }

        #[test]
        fn errors_quote_the_input(text in "[0-9.hmsµn -]{0,12}") {
            if let Err(error) = parse(&text) {
                let quoted = format!("{text:?}");
                prop_assert!(error.to_string().ends_with(&quoted));
            }
        }
    }
}
