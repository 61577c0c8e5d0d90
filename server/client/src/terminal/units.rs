//! Numbers, sizes, rates and durations.

use std::time::Duration;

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

/// Parses a number of bytes with an optional unit: `50MB`, `1.5 GiB`. A rate may end with `/s`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let text = text.trim().trim_end_matches("/s");
    let (digits, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let factor = match unit.trim().to_ascii_lowercase().trim_end_matches('b') {
        "" => Some(1.0),
        "k" => Some(1e3),
        "m" => Some(1e6),
        "g" => Some(1e9),
        "ki" => Some(1024.0),
        "mi" => Some(1024.0 * 1024.0),
        "gi" => Some(1024.0 * 1024.0 * 1024.0),
        _ => None,
    };
    let bytes = digits.parse::<f64>().ok().zip(factor).map(|(value, factor)| value * factor);
    // A fraction of a byte would be rounded to 0, which often stands for no limit.
    let bytes = bytes.filter(|bytes| *bytes == 0.0 || (1.0..i64::MAX as f64).contains(bytes));
    bytes
        .map(|bytes| bytes.round() as u64)
        .ok_or_else(|| "use a number of bytes such as 500kB, 50MB or 1GiB".to_owned())
}

/// Parses a number of seconds, or one with a unit: `90`, `90s`, `5m`, `2h`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.trim() {
        "" | "s" => Some(1),
        "m" | "min" => Some(60),
        "h" => Some(3600),
        _ => None,
    };
    let seconds = digits.parse::<u32>().ok().zip(factor).map(|(count, factor)| u64::from(count) * factor);
    seconds.map(Duration::from_secs).ok_or_else(|| "use a time such as 90s, 5m or 2h".to_owned())
}

/// `1.2k`.
pub fn decimal(value: f64) -> String {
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
    fn durations_are_parsed_with_their_units() {
        assert_eq!(
            ["8", "8s", "2 min", "1h"].map(|text| parse_duration(text).unwrap().as_secs()),
            [8, 8, 120, 3600]
        );
        assert!(["", "s", "-1", "5ms", "ä", "99999999999"].iter().all(|text| parse_duration(text).is_err()));
    }

    #[test]
    fn sizes_are_parsed_with_their_units() {
        let sizes = ["0", "17", "50MB", "50mb/s", " 1.5 KiB", "2G"].map(|text| parse_size(text).unwrap());
        assert_eq!(sizes, [0, 17, 50_000_000, 50_000_000, 1536, 2_000_000_000]);
        for text in ["", "MB", "-1", "0.1", "1e3", "1..2", "5 Mbit", "ä", "99999999999GB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
        let rng = quorate_consensus::runtime::Rng::seeded(1);
        for bytes in (0..1000).map(|_| rng.below(1 << 39) >> rng.below(39)) {
            assert!(parse_size(&size(bytes)).unwrap().abs_diff(bytes) <= bytes / 20, "{bytes}");
        }
    }
}
