//! Imports the offsets of a mirror's source, and lowers offsets whose records are not in the log any more.
//!
//! A commit in this cluster wins over an import, unless it is from before the topic began to follow the source: the group has
//! continued there since. A commit in a mirrored topic records the index of its image. That index decides this, and orders
//! the commit against a resync, so that no clock does.

use std::time::Duration;

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};
use quorate_metadata::{
    Image,
    image::Topic,
    mirror::{MirroredPartition, MirroredTopic},
};

use super::{
    groups::Group,
    offset_and_metadata::OffsetAndMetadata,
    record::{GroupRecord, OffsetCommitKey, OffsetCommitValue},
    request::{HighWatermarks, ImportOffsets, ImportedOffsets, OffsetCommit, Response, SourceOffset},
    scope::Timeout,
    shard::GroupShard,
};
use crate::{Context, Output, Record, RequestId};

const LOGGER: &str = "quorate_core::coordinator::group::offset_imports";

const NO_EPOCH: i32 = -1;
/// The pause after a failed append, before offsets are lowered again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The decision about one offset of the source.
enum Import {
    Write(Record),
    /// The offset is stored already, or its partition takes no import.
    Nothing,
    /// The group consumes the topic in this cluster, or has a commit here.
    Moved,
    /// The offset differs, and the request lacks the high watermark of the partition's current leader.
    Waiting,
}

impl GroupShard {
    pub(super) fn import_offsets(
        &self,
        id: RequestId,
        request: &ImportOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let mut result = ImportedOffsets::default();
        let is_same = |one: &SourceOffset, next: &SourceOffset| {
            one.group == next.group && one.partition.topic == next.partition.topic
        };
        for of_topic in request.offsets.chunk_by(is_same) {
            let is_consumed = of_topic.first().is_some_and(|first| self.is_consumed(first, context.image));
            for source in of_topic {
                match self.import(source, is_consumed, &request.high_watermarks, context) {
                    Import::Write(record) => output.records.push(record),
                    Import::Nothing => {}
                    Import::Moved => drop(result.moved.insert(source.group.clone())),
                    Import::Waiting => result.waiting.push(source.clone()),
                }
            }
        }
        output.respond(id, Response::ImportOffsets(result));
        output
    }

    fn import(
        &self,
        source: &SourceOffset,
        is_consumed: bool,
        ends: &HighWatermarks,
        context: &Context<'_>,
    ) -> Import {
        let (image, PartitionId { topic: topic_id, index }) = (context.image, source.partition);
        let Some((topic, mirrored)) = importing_topic(image, source.partition) else {
            return Import::Nothing;
        };
        let stored = self.offsets.group(&source.group).and_then(|topics| topics.get(&topic.name)?.get(index));
        let stored = stored.filter(|stored| stored.belongs_to(Some(topic_id)));
        let is_local =
            |stored: &OffsetCommitValue| !stored.is_import && stored.image_index >= mirrored.since_index;
        if stored.as_ref().is_some_and(is_local)
            || is_consumed
            || self.offsets.pending.contains(&source.group, &topic.name, index)
        {
            return Import::Moved;
        }
        let Some(current_epoch) = topic.partition(index).map(|partition| partition.leader_epoch) else {
            return Import::Waiting;
        };
        let end = ends.get(&source.partition).filter(|(epoch, _)| *epoch == current_epoch);
        let (offset, leader_epoch, metadata) = lowered(source, end.map(|(_, end)| *end), current_epoch);
        let is_stored = stored.filter(|stored| stored.is_import).is_some_and(|stored| {
            let stored = stored.offset;
            (stored.offset, stored.leader_epoch, &*stored.metadata) == (offset, leader_epoch, metadata)
        });
        if is_stored {
            return Import::Nothing;
        } else if end.is_none() {
            return Import::Waiting;
        }
        let (metadata, commit_time_ms, expire_time_ms) = (metadata.into(), context.wall_ms, None);
        let offset = OffsetAndMetadata { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms };
        let key =
            OffsetCommitKey { group: source.group.clone(), topic: topic.name.clone(), partition: index };
        let value = OffsetCommitValue { offset, topic_id, is_import: true, image_index: image.index.0 };
        Import::Write(GroupRecord::OffsetCommit(key, Some(value)).encode())
    }

    /// Returns whether a member may subscribe to the topic of the offset. The topics of a group may move one after another.
    fn is_consumed(&self, source: &SourceOffset, image: &Image) -> bool {
        let Some(topic) = image.topics.get(&source.partition.topic) else { return false };
        match self.groups.get(&source.group) {
            None => false,
            Some(Group::Classic(group)) => {
                !group.is_unused()
                    && group.subscribed_topics().is_none_or(|names| names.contains(&topic.name))
            }
            // It has no committed offsets.
            Some(Group::Share(_)) => true,
            Some(group) => group.subscriptions()(&topic.name),
        }
    }

    /// Returns the records that lower offsets to their [`limit`]. Otherwise their groups would skip the records that are
    /// appended from there on.
    pub(super) fn lower_offsets(&self, image: &Image) -> Vec<Record> {
        let mut records = Vec::new();
        if image.mirrors.topics.is_empty() {
            return records;
        }
        let topics = self.offsets.groups().flat_map(|(id, topics)| topics.iter().map(move |one| (id, one)));
        for (group, (topic, offsets)) in topics {
            let Some(id) = image.names.get(topic) else { continue };
            let Some(mirrored) = image.mirrors.topics.get(id) else { continue };
            let lowered = offsets.iter().filter_map(|(partition, mut value)| {
                let end = limit(mirrored.partitions.get(&partition)?, &value)?;
                // A record would discard the pending offsets.
                let is_pending = || self.offsets.pending.contains(group, topic, partition);
                if value.offset.offset <= end || !value.belongs_to(Some(*id)) || is_pending() {
                    return None;
                }
                value.offset = OffsetAndMetadata {
                    offset: end,
                    leader_epoch: NO_EPOCH,
                    metadata: "".into(),
                    ..value.offset
                };
                let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
                Some(GroupRecord::OffsetCommit(key, Some(value)).encode())
            });
            records.extend(lowered);
        }
        if !records.is_empty() {
            let offsets = records.len();
            tracing::info!(target: LOGGER, offsets, "lowering committed offsets to the common ends of mirrored partitions");
        }
        records
    }

    /// Follows a failed append, which may have had the records of [`GroupShard::lower_offsets`].
    pub(super) fn lower_offsets_later(&mut self, context: &Context<'_>) {
        if !context.image.mirrors.topics.is_empty() && !std::mem::replace(&mut self.is_lowering_due, true) {
            self.timers.schedule(context.now.plus(RETRY_INTERVAL), Timeout::LowerOffsets);
        }
    }
}

/// Returns the offset, leader epoch and metadata to store for `source`, in a partition with this end and leader epoch.
pub(super) fn lowered(
    source: &SourceOffset,
    end: Option<Offset>,
    current_epoch: LeaderEpoch,
) -> (i64, i32, &str) {
    match end {
        // The metadata may describe records relative to its offset.
        Some(end) if source.offset > end.0 => (end.0, NO_EPOCH, ""),
        // Java's consumer ignores a leader whose epoch is below the committed one.
        _ if source.leader_epoch >= current_epoch.0 => (source.offset, NO_EPOCH, &*source.metadata),
        _ => (source.offset, source.leader_epoch, &*source.metadata),
    }
}

/// Returns the topic of a partition that takes imports.
fn importing_topic(image: &Image, partition: PartitionId) -> Option<(&Topic, &MirroredTopic)> {
    let (topic, mirrored) =
        (image.topics.get(&partition.topic)?, image.mirrors.topics.get(&partition.topic)?);
    let is_halted =
        mirrored.partitions.get(&partition.index).is_some_and(|partition| partition.halt.is_some());
    (mirrored.state().takes_imports() && !is_halted).then_some((&**topic, &**mirrored))
}

/// Returns the end of the history that a stored offset shares with the log. An import may be from the moment between a
/// divergence and its detection.
fn limit(partition: &MirroredPartition, value: &OffsetCommitValue) -> Option<i64> {
    let truncation = partition.truncation.filter(|truncation| value.image_index < truncation.index);
    let divergence = partition.halt.as_ref().and_then(|halt| halt.common_end);
    let promotion = partition.promotion.map(|promotion| promotion.end);
    let of_import = divergence.into_iter().chain(promotion).filter(|_| value.is_import);
    of_import.chain(truncation.map(|truncation| truncation.end)).min()
}

/// Returns the value to store for a commit in this cluster.
pub(super) fn local_value(image: &Image, commit: OffsetCommit) -> OffsetCommitValue {
    let mut value = OffsetCommitValue {
        offset: commit.value,
        topic_id: commit.topic_id,
        is_import: false,
        image_index: 0,
    };
    let needs_index = image.mirrors.topics.get(&commit.topic_id).is_some_and(|mirrored| {
        !mirrored.mirror.is_empty()
            || mirrored
                .partitions
                .get(&commit.partition)
                .is_some_and(|partition| partition.truncation.is_some())
    });
    if needs_index {
        // The format with a time of expiry has no tagged fields.
        (value.image_index, value.offset.expire_time_ms) = (image.index.0, None);
    }
    value
}

/// Returns the earliest time from which the retention of an offset counts; `None` for an import whose topic is still a copy.
pub(super) fn retention_start_ms(image: &Image, value: &OffsetCommitValue) -> Option<i64> {
    let commit_time_ms = value.offset.commit_time_ms;
    match value.is_import.then(|| image.mirrors.topics.get(&value.topic_id)).flatten() {
        Some(mirrored) if mirrored.state().is_copy() => None,
        Some(mirrored) => Some(commit_time_ms.max(mirrored.promoted_ms)),
        None => Some(commit_time_ms),
    }
}
