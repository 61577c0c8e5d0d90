//! Durations as Java writes them.

/// Parses a duration of ISO 8601 with days, hours, minutes and seconds, and returns it in ms.
#[must_use]
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let text = text.to_uppercase();
    let parts = text.strip_prefix('P')?;
    let (days, time) = parts.split_once('T').unwrap_or((parts, ""));
    let (mut rest, mut seconds) = ([days, time], None);
    for (part, unit, factor) in [(0, 'D', 86_400.0), (1, 'H', 3600.0), (1, 'M', 60.0), (1, 'S', 1.0)] {
        let rest = rest.get_mut(part)?;
        if let Some((count, after)) = rest.split_once(unit) {
            *seconds.get_or_insert(0.0) +=
                count.parse::<f64>().ok().filter(|count| count.is_finite())? * factor;
            *rest = after;
        }
    }
    seconds.filter(|_| rest == ["", ""]).map(|seconds: f64| (seconds * 1000.0) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_iso_8601() {
        assert_eq!(
            ["P1DT1H1M1.5S", "pt30m", "P2D"].map(parse_duration_ms),
            [90_061_500, 1_800_000, 172_800_000].map(Some)
        );
        assert_eq!(["", "P", "PT", "1H", "P1H", "PT1S1M", "PT1"].map(parse_duration_ms), [None; 7]);
    }
}
