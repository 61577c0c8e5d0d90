//! Numbers, sizes, rates and times.

use chrono::DateTime;
use maud::{Markup, html};
pub(super) use quorate_client::terminal::units::decimal;
pub use quorate_client::terminal::units::{byte_rate, duration, millis, number, rate, size};

/// A time in UTC, like those in the log. Producers can set any timestamp: one that is no date stays a number.
pub fn time(unix_ms: i64) -> Markup {
    match DateTime::from_timestamp_millis(unix_ms) {
        Some(time) if unix_ms >= 0 => html! { time datetime=(format!("{time:?}")) { (time) } },
        _ => html! { (unix_ms) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_that_is_no_date_stays_a_number() {
        assert!(time(86_400_250).0.contains(">1970-01-02 00:00:00.250 UTC<"));
        assert_eq!([time(-1).0, time(i64::MAX).0], ["-1", "9223372036854775807"]);
    }
}
