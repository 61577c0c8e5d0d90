//! Rates and latencies, from the counters in two statuses of each node.

use quorate_metrics::HistogramSnapshot;

use super::node::{NodeStatus, Traffic};

/// The traffic of some nodes in an interval. The rates are per second.
#[derive(Default)]
pub struct Activity {
    pub produced_records: f64,
    pub produced_bytes: f64,
    pub fetched_bytes: f64,
    pub produce_latency: HistogramSnapshot,
    pub sync_latency: HistogramSnapshot,
}

impl Activity {
    /// Sums over the earlier and the later status of each node. Returns `None` without nodes, and if the counters of one
    /// cannot be compared: it has restarted, or has lost a topic.
    pub fn between(nodes: &[(&NodeStatus, &NodeStatus)]) -> Option<Self> {
        let mut sum = Self::default();
        for (earlier, later) in nodes {
            if later.started_at_ms != earlier.started_at_ms || later.uptime_ms <= earlier.uptime_ms {
                return None;
            }
            let seconds = (later.uptime_ms - earlier.uptime_ms) as f64 / 1000.0;
            let rate = |from: u64, to: u64| Some(to.checked_sub(from)? as f64 / seconds);
            let (from, to) = (&earlier.traffic, &later.traffic);
            sum.produced_records += rate(from.produced_records, to.produced_records)?;
            sum.produced_bytes += rate(from.produced_bytes, to.produced_bytes)?;
            sum.fetched_bytes += rate(from.fetched_bytes, to.fetched_bytes)?;
            add_difference(&mut sum.produce_latency, &from.produce_latency, &to.produce_latency);
            add_difference(&mut sum.sync_latency, &from.sync_latency, &to.sync_latency);
        }
        (!nodes.is_empty()).then_some(sum)
    }

    /// Adds the increase of a node's counters in an interval.
    pub(super) fn add(&mut self, increase: &Traffic, interval_ms: u64) {
        let rate = |count: u64| count as f64 * 1000.0 / interval_ms.max(1) as f64;
        self.produced_records += rate(increase.produced_records);
        self.produced_bytes += rate(increase.produced_bytes);
        self.fetched_bytes += rate(increase.fetched_bytes);
        self.produce_latency.add_buckets(&increase.produce_latency);
        self.sync_latency.add_buckets(&increase.sync_latency);
    }
}

fn add_difference(sum: &mut HistogramSnapshot, from: &[u64], to: &[u64]) {
    let mut earlier = HistogramSnapshot::default();
    earlier.add_buckets(from);
    sum.add_buckets(to);
    sum.subtract(&earlier);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_metrics::Histogram;

    use super::*;

    fn status(uptime_ms: u64, produced_bytes: u64, micros: &[u64]) -> NodeStatus {
        let latency = Histogram::default();
        micros.iter().for_each(|micros| latency.record(Duration::from_micros(*micros)));
        let traffic = Traffic {
            produced_bytes,
            produce_latency: latency.snapshot().into_buckets(),
            ..Traffic::default()
        };
        NodeStatus { uptime_ms, traffic, ..NodeStatus::default() }
    }

    #[test]
    fn each_node_counts_with_its_own_interval_and_its_new_requests() {
        let first = (&status(1000, 50, &[9000]), &status(3000, 250, &[9000, 2]));
        let second = (&status(7000, 0, &[]), &status(8000, 30, &[2, 5]));
        let Activity { produced_bytes, produce_latency, .. } = Activity::between(&[first, second]).unwrap();
        assert_eq!((produced_bytes, produce_latency.count()), (130.0, 3));
        assert_eq!(produce_latency.quantile(1000), Some(Duration::from_micros(5)));
    }

    #[test]
    fn counters_that_cannot_be_compared_give_no_rate() {
        let restarted = NodeStatus { started_at_ms: 1, ..status(2000, 90, &[]) };
        for later in [restarted, status(2000, 49, &[]), status(1000, 50, &[])] {
            assert!(Activity::between(&[(&status(1000, 50, &[]), &later)]).is_none(), "{later:?}");
        }
        assert!(Activity::between(&[]).is_none());
    }
}
