//! Expected metadata: the simulator applies the metadata logs itself, and the image of every node must be equal to one
//! of its images.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::{
    Epoch, LogIndex, NodeId,
    ids::{LeaderEpoch, Offset, PartitionId},
    runtime::Moment,
};
use quorate_core::metadata::{
    ApplyResult, Image,
    adoption::{LogState, Reader},
    apply,
    generation::Generation,
    image::{DurabilityLevel, Partition, Topic},
    settings,
};
use uuid::Uuid;

use super::{
    Violation,
    logs::{Log, MetadataLogs},
    losses::Losses,
    topics,
};

/// All images since the start.
#[derive(Default)]
pub(super) struct ExpectedMetadata {
    images: BTreeMap<LogIndex, Arc<Image>>,
    /// The generations after the first, in their order.
    decided: Vec<Generation>,
    /// Readers of the first entries of each later log, by the id of its generation.
    new_logs: BTreeMap<Uuid, Reader>,
    /// Leader of each partition by leader epoch.
    pub(super) leaders: BTreeMap<(PartitionId, LeaderEpoch), NodeId>,
    /// Partitions with an unclean election for which [`may_lose_records`] holds: records that clients know of may be lost.
    unclean: BTreeSet<PartitionId>,
    /// Partitions of which all replicas were damaged at once. Any unclean election may lose their records.
    damaged: BTreeSet<PartitionId>,
    skips: BTreeSet<(PartitionId, Offset)>,
    pub(super) losses: Losses,
}

/// Two successive images.
pub(crate) type Step = (Arc<Image>, Arc<Image>);

impl ExpectedMetadata {
    pub(super) fn newest(&self) -> Arc<Image> {
        self.images.last_key_value().map(|(_, image)| image.clone()).unwrap_or_default()
    }

    /// Returns the image after an entry.
    pub(super) fn at(&self, index: LogIndex) -> Option<&Arc<Image>> {
        self.images.get(&index)
    }

    /// Returns the partitions that may have lost records by an unclean election.
    pub(super) fn lossy(&self) -> &BTreeSet<PartitionId> {
        &self.unclean
    }

    /// Records that a copy has continued beyond its `end`, because its source has deleted the next records.
    pub(super) fn permit_skip(&mut self, id: PartitionId, end: Offset) {
        if self.skips.insert((id, end)) {
            self.losses.permit(id, LeaderEpoch::NONE, end);
        }
    }

    /// Returns whether a topic may have lost a record that a request of this time has written.
    pub(super) fn may_have_lost(&self, topic: &topics::Topic, sent: Moment) -> bool {
        self.newest().topic(topic.name).is_some_and(|topic| {
            let mut ids =
                (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index });
            ids.any(|id| self.losses.of(id).may_include(sent))
        })
    }

    /// Records that all disks are lost.
    pub(super) fn lose_records(&mut self) {
        for (id, partition) in partitions(&self.newest()) {
            self.unclean.insert(id);
            self.losses.permit(id, partition.leader_epoch, Offset(0));
        }
    }

    /// Records that all replicas of a partition are damaged.
    pub(super) fn permit_loss(&mut self, id: PartitionId) {
        self.damaged.insert(id);
    }

    /// Returns the record of the last decided generation.
    pub(super) fn generation(&self) -> Option<&Generation> {
        self.decided.last()
    }

    /// Continues in a generation that an operator has begun after a loss.
    pub(super) fn recover(&mut self, generation: Generation) {
        self.decided.push(generation);
    }

    /// Returns whether the cluster has run in a generation, or continues in it.
    pub(super) fn is_decided(&self, generation: &Generation) -> bool {
        generation.id.is_nil() || self.decided.iter().any(|decided| decided.id == generation.id)
    }

    /// Returns the progress of the copies in a generation's log.
    pub(super) fn state_of(&self, generation: &Generation) -> &LogState {
        self.new_logs.get(&generation.id).map_or(&LogState::Empty, Reader::state)
    }

    /// Applies new committed entries, and returns the images before and after each. An adoption is one step.
    pub(super) fn follow(&mut self, logs: &MetadataLogs) -> Result<Vec<Step>, Violation> {
        if self.images.is_empty() {
            if !logs.of(None).has_id() {
                return Ok(Vec::new());
            }
            self.images.insert(LogIndex(0), Arc::new(Image::new(logs.of(None).log_id())));
        }
        logs.all()
            .iter()
            .filter(|log| !log.record.id.is_nil() && log.consensus.has_id())
            .for_each(|log| self.read_copies(log));
        let (mut steps, mut image) = (Vec::new(), self.newest());
        while let Some(next) = self.successor(&image, logs)? {
            self.add(&image, &next);
            steps.push((image, next.clone()));
            image = next;
        }
        Ok(steps)
    }

    fn read_copies(&mut self, Log { record, consensus, .. }: &Log) {
        let reader =
            self.new_logs.entry(record.id).or_insert_with(|| Reader::new(record, consensus.log_id()));
        if !matches!(reader.state(), LogState::Adopted(_)) {
            for (index, epoch, data) in consensus.entries(reader.index()) {
                reader.push(index, epoch, &data);
            }
        }
    }

    fn successor(&self, image: &Image, logs: &MetadataLogs) -> Result<Option<Arc<Image>>, Violation> {
        let own = image.generation.as_deref();
        if let Some(next) = self.generation().filter(|next| own.is_none_or(|own| own.id != next.id)) {
            let LogState::Adopted(first) = self.state_of(next) else { return Ok(None) };
            return Ok(Some(first.clone()));
        }
        let entries = logs.of(own).entries(image.base().backend_index(image.index).unwrap_or_default());
        let Some((index, epoch, data)) = entries.first() else { return Ok(None) };
        Ok(Some(apply_entry(image, *index, *epoch, data)?.0))
    }

    fn add(&mut self, image: &Image, next: &Arc<Image>) {
        for (id, partition) in partitions(next).filter(|(_, partition)| partition.has_leader()) {
            self.leaders.entry((id, partition.leader_epoch)).or_insert(partition.leader);
            let before = image.partition(id);
            // A restored topic lacks the records that were not in the bucket.
            let is_unclean = before.map_or(next.tiered.restores.contains_key(&id.topic), |before| {
                is_unclean_election(before, partition)
                    && (may_lose_records(next, id, before)
                        || self.damaged.contains(&id)
                        || self.losses.reaches_emptied_end(id, partition.leader))
            });
            self.unclean.extend(is_unclean.then_some(id));
            if is_unclean || is_resync(next, id) {
                // The leader epochs in a copy are those of its source, and do not show where it was truncated.
                let is_copy = next.mirrors.state(id.topic).is_some_and(|state| state.is_copy());
                let end = if is_copy { self.losses.log_end(id, partition.leader) } else { Offset(i64::MAX) };
                let cut = next.mirrors.partition(id).and_then(|partition| partition.truncate_to);
                self.losses.permit(id, partition.leader_epoch, end.min(cut.map_or(end, Offset)));
            }
        }
        self.decided.extend(next.barrier().cloned());
        // A lost switch that has left no trace on the survivors may have used the same indexes.
        self.images.split_off(&next.index);
        self.images.insert(next.index, next.clone());
    }
}

/// Applies an entry with the index and the epoch of its backend.
pub(super) fn apply_entry(
    image: &Image,
    index: LogIndex,
    epoch: Epoch,
    data: &[u8],
) -> Result<(Arc<Image>, ApplyResult), Violation> {
    let applied = apply(image, image.base().index(index), image.base().epoch(epoch), data);
    let (next, result) = applied.map_err(|error| Violation::new(35, format!("entry {index}: {error}")))?;
    Ok((Arc::new(next), result))
}

/// Returns whether the leader is new and was neither in the ISR nor in the ELR, or whether it leads on with the
/// readable part of its damaged log.
pub(super) fn is_unclean_election(before: &Partition, after: &Partition) -> bool {
    let was_complete = before.isr.contains(&after.leader)
        || before.elr.contains(&after.leader)
        || is_leader_reassigned(before, after);
    let is_what_is_left = after.recovering && !before.recovering;
    after.has_leader() && after.leader_epoch > before.leader_epoch && (!was_complete || is_what_is_left)
}

/// Returns whether a reassignment has removed the leader. Its successor may have joined the ISR in the same entry.
pub(super) fn is_leader_reassigned(before: &Partition, after: &Partition) -> bool {
    before.has_leader() && !after.has_replica(before.leader) && !after.recovering
}

/// Returns whether a replica outside of ISR and ELR may lead: none is in them, or [`may_lose_records`] holds.
pub(super) fn permits_unclean_election(after: &Image, id: PartitionId, before: &Partition) -> bool {
    has_only_former_members(after, id, before) || may_lose_records(after, id, before) || is_resync(after, id)
}

/// Returns whether a resync of a mirror truncates the partition, which it does like an unclean election.
pub(super) fn is_resync(image: &Image, id: PartitionId) -> bool {
    image.mirrors.partition(id).is_some_and(|partition| partition.truncate_to.is_some())
}

/// Returns whether an unclean election may lose acknowledged records: the topic permits it, no replica has a log, or all
/// complete replicas of a `replicated` topic have lost records.
fn may_lose_records(after: &Image, id: PartitionId, before: &Partition) -> bool {
    // The entry that records the last loss may elect too.
    let is_lost = before.replicas.iter().all(|node| {
        before.has_lost_log(*node) || after.partition(id).is_some_and(|after| after.has_lost_log(*node))
    });
    topic_of(after, id).is_some_and(|topic| {
        let is_replicated = settings::durability(after, topic) == DurabilityLevel::Replicated;
        is_lost
            || settings::unclean_election(after, topic)
            || (is_replicated && has_only_former_members(after, id, before))
    })
}

/// After a loss of the metadata log, any replica may be a former member.
fn has_only_former_members(after: &Image, id: PartitionId, before: &Partition) -> bool {
    // The entry that records the last member's loss may elect too: a withdrawal, or a registration after a power cut.
    let is_leaving = |node: &NodeId| {
        after.partition(id).is_some_and(|after| after.has_lost_log(*node))
            || after.broker_epoch(*node).0.cast_unsigned() == after.index.0
    };
    before.isr.is_empty()
        && before.elr.iter().all(is_leaving)
        && (before.is_isr_unknown || before.replicas.len() == 1 || !before.last_known_elr.is_empty())
}

pub(super) fn partitions(image: &Image) -> impl Iterator<Item = (PartitionId, &Partition)> {
    image.topics.values().flat_map(|topic| {
        let numbered = topic.partitions.iter().zip(0..);
        numbered.map(|(partition, index)| (PartitionId { topic: topic.id, index }, partition))
    })
}

pub(super) fn topic_of(image: &Image, id: PartitionId) -> Option<&Arc<Topic>> {
    image.topics.get(&id.topic)
}
