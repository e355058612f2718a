//! Numbers, times and identifiers as spreadsheets and data tools write them.

use time::{Date, Month, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset, format_description::well_known::Iso8601};

/// The meaning of a date such as `01/12/2010`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    /// 1 December.
    DayFirst,
    /// 12 January.
    MonthFirst,
}

/// The character before the decimals. The other one may group thousands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecimalMark {
    /// `1,234.50`
    Point,
    /// `1.234,50`
    Comma,
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns an identifier without the decimals of a numeric column (`91313.0`), or `None` if it has an exponent.
pub(super) fn identifier(text: &str) -> Option<&str> {
    if text.split_once('+').is_some_and(|(mantissa, exponent)| mantissa.ends_with(['e', 'E']) && is_digits(exponent)) {
        return None;
    }
    match text.split_once(['.', ',']) {
        Some((whole, "0" | "00")) if is_digits(whole) => Some(whole),
        _ => Some(text),
    }
}

/// Returns whether the text marks a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    ["", "-", "NA", "N/A", "#N/A", "NaN", "NULL", "None", "\\N"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Rewrites a number in the form `-1234.50`.
pub(super) fn decimal(text: &str, mark: DecimalMark) -> Option<String> {
    let (mark, separator) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let negated = text.strip_prefix(['-', '−']).or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    let digits = negated.unwrap_or(text.strip_prefix('+').unwrap_or(text)).trim_matches('£').trim();
    let (whole, fraction) = digits.split_once(mark).unwrap_or((digits, "0"));
    let groups: Vec<_> = whole.split([separator, ' ', '\u{a0}', '\u{202f}', '\'', '’']).collect();
    let is_grouped = (1..=3).contains(&groups[0].len())
        && !whole.starts_with('0')
        && groups[1..].iter().all(|group| group.len() == 3);
    let whole = groups.concat();
    let is_valid = !digits.is_empty() && (groups.len() == 1 || is_grouped) && is_digits(&format!("{whole}{fraction}"));
    is_valid.then(|| format!("{}{whole}.{fraction}", if negated.is_some() { "-" } else { "" }))
}

pub(super) fn integer(text: &str, mark: DecimalMark) -> Option<i64> {
    decimal(text, mark)?.trim_end_matches('0').strip_suffix('.')?.parse().ok()
}

pub(super) fn price(text: &str, mark: DecimalMark) -> Option<i64> {
    pence(&decimal(text, mark)?)
}

/// Parses a date with an optional time of day. A time with an offset is converted to UTC.
pub(super) fn time(text: &str, order: DateOrder) -> Option<PrimitiveDateTime> {
    local_time(text, order).or_else(|| {
        let utc = OffsetDateTime::parse(&text.replacen(' ', "T", 1), &Iso8601::PARSING)
            .ok()?
            .checked_to_offset(UtcOffset::UTC)?;
        Some(utc.date().with_time(utc.time()))
    })
}

fn local_time(text: &str, order: DateOrder) -> Option<PrimitiveDateTime> {
    let Some(colon) = text.find(':') else { return Some(date(text, order)?.midnight()) };
    let (day, clock) = text.split_at(text[..colon].rfind([' ', 'T'])?);
    Some(date(day, order)?.with_time(time_of_day(&clock[1..])?))
}

fn date(text: &str, order: DateOrder) -> Option<Date> {
    let parts: Vec<_> = text.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty()).collect();
    let [first, second, third] = parts[..] else { return None };
    let (year, month, day) = match order {
        _ if !is_digits(first) => (third, first, second),
        _ if first.len() == 4 => (first, second, third),
        // No country writes the month first with dots.
        _ if !is_digits(second) || text.contains('.') => (third, second, first),
        // 10-12-01 could also begin with the year.
        _ if third.len() == 2 && text.contains('-') => return None,
        DateOrder::DayFirst => (third, second, first),
        DateOrder::MonthFirst => (third, first, second),
    };
    // Years with two digits follow POSIX.
    let year = match (year.len(), year.parse().ok()?) {
        (4, year) => year,
        (2, year @ ..69) => year + 2000,
        (2, year) => year + 1900,
        _ => return None,
    };
    let is_named =
        |candidate: &Month| month.len() >= 3 && candidate.to_string().to_lowercase().starts_with(&month.to_lowercase());
    let month = match month.parse::<u8>() {
        Ok(number) => number.try_into().ok()?,
        Err(_) => (0..12).map(|n| Month::January.nth_next(n)).find(is_named)?,
    };
    Date::from_calendar_date(year, month, day.parse().ok()?).ok()
}

fn time_of_day(text: &str) -> Option<Time> {
    let (clock, suffix) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.').unwrap_or(text.len()));
    let numbers: Vec<u8> = clock.split('.').next()?.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (hour, minute, second) = match numbers[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = match (&*suffix.trim().to_ascii_uppercase(), hour) {
        ("" | "UTC", _) => hour,
        ("AM", 1..=12) => hour % 12,
        ("PM", 1..=12) => hour % 12 + 12,
        _ => return None,
    };
    Time::from_hms(hour, minute, second).ok()
}

/// Parses a price in pounds without floating point. Returns it in whole pence, with half a penny rounded away from
/// zero, or `None` if the text is not a decimal number or the price is too large.
fn pence(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text),
    };
    let (pounds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if (pounds.is_empty() && fraction.is_empty()) || !all_digits(pounds) || !all_digits(fraction) {
        return None;
    }
    let digit = |index: usize| fraction.as_bytes().get(index).map_or(0, |byte| i64::from(byte - b'0'));
    let whole: i64 = if pounds.is_empty() { 0 } else { pounds.parse().ok()? };
    let rounded = digit(0) * 10 + digit(1) + i64::from(digit(2) >= 5);
    whole.checked_mul(100)?.checked_add(rounded).map(|pence| sign * pence)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn rounds_half_a_penny_away_from_zero() {
        let table =
            [("2.55", 255), ("18", 1_800), ("0.001", 0), ("0.125", 13), ("0.1249", 12), ("-0.125", -13), (".5", 50)];
        for (text, expected) in table {
            assert_eq!(pence(text), Some(expected), "{text}");
        }
        assert_eq!(pence("13541.33"), Some(1_354_133));
        assert_eq!(pence("1.995"), Some(200));
    }

    #[test]
    fn other_text_is_rejected() {
        for text in ["", ".", "-", "1,5", "1e3", "£2", "2.5.5", "NaN", "--1", "+1", "99999999999999999999"] {
            assert_eq!(pence(text), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn whole_pence_are_exact(pounds in 0_i64..1_000_000, rest in 0_i64..100) {
            prop_assert_eq!(pence(&format!("{pounds}.{rest:02}")), Some(pounds * 100 + rest));
        }

        #[test]
        fn no_text_panics(text in ".{0,24}|[0-9 T:./,+£−-]{0,20}") {
            let _ = (price(&text, DecimalMark::Comma), time(&text, DateOrder::DayFirst), identifier(&text));
        }

        #[test]
        fn grouped_prices_have_one_meaning(thousands in 1_i64..1_000, pounds in 0_i64..1_000, rest in 0_i64..100) {
            let text = format!("{thousands}.{pounds:03},{rest:02}");
            prop_assert_eq!(price(&text, DecimalMark::Comma), Some(thousands * 100_000 + pounds * 100 + rest));
            prop_assert_eq!(price(&text, DecimalMark::Point), None);
        }

        #[test]
        fn all_notations_of_a_time_agree(month in 1_u8..=12, day in 1_u8..=28, hour in 0_u8..24) {
            let name = Month::try_from(month).unwrap();
            let expected = Date::from_calendar_date(2010, name, day).unwrap().with_hms(hour, 26, 0).ok();
            for text in [
                format!("2010-{month:02}-{day:02} {hour:02}:26:00.000"),
                format!("2010-{month:02}-{day:02}T{hour:02}:56:00+00:30"),
                format!("{month}/{day}/10 {}:26 {}", (hour + 11) % 12 + 1, if hour < 12 { "AM" } else { "pm" }),
                format!("{day}.{month}.2010 {hour}:26"),
                format!("{name} {day}, 2010 {hour}:26"),
            ] {
                prop_assert_eq!(time(&text, DateOrder::MonthFirst), expected, "{}", text);
            }
        }
    }
}
