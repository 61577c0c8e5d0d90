//! Exports offsets for their backup in the bucket, and stores those of restored topics.

use quorate_consensus::ids::PartitionId;
use quorate_metadata::Image;

use super::{
    offset_and_metadata::OffsetAndMetadata,
    offset_imports::{local_value, lowered},
    record::{GroupRecord, OffsetCommitKey, OffsetCommitValue},
    request::{ExportedOffsets, GroupId, OffsetCommit, Response, RestoreOffsets, SourceOffset},
    restores::check_epoch,
    shard::GroupShard,
};
use crate::{Context, Output, RequestId};

/// Limits the time of a shard's thread for one request to about a millisecond. A page has whole groups.
const OFFSETS_PER_PAGE: usize = 5000;

impl GroupShard {
    pub(super) fn export_offsets(&self, from: Option<&GroupId>, image: &Image) -> ExportedOffsets {
        let mut page = ExportedOffsets::default();
        for (group, topics) in self.offsets.groups_from(from.map_or("", |group| &**group)) {
            if page.offsets.len() + page.of_deleted_topics.len() >= OFFSETS_PER_PAGE {
                page.next = Some(group.clone());
                return page;
            }
            for (name, offsets) in topics {
                let id = image.names.get(name).copied();
                for (index, value) in offsets.iter() {
                    match id.filter(|_| value.belongs_to(id)) {
                        Some(topic) => {
                            page.offsets.push(exported(group, PartitionId { topic, index }, value))
                        }
                        None => page.of_deleted_topics.push(of_deleted_topic(group, index, value)),
                    }
                }
            }
        }
        page.of_deleted_topics.extend(self.restores.removed.values().cloned());
        for (id, group) in self.groups.logged.keys().filter_map(|id| Some((id, self.groups.share(id)?))) {
            for (&topic, shared) in group.topics().iter().filter(|(id, _)| image.topics.contains_key(*id)) {
                let stored = shared.initialized.iter().map(|index| (*index, None));
                let all =
                    stored.chain(shared.initializing.iter().map(|(index, offset)| (*index, Some(*offset))));
                page.shares
                    .extend(all.map(|(index, offset)| (id.clone(), PartitionId { topic, index }, offset)));
            }
        }
        page
    }

    /// Precedes the removal of the offsets of deleted topics.
    pub(super) fn keep_restorable_offsets(&mut self, image: &Image) {
        if image.tiered.retired.is_empty() {
            return;
        }
        for (group, topics) in self.offsets.groups() {
            let values = topics.values().flat_map(|offsets| offsets.iter());
            for (index, value) in values.filter(|(_, value)| image.tiered.is_restorable(value.topic_id)) {
                let offset = of_deleted_topic(group, index, value);
                self.restores.removed.insert((offset.partition, group.clone()), offset);
            }
        }
    }

    pub(super) fn restore_offsets(
        &self,
        id: RequestId,
        request: &RestoreOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let check = |first: &SourceOffset| check_epoch(context.image, &first.group, request.leader_epoch);
        if let Some(Err(error)) = request.offsets.first().map(check) {
            output.fail(id, error);
            return output;
        }
        let records = request.offsets.iter().filter_map(|source| self.restored(source, context));
        output.records = records.map(|record| record.encode()).collect();
        output.respond(id, Response::RestoreOffsets(()));
        output
    }

    fn restored(&self, source: &SourceOffset, context: &Context<'_>) -> Option<GroupRecord> {
        let (image, PartitionId { topic: topic_id, index: partition }) = (context.image, source.partition);
        // A share group may have taken the id since the backup.
        let restore =
            self.restores.awaited(image, topic_id).filter(|_| self.groups.share(&source.group).is_none())?;
        let topic = image.topics.get(&topic_id)?;
        let (offset, leader_epoch, metadata) =
            lowered(source, Some(restore.end(partition)), topic.partition(partition)?.leader_epoch);
        // The retention begins again, because the group has lost its members.
        let (metadata, commit_time_ms, expire_time_ms) = (metadata.into(), context.wall_ms, None);
        let value = OffsetAndMetadata { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms };
        let mut value =
            local_value(image, OffsetCommit { topic: topic.name.clone(), topic_id, partition, value });
        // Otherwise the group would count as moved, and its mirror would import no further offset.
        value.is_import =
            image.mirrors.topics.get(&topic_id).is_some_and(|mirrored| mirrored.state().is_copy());
        let key = OffsetCommitKey { group: source.group.clone(), topic: topic.name.clone(), partition };
        Some(GroupRecord::OffsetCommit(key, Some(value)))
    }
}

fn of_deleted_topic(group: &GroupId, index: i32, value: OffsetCommitValue) -> SourceOffset {
    exported(group, PartitionId { topic: value.topic_id, index }, value)
}

fn exported(group: &GroupId, partition: PartitionId, value: OffsetCommitValue) -> SourceOffset {
    let OffsetAndMetadata { offset, leader_epoch, metadata, .. } = value.offset;
    SourceOffset { group: group.clone(), partition, offset, leader_epoch, metadata }
}
