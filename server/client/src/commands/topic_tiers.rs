//! The lines and fields that `quorate topic describe` adds for a tiered topic.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};

use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::TopicPartition,
    status::{self, PartitionTiers, TierUsage, TopicTiers},
    terminal::{
        escape::escaped,
        json,
        plural::plural,
        table::cell_or,
        units::{duration, size},
    },
};

/// The time to wait for the slowest leader.
const BROKER_WAIT: Duration = Duration::from_secs(2);

/// The tiers of all described topics.
pub(super) struct Tiers {
    topics: BTreeMap<String, TopicTiers>,
    partitions: BTreeMap<TopicPartition, PartitionTiers>,
}

impl Tiers {
    /// Empty unless the topic is tiered.
    pub(super) fn text(&self, topic: &TopicDescription) -> String {
        let Some(tiered) = self.topics.get(&topic.name) else { return String::new() };
        let sum = self.sum(topic);
        let missing = (topic.partitions.len() as u64).saturating_sub(sum.partitions);
        let mut text = format!("  tiered  {}", sizes(&sum));
        if missing > 0 {
            text += &format!("  without {}", plural(missing, "partition"));
        }
        if tiered.is_restoring {
            text += "  restored: the offsets of its groups are not imported yet";
        }
        for key in keys(topic) {
            let details = self.partitions.get(&key).map(details);
            text += &format!("\n    partition {}  {}", key.1, cell_or(details, "no leader reports it"));
        }
        text + "\n"
    }

    pub(super) fn topic_json(&self, topic: &TopicDescription) -> Option<Value> {
        let (is_restoring, sum) = (self.topics.get(&topic.name)?.is_restoring, self.sum(topic));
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

    /// Sums the partitions that their leaders have reported.
    fn sum(&self, topic: &TopicDescription) -> TierUsage {
        let mut sum = TierUsage::default();
        keys(topic).filter_map(|key| self.partitions.get(&key)).for_each(|found| sum.include(&found.usage));
        sum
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
    Ok(Tiers { topics: sums, partitions })
}

fn keys(topic: &TopicDescription) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index))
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
        let topics = [("t".to_owned(), TopicTiers::default())].into();
        let tiers = Tiers { topics, partitions: [(("t".to_owned(), 0), first)].into() };
        let sizes = "local 0 B  remote 0 B in 0 segments  upload lag 2 KiB (3 s)";
        assert_eq!(
            Vec::from_iter(tiers.text(&topic).lines()),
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
