//! A share group as the log contains it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::OrdMap;
use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_metadata::{Image, image::Topic};

use super::assignor;
use crate::group::{
    record::{
        ConsumerGroupTargetAssignmentMetadata, ShareGroupCurrentMemberAssignment, ShareGroupMemberMetadata,
        ShareGroupMetadata, ShareRecord, SharedTopic,
    },
    request::{DescribedShareGroup, DescribedShareMember, MemberId},
    topics_hash::hash_of_topics,
};

/// The epoch of a group without records, and of its empty assignment. A member epoch of 0 would mean a join.
const INITIAL_EPOCH: i32 = 1;

/// A share group: the newest record of each key. After log compaction, the records may come in any order. Clones share their
/// parts, so that a decision can change a copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct ShareGroup {
    metadata: Option<ShareGroupMetadata>,
    target: Option<ConsumerGroupTargetAssignmentMetadata>,
    members: OrdMap<MemberId, Arc<ShareGroupMemberMetadata>>,
    targets: OrdMap<MemberId, Arc<BTreeSet<PartitionId>>>,
    assignments: OrdMap<MemberId, Arc<ShareGroupCurrentMemberAssignment>>,
    topics: Arc<BTreeMap<TopicId, SharedTopic>>,
}

impl ShareGroup {
    pub(in crate::group) fn apply(&mut self, record: ShareRecord) {
        match record {
            ShareRecord::Metadata(value) => self.metadata = value,
            ShareRecord::TargetAssignmentMetadata(value) => self.target = value,
            ShareRecord::MemberMetadata(id, value) => set(&mut self.members, id, value),
            ShareRecord::TargetAssignmentMember(id, value) => {
                set(&mut self.targets, id, value.map(|value| value.partitions));
            }
            ShareRecord::CurrentMemberAssignment(id, value) => set(&mut self.assignments, id, value),
            ShareRecord::StatePartitionMetadata(value) => {
                self.topics = value.unwrap_or_default().topics.into()
            }
        }
    }

    /// Returns whether the group has no records.
    pub(in crate::group) fn is_deleted(&self) -> bool {
        *self == Self::default()
    }

    pub(in crate::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(in crate::group) fn epoch(&self) -> i32 {
        self.metadata.map_or(INITIAL_EPOCH, |metadata| metadata.epoch)
    }

    /// The epoch and time of the target assignment.
    pub(in crate::group) fn target(&self) -> ConsumerGroupTargetAssignmentMetadata {
        self.target.unwrap_or(ConsumerGroupTargetAssignmentMetadata { epoch: INITIAL_EPOCH, time_ms: 0 })
    }

    pub(super) fn members(&self) -> &OrdMap<MemberId, Arc<ShareGroupMemberMetadata>> {
        &self.members
    }

    pub(super) fn target_of(&self, id: &MemberId) -> Arc<BTreeSet<PartitionId>> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    pub(super) fn assignment_of(&self, id: &MemberId) -> Arc<ShareGroupCurrentMemberAssignment> {
        self.assignments.get(id).cloned().unwrap_or_default()
    }

    /// The topics for which the group has states.
    pub(in crate::group) fn topics(&self) -> &BTreeMap<TopicId, SharedTopic> {
        &self.topics
    }

    pub(in crate::group) fn initialized_partitions(&self) -> Vec<PartitionId> {
        self.topics.keys().flat_map(|topic| self.initialized(*topic)).collect()
    }

    pub(super) fn initialized(&self, topic: TopicId) -> impl Iterator<Item = PartitionId> {
        let indexes = self.topics.get(&topic).into_iter().flat_map(|shared| &shared.initialized);
        indexes.map(move |index| PartitionId { topic, index: *index })
    }

    /// The names of the topics that any member subscribes to.
    pub(super) fn subscription(&self) -> BTreeSet<&str> {
        // Most members have the same subscription.
        let mut distinct: Vec<_> = self.members.values().map(|member| &member.topics).collect();
        distinct.dedup();
        distinct.into_iter().flatten().map(|name| &**name).collect()
    }

    /// The subscription without the restored topics whose start offsets may still be imported.
    pub(super) fn assignable(&self, image: &Image) -> impl Iterator<Item = &str> {
        let is_restoring =
            |name: &str| image.names.get(name).is_some_and(|id| image.tiered.restores.contains_key(id));
        self.subscription().into_iter().filter(move |name| !is_restoring(name))
    }

    pub(in crate::group) fn subscribes_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.topics.contains(topic))
    }

    pub(super) fn hash_of_topics(&self, image: &Image) -> i64 {
        hash_of_topics(self.assignable(image), image)
    }

    /// Returns whether the subscribed partitions differ from those of the group epoch.
    pub(super) fn has_other_partitions(&self, image: &Image) -> bool {
        self.hash_of_topics(image) != self.metadata.map_or(0, |metadata| metadata.metadata_hash)
    }

    /// The subscribed topics with a partition that has no state, and gets none yet. The group epoch may already have that
    /// partition, as every epoch records the present topics.
    pub(super) fn incomplete_topics<'a>(&self, image: &'a Image) -> impl Iterator<Item = &'a Topic> {
        let known = |id: &TopicId| self.topics.get(id).map_or(0, SharedTopic::partition_count);
        let subscribed = self.assignable(image).filter_map(|name| image.topic(name));
        subscribed.filter(move |topic| known(&topic.id) < topic.partitions.len()).map(|topic| &**topic)
    }

    /// Returns whether a change of topics may concern the group. The states of a lost topic are changed once it is back.
    pub(in crate::group) fn may_be_outdated(&self, image: &Image) -> bool {
        self.has_other_partitions(image)
            || self.incomplete_topics(image).next().is_some()
            || self.topics.values().any(SharedTopic::is_changing)
    }

    /// Kafka's name of the group's state.
    pub(in crate::group) fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub(in crate::group) fn describe(&self) -> DescribedShareGroup {
        let members = self.members.iter().map(|(id, member)| {
            let current = self.assignment_of(id);
            DescribedShareMember {
                member: id.clone(),
                rack: member.rack.clone(),
                epoch: current.epoch,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: member.topics.iter().cloned().collect(),
                assigned: current.assigned.clone(),
            }
        });
        DescribedShareGroup {
            state: self.state_name(),
            epoch: self.epoch(),
            assignment_epoch: self.target().epoch,
            assignor: assignor::NAME,
            members: members.collect(),
        }
    }

    /// The records that delete the group.
    pub(in crate::group) fn tombstones(&self) -> Vec<ShareRecord> {
        let ids: BTreeSet<_> =
            self.members.keys().chain(self.targets.keys()).chain(self.assignments.keys()).collect();
        let own = [
            ShareRecord::TargetAssignmentMetadata(None),
            ShareRecord::StatePartitionMetadata(None),
            ShareRecord::Metadata(None),
        ];
        ids.into_iter().flat_map(member_tombstones).chain(own).collect()
    }
}

/// The records that delete a member.
pub(super) fn member_tombstones(id: &MemberId) -> [ShareRecord; 3] {
    [
        ShareRecord::CurrentMemberAssignment(id.clone(), None),
        ShareRecord::TargetAssignmentMember(id.clone(), None),
        ShareRecord::MemberMetadata(id.clone(), None),
    ]
}

fn set<T>(values: &mut OrdMap<MemberId, Arc<T>>, id: MemberId, value: Option<T>) {
    match value {
        Some(value) => values.insert(id, Arc::new(value)),
        None => values.remove(&id),
    };
}
