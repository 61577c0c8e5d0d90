//! Metrics of the group coordinators. Each node reports the groups that it coordinates, so that a sum over all nodes is
//! correct.

use std::{collections::BTreeMap, fmt};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::broker::GroupMetrics;

use super::{
    encoding::{counter, gauge, gauges},
    size,
};

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, groups: &GroupMetrics) -> fmt::Result {
    for (group_type, name, help) in [
        ("classic", "classic_group_count", "Groups of the classic protocol by state"),
        ("consumer", "consumer_group_count", "Groups of the consumer protocol by state"),
        ("share", "share_group_count", "Share groups by state"),
        ("streams", "streams_group_count", "Streams groups by state"),
    ] {
        let of_type = groups.groups.iter().filter(|((found, _), _)| *found == group_type);
        // These states are always reported, so that a dashboard or an alert finds 0 without groups.
        let mut counts = BTreeMap::from([([("state", "Stable")], 0)]);
        counts.extend((group_type == "streams").then_some(([("state", "NotReady")], 0)));
        counts.extend(of_type.map(|((_, state), count)| ([("state", *state)], *count)));
        gauges(encoder, &kafka(name), help, counts)?;
    }
    let partitions = [("active", groups.active_partitions), ("loading", groups.loading_partitions)];
    let partitions = partitions.map(|(state, count)| ([("state", state)], size(count)));
    let help = "Partitions of __consumer_offsets led by this broker, by the state of their coordinator";
    gauges(encoder, &kafka("num_partitions"), help, partitions)?;
    gauge(encoder, &kafka("offset_count"), "Committed offsets that are stored", size(groups.offset_count))?;
    let help = "Records of __consumer_offsets that were skipped, because this release cannot read them";
    gauge(encoder, &kafka("skipped_record_count"), help, super::wide(groups.skipped_records))?;
    for (name, help, value) in [
        ("offset_commit_count", "Offsets that were committed", groups.offset_commits),
        ("group_completed_rebalance_count", "Completed rebalances of groups", groups.completed_rebalances),
    ] {
        counter(encoder, &kafka(name), help, value)?;
    }
    let help =
        "Time that offsets have waited until they were committed; divided by their number, the latency";
    counter(encoder, &kafka("offset_commit_seconds"), help, groups.offset_commit_time.as_secs_f64())?;
    let lags = groups.lags.iter();
    let lags = lags.map(|((group, topic), lag)| ([("consumergroup", &**group), ("topic", &**topic)], *lag));
    let help = "Records of a topic that a group has not committed yet: the largest 200 values of this broker";
    gauges(encoder, "kafka_consumergroup_lag_sum", help, lags)
}

fn kafka(name: &str) -> String {
    format!("kafka_server_group_coordinator_metrics_{name}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use prometheus_client::collector::Collector;

    use super::*;

    #[derive(Debug)]
    struct Page(GroupMetrics);

    impl Collector for Page {
        fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
            encode(&mut encoder, &self.0)
        }
    }

    #[test]
    fn groups_are_reported_by_state_and_lag() {
        let groups = GroupMetrics {
            active_partitions: 4,
            groups: [(("classic", "Stable"), 2), (("consumer", "Empty"), 1), (("share", "Empty"), 3)].into(),
            offset_commits: 10,
            offset_commit_time: Duration::from_millis(250),
            lags: vec![(("a \"b\"".into(), "t".into()), 7)],
            ..GroupMetrics::default()
        };
        let page =
            crate::metrics::encoding::render(Page(groups), crate::metrics::Format::OpenMetrics).unwrap();
        for line in [
            "kafka_server_group_coordinator_metrics_classic_group_count{state=\"Stable\"} 2",
            "kafka_server_group_coordinator_metrics_consumer_group_count{state=\"Empty\"} 1",
            "kafka_server_group_coordinator_metrics_share_group_count{state=\"Empty\"} 3",
            "kafka_server_group_coordinator_metrics_streams_group_count{state=\"NotReady\"} 0",
            "kafka_server_group_coordinator_metrics_num_partitions{state=\"active\"} 4",
            "kafka_server_group_coordinator_metrics_offset_commit_count_total 10",
            "kafka_server_group_coordinator_metrics_offset_commit_seconds_total 0.25",
            "kafka_consumergroup_lag_sum{consumergroup=\"a \\\"b\\\"\",topic=\"t\"} 7",
        ] {
            assert!(page.lines().any(|have| have == line), "{line} is missing in\n{page}");
        }
    }
}
