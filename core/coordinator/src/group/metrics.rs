//! The numbers of a shard for metrics.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::ids::TopicId;

use super::{GroupShard, request::GroupId, topic_offsets::TopicOffsets};

/// The numbers of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMetrics {
    /// The number of groups by type and state.
    pub groups: BTreeMap<(&'static str, &'static str), u64>,
    /// The number of committed offsets.
    pub offset_count: usize,
    /// Records of `__consumer_offsets` that could not be read.
    pub skipped_records: u64,
    /// Target assignments of consumer groups since the previous read.
    pub new_assignments: u64,
    /// The committed offsets of the first groups, as many as were requested.
    pub offsets: Vec<GroupOffset>,
}

/// A committed offset of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub group: GroupId,
    pub topic: Arc<str>,
    /// The nil id if it is unknown.
    pub topic_id: TopicId,
    pub partition: i32,
    pub offset: i64,
}

impl GroupShard {
    pub(super) fn metrics(&mut self, offsets_max: usize) -> ShardMetrics {
        let mut metrics = ShardMetrics {
            skipped_records: self.skipped_records,
            new_assignments: std::mem::take(&mut self.new_assignments),
            ..ShardMetrics::default()
        };
        for group in self.list() {
            *metrics.groups.entry((group.group_type, group.state)).or_default() += 1;
        }
        for (group, topics) in self.offsets.groups() {
            let count: usize = topics.values().map(TopicOffsets::len).sum();
            metrics.offset_count += count;
            if metrics.offsets.len() + count > offsets_max {
                continue;
            }
            for (topic, offsets) in topics {
                metrics.offsets.extend(offsets.iter().map(|(partition, committed)| GroupOffset {
                    group: group.clone(),
                    topic: topic.clone(),
                    topic_id: committed.topic_id,
                    partition,
                    offset: committed.offset.offset,
                }));
            }
        }
        metrics
    }
}
