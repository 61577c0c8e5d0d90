//! The state of the tiered replicas of a broker, and its counters.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use crate::{
    ids::{Offset, PartitionId, TopicId},
    metadata::Image,
    partition::replica::Replica,
};

/// Both tiers of a partition, as its replica on this broker has them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionTiers {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The topic's id and the partition's number.
    pub partition: PartitionId,
    /// The replica is the leader, which may be recovering.
    pub leads: bool,
    /// The first offset of both tiers.
    pub log_start: Offset,
    /// The first offset on the disk.
    pub local_start: Offset,
    /// The first offset that is not in the bucket; `None` while it is unknown.
    pub tiered_end: Option<Offset>,
    /// The size of the log on the disk.
    pub local_bytes: u64,
    /// The size of the segments in the bucket; 0 unless the replica leads and has fenced the manifest.
    pub remote_bytes: u64,
    /// The number of those segments.
    pub remote_segments: usize,
    /// The size of the local records that are not in the bucket, including the active segment.
    pub pending_bytes: u64,
    /// The size of the closed segments that wait for their upload; 0 on a follower.
    pub lag_bytes: u64,
    /// The time for which the oldest of them has waited.
    pub lag: Duration,
    /// The reason why the leader does not upload, with the remedy.
    pub problem: Option<String>,
}

/// The uploads and deletions of a broker since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadMetrics {
    /// The tiered topics of which this broker has led a partition.
    pub topics: Vec<(Arc<str>, UploadCounts)>,
    /// The deleted objects of expired segments and of failed uploads.
    pub deleted_objects: u64,
    /// The deletions that have failed, and were queued again.
    pub delete_errors: u64,
    /// The objects that wait for their deletion.
    pub pending_deletions: usize,
}

/// The uploads of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadCounts {
    /// The committed segments.
    pub segments: u64,
    /// The size of their batches.
    pub bytes: u64,
    /// The failed uploads, commits and fences.
    pub errors: u64,
}

#[derive(Default)]
pub(super) struct UploadCounters {
    topics: Mutex<BTreeMap<TopicId, (Arc<str>, UploadCounts)>>,
    /// Without topics.
    deletions: Mutex<UploadMetrics>,
}

impl UploadCounters {
    pub(super) fn count(&self, replica: &Replica, count: impl FnOnce(&mut UploadCounts)) {
        let mut topics = self.topics.lock();
        let new = || (replica.topic.clone(), UploadCounts::default());
        count(&mut topics.entry(replica.partition.topic).or_insert_with(new).1);
    }

    pub(super) fn count_deletions(&self, count: impl FnOnce(&mut UploadMetrics)) {
        count(&mut self.deletions.lock());
    }

    pub(super) fn retain_tiered(&self, image: &Image) {
        self.topics.lock().retain(|id, _| image.tiered.epoch(*id).is_some());
    }

    pub(super) fn read(&self) -> UploadMetrics {
        let topics = self.topics.lock().values().cloned().collect();
        UploadMetrics { topics, ..self.deletions.lock().clone() }
    }
}
