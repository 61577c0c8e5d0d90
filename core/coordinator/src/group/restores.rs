//! The restored topics whose offsets a shard has yet to import.
//!
//! Until its backup records the import, the shard neither returns nor accepts offsets of these topics. So no consumer resets its
//! position, and an import that a later coordinator repeats has no commit to overwrite.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{LeaderEpoch, PartitionId, TopicId};
use quorate_metadata::{Image, tiered::PendingRestore};
use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use super::request::{AlterShareOffsets, GroupId, Request, SourceOffset};
use crate::partitioning::partition_of_group;

/// The state of backups and restores that is not replicated.
#[derive(Debug, Default)]
pub(super) struct Restores {
    /// The restores that the backup lists as imported.
    confirmed: BTreeSet<Uuid>,
    /// The offsets that this leader has removed with their topics, while those can be restored. The backup may have older ones.
    pub(super) removed: BTreeMap<(PartitionId, GroupId), SourceOffset>,
}

impl Restores {
    /// Returns the restore of a topic whose offsets are not imported yet.
    pub(super) fn awaited<'a>(&self, image: &'a Image, topic: TopicId) -> Option<&'a PendingRestore> {
        image.tiered.restores.get(&topic).filter(|restore| !self.confirmed.contains(&restore.id))
    }

    /// Returns whether a client's request concerns offsets that are not imported yet.
    pub(super) fn delays(&self, request: &Request, image: &Image) -> bool {
        if image.tiered.restores.is_empty() {
            return false;
        }
        let waits = |topic: &TopicId| self.awaited(image, *topic).is_some();
        let is_named = |name: &str| image.names.get(name).is_some_and(waits);
        match request {
            Request::FetchOffsets(request) => match &request.topics {
                Some(topics) => topics.iter().any(|(name, _)| is_named(name)),
                None => image.tiered.restores.keys().any(waits),
            },
            Request::CommitOffsets(request) => request.offsets.iter().any(|one| waits(&one.topic_id)),
            Request::DeleteOffsets(request) => request.partitions.iter().any(|(name, _)| is_named(name)),
            Request::DeleteShareOffsets(request) => request.topics.iter().any(waits),
            Request::AlterShareOffsets(request) if request.restore_epoch.is_none() => {
                request.start_offsets.iter().any(|(partition, _)| waits(&partition.topic))
            }
            _ => false,
        }
    }

    pub(super) fn confirm(&mut self, restores: BTreeSet<Uuid>, image: &Image) {
        self.confirmed = restores;
        self.prune(image);
    }

    /// Forgets the removed offsets that no restore needs any more.
    pub(super) fn prune(&mut self, image: &Image) {
        let mut removed = std::mem::take(&mut self.removed);
        removed.retain(|(id, _), _| {
            image.tiered.is_restorable(id.topic) || self.awaited(image, id.topic).is_some()
        });
        self.removed = removed;
    }

    /// Returns a restore of start offsets with those that are awaited, lowered to the restored ends.
    pub(super) fn admit_shares(
        &self,
        mut request: AlterShareOffsets,
        image: &Image,
    ) -> Result<AlterShareOffsets, ErrorCode> {
        let Some(epoch) = request.restore_epoch else { return Ok(request) };
        check_epoch(image, &request.group, epoch)?;
        let offsets = request.start_offsets.iter().filter_map(|(partition, offset)| {
            Some((*partition, self.awaited(image, partition.topic)?.end(partition.index).0.min(*offset)))
        });
        request.start_offsets = offsets.collect();
        Ok(request)
    }
}

/// Another coordinator may have completed the import since that epoch, and have accepted commits.
pub(super) fn check_epoch(image: &Image, group: &str, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
    let shard = partition_of_group(image, group).and_then(|id| image.partition(id));
    if shard.is_some_and(|shard| shard.leader_epoch == epoch) {
        Ok(())
    } else {
        Err(ErrorCode::NOT_COORDINATOR)
    }
}
