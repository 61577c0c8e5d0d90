//! The numbers of a shard for metrics.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::ids::TopicId;

use super::ids::GroupId;

/// The numbers of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMetrics {
    /// The number of groups by type and state.
    pub groups: BTreeMap<(&'static str, &'static str), u64>,
    /// The number of committed offsets.
    pub offset_count: usize,
    /// Records of `__consumer_offsets` that could not be read.
    pub skipped_records: u64,
    /// Target assignments of consumer, share and streams groups since the previous read.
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
