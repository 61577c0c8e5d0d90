//! The lines and fields that `quorate topic describe` adds for a tiered topic.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};

use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::TopicPartition,
    status::{self, PartitionTiers, TierUsage},
    terminal::{
        escape::escaped,
        json,
        plural::plural,
        units::{duration, size},
    },
};

/// The time to wait for the slowest leader.
const BROKER_WAIT: Duration = Duration::from_secs(2);

/// The tiers of all described topics.
pub(super) struct Tiers {
    /// Each tiered topic, and whether the offsets of its groups are still to be imported.
    is_restoring: BTreeMap<String, bool>,
    partitions: BTreeMap<TopicPartition, PartitionTiers>,
}

impl Tiers {
    /// Empty unless the topic is tiered.
    pub(super) fn text(&self, topic: &TopicDescription) -> String {
        let is_restoring = self.is_restoring.get(&topic.name);
        is_restoring.map(|is_restoring| lines(topic, *is_restoring, &self.partitions)).unwrap_or_default()
    }

    pub(super) fn topic_json(&self, topic: &TopicDescription) -> Option<Value> {
        let (is_restoring, mut sum) = (self.is_restoring.get(&topic.name)?, TierUsage::default());
        keys(topic).filter_map(|key| self.partitions.get(&key)).for_each(|found| sum.include(&found.usage));
        let fields = json!({ "restoring": is_restoring, "partition_count": sum.partitions });
        Some(json::merged(usage_json(&sum), fields))
    }

    pub(super) fn partition_json(&self, topic: &str, index: i32) -> Option<Value> {
        let partition = self.partitions.get(&(topic.to_owned(), index))?;
        let offsets = json!({
            "start_offset": partition.log_start,
            "local_start_offset": partition.local_start,
            "tiered_end_offset": json::known(partition.tiered_end),
        });
        Some(json::merged(usage_json(&partition.usage), offsets))
    }
}

pub(super) fn usage_json(usage: &TierUsage) -> Value {
    json!({
        "local_bytes": usage.local_bytes,
        "remote_bytes": usage.remote_bytes,
        "remote_segment_count": usage.remote_segments,
        "upload_lag_bytes": usage.lag_bytes,
        "upload_lag_ms": usage.lag_ms,
        "problem": usage.problem,
    })
}

pub(super) async fn describe(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
) -> Result<Tiers, AttemptError> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let sums = status::topic_tiers(cluster, &names, BROKER_WAIT).await?;
    let partitions = topics.iter().filter(|topic| sums.contains_key(&topic.name)).flat_map(keys).collect();
    let partitions = status::partition_tiers(cluster, &partitions, BROKER_WAIT).await?;
    Ok(Tiers {
        is_restoring: sums.into_iter().map(|(name, sum)| (name, sum.is_restoring)).collect(),
        partitions,
    })
}

fn keys(topic: &TopicDescription) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index))
}

fn lines(
    topic: &TopicDescription,
    is_restoring: bool,
    partitions: &BTreeMap<TopicPartition, PartitionTiers>,
) -> String {
    let (mut sum, mut text) = (TierUsage::default(), String::new());
    for key in keys(topic) {
        let details = partitions.get(&key).inspect(|found| sum.include(&found.usage)).map(details);
        text +=
            &format!("    partition {}  {}\n", key.1, details.as_deref().unwrap_or("no leader reports it"));
    }
    let missing = (topic.partitions.len() as u64).saturating_sub(sum.partitions);
    let missing =
        if missing > 0 { format!("  without {}", plural(missing, "partition")) } else { String::new() };
    let restoring =
        if is_restoring { "  restored: the offsets of its groups are not imported yet" } else { "" };
    format!("  tiered  {}{missing}{restoring}\n{text}", sizes(&sum))
}

fn details(partition: &PartitionTiers) -> String {
    let PartitionTiers { log_start, local_start, tiered_end, usage, .. } = partition;
    let tiered_end = if *tiered_end < 0 { "unknown".to_owned() } else { tiered_end.to_string() };
    let problem = usage.problem.as_ref().map(|problem| format!("  problem: {}", escaped(problem)));
    format!(
        "log start {log_start}  local start {local_start}  tiered end {tiered_end}  {}{}",
        sizes(usage),
        problem.unwrap_or_default()
    )
}

fn sizes(usage: &TierUsage) -> String {
    let wait = Duration::from_millis(usage.lag_ms);
    let wait = if usage.lag_bytes > 0 { format!(" ({})", duration(wait)) } else { String::new() };
    format!(
        "local {}  remote {} in {}  upload lag {}{wait}",
        size(usage.local_bytes),
        size(usage.remote_bytes),
        plural(usage.remote_segments, "segment"),
        size(usage.lag_bytes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PartitionDescription;

    #[test]
    fn a_partition_without_a_report_is_named_and_a_problem_is_escaped() {
        let partition = |index| PartitionDescription {
            index,
            leader: 1,
            lacks_listener: false,
            epoch: 0,
            replicas: vec![1],
            isr: vec![1],
            offline: Vec::new(),
        };
        let partitions = vec![partition(0), partition(1)];
        let topic = TopicDescription { name: "t".to_owned(), id: Default::default(), partitions };
        let mut first = PartitionTiers::default();
        (first.local_start, first.tiered_end, first.usage.problem) = (5, -1, Some("a\nb".to_owned()));
        (first.usage.partitions, first.usage.lag_bytes, first.usage.lag_ms) = (1, 2048, 3000);
        let sizes = "local 0 B  remote 0 B in 0 segments  upload lag 2 KiB (3 s)";
        assert_eq!(
            Vec::from_iter(lines(&topic, false, &[(("t".to_owned(), 0), first)].into()).lines()),
            [
                format!("  tiered  {sizes}  without 1 partition"),
                format!(
                    "    partition 0  log start 0  local start 5  tiered end unknown  {sizes}  problem: a\\nb"
                ),
                "    partition 1  no leader reports it".to_owned(),
            ]
        );
    }
}
