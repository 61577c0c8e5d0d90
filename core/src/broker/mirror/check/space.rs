//! Compares the size of the selected topics with the brokers and the free space here.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use quorate_protocol::bodies::{
    DescribeLogDirsRequest, describe_log_dirs_request::DescribableLogDirTopic, topic_name,
};

use super::{Clusters, findings::Findings};
use crate::{
    broker::mirror_source::printable,
    controller::{TopicPlanner, mirror::replication_factor},
    ids::NodeId,
    metadata::{configs::keys, cordon::is_cordoned, mirror::report::SourceTopic},
};

const MB: u64 = 1_000_000;
/// The brokers that are asked at the same time.
const REQUESTS_MAX: usize = 8;

/// Returns the selected topics, each with the size of its leaders' logs if all of them report it.
pub(super) async fn sizes(clusters: &Clusters<'_>, findings: &mut Findings) -> Vec<SourceTopic> {
    let mut sizes = BTreeMap::new();
    for brokers in Vec::from_iter(clusters.brokers.iter().copied()).chunks(REQUESTS_MAX) {
        let requests: Vec<_> = brokers.iter().map(|broker| sizes_at(clusters, *broker)).collect();
        sizes.extend(join_all(requests).await.into_iter().flatten());
    }
    let topics = clusters.metadata.topics.iter().map(|(name, described)| {
        let mut topic = SourceTopic::default();
        topic.name = printable(name);
        topic.partition_count = described.partitions.len().try_into().unwrap_or(i32::MAX);
        let add = |sum: u64, index| Some(sum.saturating_add(*sizes.get(&(name.as_str(), index))?));
        topic.bytes = (0..topic.partition_count).try_fold(0, add);
        topic
    });
    let topics: Vec<_> = topics.collect();
    if topics.iter().any(|topic| topic.bytes.is_none()) {
        findings.warning(
            "",
            "the size of some topics is unknown, and is not compared with the free space: that needs their leaders, and \
             Describe on the source's cluster for the node's login",
        );
    }
    topics
}

async fn sizes_at<'a>(clusters: &'a Clusters<'_>, broker: NodeId) -> BTreeMap<(&'a str, i32), u64> {
    let (topics, mut sizes) = (&clusters.metadata.topics, BTreeMap::new());
    let mut led = Vec::new();
    for (name, topic) in topics {
        let own = topic.partitions.iter().filter(|partition| partition.leader == Some(broker));
        let indexes: Vec<_> = own.map(|partition| partition.index).collect();
        if !indexes.is_empty() {
            led.push(DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(indexes));
        }
    }
    if led.is_empty() {
        return sizes;
    }
    let Ok(client) = clusters.source.broker(broker).await else { return sizes };
    let request = DescribeLogDirsRequest::default().with_topics(Some(led));
    let directories = clusters.source.call(&client, &request).await.unwrap_or_default().results;
    for topic in directories.iter().flat_map(|directory| &directory.topics) {
        let Some((name, _)) = topics.get_key_value(topic.name.as_str()) else { continue };
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            if clusters
                .metadata
                .partition(name, log.partition_index)
                .is_some_and(|found| found.leader == Some(broker))
            {
                sizes
                    .insert((name.as_str(), log.partition_index), log.partition_size.try_into().unwrap_or(0));
            }
        }
    }
    sizes
}

/// Assumes that the replicas are spread evenly, and that this node's disks are typical. The `tiered` topics need no space.
pub(super) async fn check(
    clusters: &Clusters<'_>,
    (topics, tiered): (&[SourceTopic], &BTreeSet<String>),
    findings: &mut Findings,
) {
    let Clusters { node, image, spec, .. } = clusters;
    let planner = TopicPlanner { image, node: node.id(), file: &node.config.file, rng: &node.runtime.rng };
    let factor = |name: &str| {
        let in_source = clusters.metadata.topics.get(name).map_or(0, |topic| topic.replication_factor);
        replication_factor(&planner, spec, name, in_source)
    };
    let new = Vec::from_iter(topics.iter().filter(|topic| !clusters.has_copy(&topic.name)));
    let replicas = new.iter().map(|topic| factor(&topic.name)).max().unwrap_or_else(|| factor(""));
    let brokers = image.live_brokers().filter(|broker| !is_cordoned(image, broker.node)).count();
    if replicas > brokers {
        let text = format!(
            "the replication factor {replicas} exceeds the number of running brokers here, {brokers}: start or \
             uncordon the others, or lower it with --replication-factor"
        );
        return findings.error("", text);
    }
    let local = new.iter().filter(|topic| !tiered.contains(&topic.name));
    let bytes = local.filter_map(|topic| Some(topic.bytes?.saturating_mul(factor(&topic.name) as u64)));
    let needed = bytes.fold(0, u64::saturating_add) / brokers.max(1) as u64;
    let Some(free) = free_bytes(clusters).await.filter(|free| *free < needed) else { return };
    let text = format!(
        "the topics need {} MB on each broker with replication factor {replicas}, and node {} has {} MB free: add disks \
         or brokers, select fewer topics, begin later with --from, or use --tiered",
        needed.div_ceil(MB),
        node.id(),
        free / MB
    );
    // With a start time, the copy is smaller by an unknown amount.
    let is_unknown = new.iter().any(|topic| spec.options(&topic.name).from_ms > 0);
    if is_unknown { findings.warning("", text) } else { findings.error("", text) }
}

/// Returns the space of the log directories above their reserve.
async fn free_bytes(Clusters { node, .. }: &Clusters<'_>) -> Option<u64> {
    let (disk, dirs) = (node.runtime.disk.clone(), node.config.log_dirs.clone());
    let reserve = node.value(keys::QUORATE_LOG_RESERVE_BYTES);
    let read = move || {
        let mut volumes = Vec::new();
        for dir in &dirs {
            volumes.push((disk.total_bytes(dir).ok()?, disk.free_bytes(dir).ok()?));
        }
        // Directories on one file system report the same numbers.
        volumes.sort_unstable();
        volumes.dedup();
        volumes.into_iter().map(|(_, free)| free.saturating_sub(reserve)).reduce(u64::saturating_add)
    };
    node.runtime.tasks.run_blocking(read).await?
}
