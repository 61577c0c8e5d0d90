//! Estimates the effect of the present configs on the records of the topics.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::configs::keys::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};
use quorate_protocol::bodies::DescribeLogDirsRequest;

use super::configs::describe_configs;
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription},
    offsets::{EARLIEST, LATEST, TopicPartition, list_offsets},
    status::{partition_tiers, tiered_topics},
};

/// The most that the cleanup would remove from a topic now. Retention deletes only whole segments.
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    pub(crate) is_compacted: bool,
    /// `retention.ms`, with the number of older records.
    pub(crate) by_time: Option<(i64, i64)>,
    /// `retention.bytes`, with the number of bytes beyond it.
    pub(crate) by_size: Option<(i64, i64)>,
    /// The partitions that a retention applies to, and that cannot be inspected.
    pub(crate) without_leader: usize,
}

/// Returns the size of the largest replica of each partition, plus that of its remote segments, which the replica may overlap.
pub(crate) async fn sizes(
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let (request, mut sizes) =
        (DescribeLogDirsRequest::default().with_topics(None), BTreeMap::<TopicPartition, i64>::new());
    for broker in cluster.brokers().await? {
        for topic in cluster.send_to(broker, &request).await?.results.into_iter().flat_map(|dir| dir.topics) {
            for partition in topic.partitions {
                let size = sizes.entry((topic.name.to_string(), partition.partition_index)).or_default();
                *size = partition.partition_size.max(*size);
            }
        }
    }
    let names = Vec::from_iter(BTreeSet::from_iter(sizes.keys().map(|(topic, _)| topic.clone())));
    let tiered = BTreeSet::from_iter(tiered_topics(cluster, &names).await?);
    let partitions = sizes.keys().filter(|(topic, _)| tiered.contains(topic)).cloned().collect();
    for (partition, tiers) in partition_tiers(cluster, &partitions, REQUEST_TIMEOUT).await? {
        let size = sizes.entry(partition).or_default();
        *size = size.saturating_add_unsigned(tiers.usage.remote_bytes);
    }
    Ok(sizes)
}

pub(crate) async fn estimate(
    cluster: &mut ClusterClient,
    topic: &TopicDescription,
    sizes: &BTreeMap<TopicPartition, i64>,
) -> Result<Cleanup, AttemptError> {
    let configs = describe_configs(cluster, &topic.name).await?;
    let value =
        |key: &str| configs.iter().find(|config| config.key == key).map_or("", |config| &config.value);
    let has_policy = |name| value(CLEANUP_POLICY.name).split(',').any(|policy| policy.trim() == name);
    let limit =
        |key| value(key).trim().parse::<i64>().ok().filter(|limit| *limit >= 0 && has_policy("delete"));
    let (retention_ms, retention_bytes) = (limit(RETENTION_MS.name), limit(RETENTION_BYTES.name));
    let led = topic.partitions.iter().filter(|partition| partition.leader >= 0);
    let led: BTreeSet<TopicPartition> = led.map(|partition| (topic.name.clone(), partition.index)).collect();
    let mut cleanup = Cleanup { is_compacted: has_policy("compact"), ..Cleanup::default() };
    if let Some(retention_ms) = retention_ms {
        let since = cluster.runtime.clock.wall_ms().saturating_sub(retention_ms).max(0);
        let mut offsets = async |time| list_offsets(cluster, std::slice::from_ref(topic), &led, time).await;
        let (starts, ends, kept) = (offsets(EARLIEST).await?, offsets(LATEST).await?, offsets(since).await?);
        // The offsets before the first record of `since` or later.
        let count = |partition| {
            let first_kept = kept.get(partition).filter(|offset| **offset >= 0).or(ends.get(partition))?;
            Some(first_kept.saturating_sub(*starts.get(partition)?).max(0))
        };
        let expired: i64 = led.iter().filter_map(count).sum();
        cleanup.by_time = (expired > 0).then_some((retention_ms, expired));
    }
    if let Some(limit) = retention_bytes {
        let sizes = led.iter().filter_map(|partition| sizes.get(partition));
        let excess: i64 = sizes.map(|size| size.saturating_sub(limit).max(0)).sum();
        cleanup.by_size = (excess > 0).then_some((limit, excess));
    }
    if retention_ms.or(retention_bytes).is_some() {
        cleanup.without_leader = topic.partitions.len() - led.len();
    }
    Ok(cleanup)
}
