//! The lag of a group: the distance of its committed offsets from the ends of the logs.

use std::collections::{BTreeMap, BTreeSet};

use super::offsets::Offsets;
use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::{Isolation, LATEST, LedPartitions, TopicPartition, request_offsets},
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

/// The lag of several partitions, with the numbers of those that the sum lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TotalLag {
    /// `None` if no partition has a known lag.
    pub known: Option<i64>,
    pub never_committed: usize,
    pub leaderless: usize,
}

impl TotalLag {
    pub fn of(partitions: &[PartitionLag]) -> Self {
        let committed = || partitions.iter().filter(|partition| partition.committed.is_some());
        Self {
            known: partitions.iter().filter_map(PartitionLag::lag).reduce(i64::saturating_add),
            never_committed: partitions.len() - committed().count(),
            leaderless: committed().filter(|partition| partition.log_end == LogEnd::NoLeader).count(),
        }
    }
}

pub(super) struct LogEnds {
    /// The ends of all partitions of some topics, by index.
    ends: BTreeMap<String, Vec<LogEnd>>,
    /// The indexes of those whose leaders are unresponsive.
    unanswered: BTreeMap<String, Vec<i32>>,
}

impl LogEnds {
    pub(super) async fn request(
        cluster: &mut ClusterClient,
        topics: &[TopicDescription],
    ) -> Result<Self, AttemptError> {
        let (mut ends, mut led) = (BTreeMap::new(), LedPartitions::new());
        for topic in topics {
            ends.insert(topic.name.clone(), vec![LogEnd::NoLeader; topic.partitions.len()]);
            for partition in topic.partitions.iter().filter(|partition| partition.leader >= 0) {
                led.entry(partition.leader).or_default().push((topic.name.as_str(), partition.index));
            }
        }
        for topic in request_offsets(cluster, &led, LATEST, Isolation::ReadUncommitted).await? {
            let Some(ends) = ends.get_mut(topic.name.as_str()) else { continue };
            for found in &topic.partitions {
                if let Some(end) = ends.get_mut(found.partition_index as usize) {
                    *end = LogEnd::Offset(found.offset);
                }
            }
        }
        let mut unanswered = BTreeMap::<_, Vec<_>>::new();
        for (_, partitions) in led.iter().filter(|(leader, _)| cluster.is_unresponsive(**leader)) {
            for (topic, index) in partitions {
                unanswered.entry((*topic).to_owned()).or_default().push(*index);
            }
        }
        Ok(Self { ends, unanswered })
    }

    pub(super) fn unanswered(&self, topics: &BTreeSet<&String>) -> BTreeSet<TopicPartition> {
        let found = topics.iter().filter_map(|topic| self.unanswered.get_key_value(*topic));
        found.flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index))).collect()
    }

    pub(super) fn has(&self, topic: &str) -> bool {
        self.ends.contains_key(topic)
    }

    /// Returns all partitions of `topics`, and the deleted ones that have a committed offset.
    pub(super) fn lags(&self, topics: &BTreeSet<&String>, committed: &Offsets) -> Vec<PartitionLag> {
        let mut all = Vec::new();
        for &topic in topics {
            let lag =
                |index, committed, log_end| PartitionLag { topic: topic.clone(), index, committed, log_end };
            let ends = self.ends.get(topic).map_or(&[][..], Vec::as_slice);
            let mut offsets = committed.get(topic).map_or(&[][..], Vec::as_slice).iter().peekable();
            for (index, end) in (0..).zip(ends) {
                let offset = offsets.next_if(|next| next.0 == index).map(|next| next.1);
                all.push(lag(index, offset, *end));
            }
            all.extend(offsets.map(|&(index, offset)| lag(index, Some(offset), LogEnd::Deleted)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn total(committed: &[(i32, i64)]) -> TotalLag {
        let ends = [("t", vec![LogEnd::Offset(7), LogEnd::NoLeader]), ("t2", vec![LogEnd::Offset(9)])];
        let ends = ends.map(|(topic, ends)| (topic.to_owned(), ends)).into();
        let ends = LogEnds { ends, unanswered: BTreeMap::new() };
        let topic = "t".to_owned();
        let committed = Offsets::from([(topic.clone(), committed.to_vec())]);
        TotalLag::of(&ends.lags(&[&topic].into(), &committed))
    }

    #[test]
    fn an_unknown_lag_is_not_zero_in_a_total() {
        assert_eq!(total(&[]), TotalLag { known: None, never_committed: 2, leaderless: 0 });
        assert_eq!(total(&[(1, 1)]), TotalLag { known: None, never_committed: 1, leaderless: 1 });
        assert_eq!(total(&[(0, 7)]), TotalLag { known: Some(0), never_committed: 1, leaderless: 0 });
        assert_eq!(total(&[(0, 4), (1, 1)]), TotalLag { known: Some(3), never_committed: 0, leaderless: 1 });
    }

    #[test]
    fn a_deleted_partition_does_not_change_a_total() {
        assert_eq!(total(&[(0, 4), (5, 1)]), total(&[(0, 4)]));
    }
}
