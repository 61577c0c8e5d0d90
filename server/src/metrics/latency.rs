//! Quantiles of the last minute. The broker's histograms count from its start, so a snapshot of a minute ago is
//! subtracted. Scrapes change nothing: any number of scrapers get the same values.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    time::Duration,
};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::metrics::HistogramSnapshot;

use super::encoding::gauge;

/// The interval of [`Window::advance`].
pub(super) const STEP: Duration = Duration::from_secs(15);
/// The oldest of these is 60 to 75 s old, so that one scrape a minute misses no request.
const SNAPSHOTS: usize = 5;

/// The labels that Strimzi's rules for the JMX exporter give to Kafka's percentiles.
const QUANTILES: [(&str, u64); 6] =
    [("0.50", 500), ("0.75", 750), ("0.95", 950), ("0.98", 980), ("0.99", 990), ("0.999", 999)];

/// Histograms by the value of their label.
type Histograms = BTreeMap<String, HistogramSnapshot>;

#[derive(Clone, Debug, Default)]
pub(super) struct Latencies {
    pub(super) requests: Histograms,
    pub(super) local: Histograms,
    pub(super) remote: Histograms,
    pub(super) sends: Histograms,
    pub(super) syncs: Histograms,
    pub(super) commits: HistogramSnapshot,
    pub(super) transaction_ends: Option<HistogramSnapshot>,
}

/// Earlier snapshots, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Window<T>(pub(super) VecDeque<T>);

pub(super) type LatencyWindow = Window<Latencies>;

impl<T> Window<T> {
    pub(super) fn advance(&mut self, current: T) {
        if self.0.len() == SNAPSHOTS {
            self.0.pop_front();
        }
        self.0.push_back(current);
    }
}

impl LatencyWindow {
    /// Removes the durations from before the window.
    pub(super) fn recent(&self, mut current: Latencies) -> Latencies {
        if let Some(oldest) = self.0.front().filter(|_| self.0.len() == SNAPSHOTS) {
            subtract(&mut current.requests, &oldest.requests);
            subtract(&mut current.local, &oldest.local);
            subtract(&mut current.remote, &oldest.remote);
            subtract(&mut current.sends, &oldest.sends);
            current.commits.subtract(&oldest.commits);
            subtract(&mut current.syncs, &oldest.syncs);
            if let (Some(ends), Some(earlier)) = (&mut current.transaction_ends, &oldest.transaction_ends) {
                ends.subtract(earlier);
            }
        }
        current
    }
}

fn subtract(current: &mut Histograms, earlier: &Histograms) {
    for (name, histogram) in current {
        if let Some(earlier) = earlier.get(name) {
            histogram.subtract(earlier);
        }
    }
}

/// The series of all quantiles, in milliseconds. An empty histogram has none.
pub(super) fn quantiles<'a>(
    label: &'a str,
    histograms: &'a Histograms,
) -> impl Iterator<Item = ([(&'a str, &'a str); 2], f64)> {
    histograms.iter().flat_map(move |(name, histogram)| {
        quantiles_of(histogram)
            .map(move |(quantile, millis)| ([(label, name.as_str()), ("quantile", quantile)], millis))
    })
}

/// As [`quantiles`], for one histogram.
pub(super) fn quantiles_of(histogram: &HistogramSnapshot) -> impl Iterator<Item = (&'static str, f64)> {
    QUANTILES.into_iter().filter_map(|(quantile, per_mille)| {
        Some((quantile, histogram.quantile(per_mille)?.as_micros() as f64 / 1000.0))
    })
}

/// Encodes `NAME_avg` and `NAME_max`, in milliseconds. An empty histogram has neither.
pub(super) fn encode_avg_and_max(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    histogram: &HistogramSnapshot,
) -> fmt::Result {
    for (suffix, kind, value) in
        [("avg", "Mean", histogram.mean()), ("max", "Longest", histogram.quantile(1000))]
    {
        if let Some(value) = value {
            let help = format!("{kind} {help}, in milliseconds");
            gauge(encoder, &format!("{name}_{suffix}"), &help, value.as_micros() as f64 / 1000.0)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_core::metrics::Histogram;

    use super::*;

    #[test]
    fn a_slow_request_leaves_the_quantiles_after_a_minute() {
        let (histogram, mut window) = (Histogram::default(), LatencyWindow::default());
        let current = || {
            let histograms = Histograms::from([("a".to_owned(), histogram.snapshot())]);
            Latencies {
                requests: histograms.clone(),
                local: histograms.clone(),
                remote: histograms.clone(),
                sends: histograms.clone(),
                commits: histogram.snapshot(),
                syncs: histograms,
                transaction_ends: Some(histogram.snapshot()),
            }
        };
        let slowest = |window: &LatencyWindow| {
            let recent = window.recent(current());
            assert_eq!([&recent.requests, &recent.local, &recent.remote, &recent.sends], [&recent.syncs; 4]);
            assert_eq!(recent.commits, recent.syncs["a"]);
            assert_eq!(recent.transaction_ends.as_ref(), recent.syncs.get("a"));
            quantiles("request", &recent.requests).last().map(|(_, millis)| millis.round())
        };
        for _ in 0..2 {
            histogram.record(Duration::from_millis(8));
            for _ in 0..SNAPSHOTS {
                assert_eq!(slowest(&window), Some(8.0));
                window.advance(current());
            }
            assert_eq!(slowest(&window), None);
        }
    }
}
