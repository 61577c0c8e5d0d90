//! Metrics of the traffic by topic, and of its replication.

use std::{collections::BTreeMap, fmt, sync::Arc};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::{
    broker::ReplicaMetrics,
    partition::traffic::{RequestCounts, TrafficCounts},
};

use super::encoding::{counters, gauge, gauges, largest};

/// Limits the topics with series. Each has up to nine.
const TOPICS_MAX: usize = 5000;

pub(super) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    replicas: &ReplicaMetrics,
    requests: &[(Arc<str>, RequestCounts)],
) -> fmt::Result {
    type Value = fn(&TrafficCounts) -> u64;
    let metrics: [(&str, &str, Value); 5] = [
        ("messagesin", "Records that clients have produced", |counts| counts.produced_records),
        ("bytesin", "Size of the batches that clients have produced", |counts| counts.produced_bytes),
        ("bytesout", "Size of the batches that consumers have fetched", |counts| counts.fetched_bytes),
        ("replicationbytesin", "Bytes fetched from leaders", |counts| counts.replication_bytes_in),
        ("replicationbytesout", "Bytes sent to followers", |counts| counts.replication_bytes_out),
    ];
    let topics = busiest_topics(replicas);
    for (name, help, value) in metrics {
        let series = topics.iter().map(|(topic, counts)| ([("topic", *topic)], value(counts)));
        counters(encoder, &format!("kafka_server_brokertopicmetrics_{name}"), help, series)?;
    }
    encode_requests(encoder, requests)?;
    let unreported = replicas.topics.len().max(requests.len()).saturating_sub(TOPICS_MAX);
    let help = format!(
        "Topics whose traffic or requests are not reported, because {TOPICS_MAX} others have had more"
    );
    gauge(encoder, "quorate_unreported_topics", &help, unreported)?;
    let help = "Most records that a follower on this broker lacked after its last fetch";
    let lag = [([("clientId", "Replica")], replicas.follower_lag_max)];
    gauges(encoder, "kafka_server_replicafetchermanager_maxlag", help, lag)?;
    let help =
        "Records above the high watermarks of this broker's leaders: they wait for followers or for a sync";
    gauge(encoder, "quorate_uncommitted_records", help, replicas.uncommitted_records)
}

fn encode_requests(encoder: &mut DescriptorEncoder<'_>, topics: &[(Arc<str>, RequestCounts)]) -> fmt::Result {
    let (topics, _) = largest(topics, TOPICS_MAX, |(_, counts)| {
        (counts.failed_produces + counts.failed_fetches, counts.produces + counts.fetches)
    });
    // A deleted topic may still have replicas beside those of a new one with its name.
    let topics = BTreeMap::from_iter(topics.into_iter().map(|(name, counts)| (&**name, counts)));
    let mut encode = |name, help, value: fn(&RequestCounts) -> u64| {
        let series = topics.iter().map(|(topic, counts)| ([("topic", *topic)], value(counts)));
        counters(encoder, &format!("kafka_server_brokertopicmetrics_{name}requests"), help, series)
    };
    encode("totalproduce", "Batches that leaders have appended or rejected", |counts| counts.produces)?;
    encode("failedproduce", "Batches that leaders have rejected", |counts| counts.failed_produces)?;
    encode("totalfetch", "Partitions that Fetch requests have read; sessions skip idle ones", |counts| {
        counts.fetches
    })?;
    encode("failedfetch", "Partition reads with a storage error", |counts| counts.failed_fetches)
}

fn busiest_topics(replicas: &ReplicaMetrics) -> BTreeMap<&str, &TrafficCounts> {
    let (topics, _) = largest(&replicas.topics, TOPICS_MAX, |(_, counts)| {
        counts.produced_bytes + counts.fetched_bytes + counts.replication_bytes_in
    });
    topics.into_iter().map(|(name, counts)| (&**name, counts)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Format, Sample, render};

    #[test]
    fn topics_without_counts_of_requests_are_unreported() {
        let requests =
            (0..TOPICS_MAX + 2).map(|number| (number.to_string().into(), RequestCounts::default())).collect();
        let page = render(Sample { requests, ..Sample::default() }, Format::OpenMetrics).unwrap();
        assert_eq!(page.matches("totalproducerequests_total{").count(), TOPICS_MAX);
        assert!(page.contains("quorate_unreported_topics 2\n"));
    }

    #[test]
    fn the_topics_with_the_least_traffic_are_left_out() {
        let traffic = |produced_bytes| TrafficCounts { produced_bytes, ..TrafficCounts::default() };
        let topics =
            (0..=TOPICS_MAX as u64).map(|bytes| (bytes.to_string().into(), traffic(bytes))).collect();
        let replicas = ReplicaMetrics { topics, ..ReplicaMetrics::default() };
        let reported = busiest_topics(&replicas);
        assert_eq!((reported.len(), reported.get("0")), (TOPICS_MAX, None));
    }
}
