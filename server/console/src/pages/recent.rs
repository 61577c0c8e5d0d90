//! The samples of a chart: first those that the brokers have kept, then one of each run of the view.

use std::{collections::VecDeque, time::Duration};

use crate::ui::Series;

/// As long as the history of a broker.
const WINDOW_MS: i64 = 300_000;

/// Values with their times, the oldest first. `None` until the history is loaded.
pub(super) struct Recent<T>(Option<VecDeque<(i64, T)>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Recent<T> {
    pub(super) fn is_loaded(&self) -> bool {
        self.0.is_some()
    }

    /// Takes values with their ages. A chart does not depend on them, so they may be empty after an error.
    pub(super) fn load(&mut self, now_ms: i64, history: impl IntoIterator<Item = (Duration, T)>) {
        let time_ms = |age: Duration| now_ms.saturating_sub(age.as_millis() as i64);
        self.0 = Some(history.into_iter().map(|(age, value)| (time_ms(age), value)).collect());
    }

    pub(super) fn push(&mut self, now_ms: i64, value: T) {
        let samples = self.0.get_or_insert_default();
        // Later ones remain from before a step of the clock.
        samples.retain(|(time_ms, _)| (now_ms - WINDOW_MS..=now_ms).contains(time_ms));
        samples.push_back((now_ms, value));
    }

    pub(super) fn series<'a>(&self, name: &'a str, value: impl Fn(&T) -> Option<f64>) -> Series<'a> {
        let points = self.0.iter().flatten().map(|(time_ms, sample)| (*time_ms, value(sample)));
        Series { name, points: points.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_of_the_page_follow_the_history_for_five_minutes() {
        let mut recent = Recent::default();
        recent.load(1_000_000, [299, 10].map(|age| (Duration::from_secs(age), age as f64)));
        recent.push(1_002_000, 0.0);
        assert_eq!(
            recent.series("", |value| Some(*value)).points,
            [(990_000, Some(10.0)), (1_002_000, Some(0.0))]
        );
    }
}
