//! The rates of the replica fetchers.

use std::collections::BTreeMap;

use quorate_consensus::runtime::Moment;
use quorate_core::broker::Broker;

use super::latency::Window;

#[derive(Debug, Default)]
pub(super) struct Fetches {
    at: Moment,
    /// The start and the completed fetches of each fetcher.
    counts: BTreeMap<u64, (Moment, u64)>,
}

impl Fetches {
    pub(super) fn read(broker: &Broker) -> Self {
        Self { counts: broker.event_metrics().fetches, at: broker.runtime.clock.now() }
    }

    /// The fetches per second of the slowest fetcher. As in Kafka, it is 0 without a fetcher.
    pub(super) fn min_rate(&self, window: &Window<Self>) -> f64 {
        let rates = self.counts.iter().filter_map(|(id, (start, count))| {
            let oldest = window.0.front().and_then(|oldest| Some((oldest.at, oldest.counts.get(id)?.1)));
            let (since, earlier) = oldest.unwrap_or((*start, 0));
            (since < self.at)
                .then(|| count.saturating_sub(earlier) as f64 / self.at.since(since).as_secs_f64())
        });
        rates.reduce(f64::min).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_fetcher_has_the_lowest_rate_and_a_new_one_counts_from_its_start() {
        let at = |seconds: u64| Moment(seconds * 1_000_000_000);
        let window = Window([Fetches { at: at(10), counts: [(0, (at(0), 100))].into() }].into());
        let rate = |old: u64| {
            Fetches { at: at(70), counts: [(0, (at(0), old)), (1, (at(60), 30))].into() }.min_rate(&window)
        };
        assert_eq!([100, 220, 700].map(rate), [0.0, 2.0, 3.0]);
    }
}
