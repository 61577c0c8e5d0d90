//! The lag of a group: the distance of its committed offsets from the ends of the logs.

use std::collections::{BTreeMap, BTreeSet};

use super::{describe::Group, offsets::committed_offsets};
use crate::{
    cluster::{AttemptError, ClusterClient},
    offsets::{LATEST, TopicPartition, leaders, list_offsets},
};

/// A partition that a group consumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    pub topic: String,
    pub index: i32,
    /// `None` if the group has never committed an offset, or has deleted it.
    pub committed: Option<i64>,
    pub log_end: LogEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEnd {
    Offset(i64),
    NoLeader,
    /// The topic or partition does not exist any more.
    Deleted,
}

impl PartitionLag {
    /// The number of offsets from the committed one to the end of the log; `None` if one of them is unknown.
    pub fn lag(&self) -> Option<i64> {
        match (self.committed, self.log_end) {
            (Some(committed), LogEnd::Offset(end)) => Some(end.saturating_sub(committed).max(0)),
            _ => None,
        }
    }
}

/// Requests the lag of all partitions of the topics that a group consumes: those with committed offsets, and those that are
/// assigned to members.
///
/// # Errors
/// [`AttemptError`].
pub(super) async fn partitions(
    cluster: &mut ClusterClient,
    group: &Group,
) -> Result<Vec<PartitionLag>, AttemptError> {
    let committed = committed_offsets(cluster, &group.name).await?;
    let assigned = group.members.iter().filter_map(|member| member.assignment.as_ref());
    let names: BTreeSet<&String> =
        committed.keys().map(|(topic, _)| topic).chain(assigned.flat_map(BTreeMap::keys)).collect();
    let topics = cluster.existing_topics(names).await?;
    let leaders = leaders(&topics);
    let led = leaders.iter().filter(|(_, leader)| leader.is_ok()).map(|(partition, _)| partition.clone());
    let ends = list_offsets(cluster, &topics, &led.collect(), LATEST).await?;
    let all: BTreeSet<&TopicPartition> = committed.keys().chain(leaders.keys()).collect();
    let partitions = all.into_iter().map(|partition| PartitionLag {
        topic: partition.0.clone(),
        index: partition.1,
        committed: committed.get(partition).copied(),
        log_end: match ends.get(partition) {
            Some(end) => LogEnd::Offset(*end),
            None if leaders.contains_key(partition) => LogEnd::NoLeader,
            None => LogEnd::Deleted,
        },
    });
    Ok(partitions.collect())
}
