//! ListOffsets: the ends of logs, and the offsets for a time.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, NaiveDateTime};
use quorate_protocol::{
    bodies::{ListOffsetsRequest, list_offsets_request, topic_name},
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, ClusterClient, TopicDescription};

/// A partition by its topic's name.
pub type TopicPartition = (String, i32);

/// The timestamps that stand for the ends of a log.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

/// Kafka's `isolation.level`, with its numbers in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum Isolation {
    #[value(alias = "read-uncommitted")]
    ReadUncommitted = 0,
    #[value(alias = "read-committed")]
    ReadCommitted = 1,
}

/// Requests the offsets for `timestamp` from the leaders of `partitions`, which `topics` contains. The offset is -1 if no
/// record has the timestamp or a later one.
///
/// # Errors
/// [`AttemptError`], also for the error of a single partition.
pub async fn list_offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    list_visible_offsets(cluster, topics, partitions, timestamp, Isolation::ReadUncommitted).await
}

/// As [`list_offsets`]. With [`Isolation::ReadCommitted`], a log ends at its last stable offset.
pub(crate) async fn list_visible_offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let leaders = leaders(topics);
    let mut led: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for partition in partitions {
        let leader = leaders.get(partition).copied().unwrap_or(Err(ErrorCode::LEADER_NOT_AVAILABLE));
        let leader = leader.map_err(|error| failed(partition, error))?;
        led.entry(leader).or_default().entry(&partition.0).or_default().push(partition.1);
    }
    let mut offsets = BTreeMap::new();
    for (leader, topics) in led {
        let request = request(&topics, timestamp).with_isolation_level(isolation as i8);
        for topic in cluster.send_to(leader, &request).await?.topics {
            for found in topic.partitions {
                let partition = (topic.name.to_string(), found.partition_index);
                match ErrorCode(found.error_code) {
                    ErrorCode::NONE => offsets.insert(partition, found.offset),
                    error => return Err(failed(&partition, error)),
                };
            }
        }
    }
    match partitions.iter().find(|partition| !offsets.contains_key(*partition)) {
        Some((topic, index)) => Err(AttemptError::Fatal(format!(
            "the response to ListOffsets does not contain partition {index} of topic '{topic}'"
        ))),
        None => Ok(offsets),
    }
}

/// The leader of each partition, or the reason why none can be reached.
pub fn leaders(topics: &[TopicDescription]) -> BTreeMap<TopicPartition, Result<i32, ErrorCode>> {
    let partitions = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| ((topic.name.clone(), partition.index), partition.reachable_leader()))
    });
    partitions.collect()
}

/// Parses a time of ISO 8601, in UTC unless it has an offset, and returns it in ms since the Unix epoch.
pub fn parse_datetime(text: &str) -> Result<i64, String> {
    let time = DateTime::parse_from_rfc3339(text).map(|time| time.timestamp_millis());
    let time = time.or_else(|_| text.parse::<NaiveDateTime>().map(|time| time.and_utc().timestamp_millis()));
    time.map_err(|_| {
        "use the format 2026-01-31T12:00:00, with an optional offset such as Z or +02:00".to_owned()
    })
}

fn request(topics: &BTreeMap<&str, Vec<i32>>, timestamp: i64) -> ListOffsetsRequest {
    let topics = topics.iter().map(|(name, partitions)| {
        let partitions = partitions.iter().map(|index| {
            list_offsets_request::ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_current_leader_epoch(-1)
                .with_timestamp(timestamp)
        });
        list_offsets_request::ListOffsetsTopic::default()
            .with_name(topic_name(*name))
            .with_partitions(partitions.collect())
    });
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.collect())
}

fn failed((topic, index): &TopicPartition, error: ErrorCode) -> AttemptError {
    AttemptError::new(error, &format!("partition {index} of topic '{topic}'"), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_without_an_offset_are_in_utc() {
        assert_eq!(parse_datetime("1970-01-02T00:00:01"), Ok(86_401_000));
        assert_eq!(parse_datetime("1970-01-02T00:00:01.5Z"), Ok(86_401_500));
        assert_eq!(parse_datetime("1970-01-02T02:00:01+02:00"), Ok(86_401_000));
        assert!(parse_datetime("yesterday").is_err());
    }
}
