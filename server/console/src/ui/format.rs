//! Numbers, sizes, rates and times.

use std::time::Duration;

use chrono::DateTime;
use maud::{Markup, html};

/// An exact integer: `1,234,567`.
pub fn number(value: impl TryInto<i128>) -> String {
    let value = value.try_into().unwrap_or(i128::MAX);
    let mut text = value.to_string();
    let mut at = text.len();
    while at > 3 + usize::from(value < 0) {
        at -= 3;
        text.insert(at, ',');
    }
    text
}

/// `1.5 MiB`.
pub fn size(bytes: impl TryInto<i128>) -> String {
    binary(bytes.try_into().unwrap_or(i128::MAX) as f64)
}

/// `1.2k/s`.
pub fn rate(per_second: f64) -> String {
    decimal(per_second) + "/s"
}

/// `1.5 MiB/s`.
pub fn byte_rate(per_second: f64) -> String {
    binary(per_second) + "/s"
}

/// `0.25 ms`, `1.5 s`.
pub fn millis(millis: f64) -> String {
    scaled(millis, 1000.0, &[" ms", " s"])
}

/// At most two units: `250 ms`, `2 min 5 s`, `7 d`.
pub fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (major, major_unit, minor, minor_unit) = match seconds {
        0..60 => return millis(duration.as_secs_f64() * 1000.0),
        60..3_600 => (seconds / 60, "min", seconds % 60, "s"),
        3_600..86_400 => (seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => (seconds / 86_400, "d", seconds / 3_600 % 24, "h"),
    };
    if minor == 0 {
        format!("{major} {major_unit}")
    } else {
        format!("{major} {major_unit} {minor} {minor_unit}")
    }
}

/// A time in UTC, like those in the log. Producers can set any timestamp: one that is no date stays a number.
pub fn time(unix_ms: i64) -> Markup {
    match DateTime::from_timestamp_millis(unix_ms) {
        Some(time) if unix_ms >= 0 => html! { time datetime=(format!("{time:?}")) { (time) } },
        _ => html! { (unix_ms) },
    }
}

pub(super) fn decimal(value: f64) -> String {
    scaled(value, 1000.0, &["", "k", "M", "G", "T", "P", "E"])
}

fn binary(bytes: f64) -> String {
    scaled(bytes, 1024.0, &[" B", " KiB", " MiB", " GiB", " TiB", " PiB", " EiB"])
}

/// Rounds to two or three digits in the largest unit that fits.
fn scaled(value: f64, base: f64, units: &[&str]) -> String {
    match units {
        [_, larger @ ..] if !larger.is_empty() && value.abs().round() >= base => {
            scaled(value / base, base, larger)
        }
        [unit, ..] if value.is_finite() => {
            let precision = match value.abs() {
                ..1.0 => 100.0,
                1.0..100.0 => 10.0,
                _ => 1.0,
            };
            // Adding zero removes the sign of -0, which is the sum of no values.
            format!("{}{unit}", (value * precision).round() / precision + 0.0)
        }
        _ => "–".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_exact_and_grouped() {
        assert_eq!([0, -999, 1_000, -123_456].map(number), ["0", "-999", "1,000", "-123,456"]);
        assert_eq!(number(u64::MAX), "18,446,744,073,709,551,615");
    }

    #[test]
    fn rounding_carries_into_the_next_unit() {
        assert_eq!([0, 1_536, (1 << 20) - 1, i64::MAX].map(size), ["0 B", "1.5 KiB", "1 MiB", "8 EiB"]);
        assert_eq!([-0.0, 0.254, 999.7, f64::NAN].map(rate), ["0/s", "0.25/s", "1k/s", "–/s"]);
    }

    #[test]
    fn durations_have_at_most_two_units() {
        let texts = [250, 1_500, 125_000, 3_725_000, 604_800_000].map(Duration::from_millis).map(duration);
        assert_eq!(texts, ["250 ms", "1.5 s", "2 min 5 s", "1 h 2 min", "7 d"]);
    }

    #[test]
    fn a_timestamp_that_is_no_date_stays_a_number() {
        assert!(time(86_400_250).0.contains(">1970-01-02 00:00:00.250 UTC<"));
        assert_eq!([time(-1).0, time(i64::MAX).0], ["-1", "9223372036854775807"]);
    }
}
