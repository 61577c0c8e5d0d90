//! A consumer group as the log contains it.

use std::{collections::BTreeSet, sync::Arc};

use imbl::{OrdMap, OrdSet, ordmap::Entry};
use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use crate::group::{
    assignor::Assignor,
    preference::most_preferred,
    record::{
        ConsumerGroupCurrentMemberAssignment, ConsumerGroupMemberMetadata, ConsumerGroupMetadata,
        ConsumerGroupRegularExpression, ConsumerGroupTargetAssignmentMetadata, ConsumerRecord, MemberState,
    },
    request::{InstanceId, MemberId},
    topics_hash::hash_of_topics,
};

/// A consumer group: the newest record of each key, and what follows from them. After log compaction, the records may come
/// in any order. Clones share their parts, so that a decision can change a copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct ConsumerGroup {
    metadata: Option<ConsumerGroupMetadata>,
    target: Option<ConsumerGroupTargetAssignmentMetadata>,
    members: OrdMap<MemberId, Member>,
    regexes: OrdMap<Arc<str>, Arc<ConsumerGroupRegularExpression>>,
    /// The number of members that have each partition, those included that must revoke it. More than one is a bug.
    holders: OrdMap<PartitionId, u32>,
    /// The number of members that subscribe to each topic by name.
    subscribers: OrdMap<Arc<str>, u32>,
    /// During the replay of a compacted log, an instance may have several members.
    instances: OrdSet<(InstanceId, MemberId)>,
    size: usize,
}

/// The records of a member. A missing assignment is an empty one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct Member {
    /// `None` if the member was removed, or if its other records come first.
    metadata: Option<Arc<ConsumerGroupMemberMetadata>>,
    pub(super) target: Arc<BTreeSet<PartitionId>>,
    pub(super) current: Arc<ConsumerGroupCurrentMemberAssignment>,
}

impl ConsumerGroup {
    /// Applies a record of this group.
    pub(in crate::group) fn apply(&mut self, record: ConsumerRecord) {
        match record {
            ConsumerRecord::Metadata(value) => self.metadata = value,
            ConsumerRecord::TargetAssignmentMetadata(value) => self.target = value,
            ConsumerRecord::MemberMetadata(id, value) => {
                self.index_member(&id, value.as_ref());
                self.update(id, |member| member.metadata = value.map(Arc::new));
            }
            ConsumerRecord::TargetAssignmentMember(id, value) => {
                let partitions = value.map(|value| value.partitions).unwrap_or_default();
                self.update(id, |member| member.target = partitions.into());
            }
            ConsumerRecord::CurrentMemberAssignment(id, value) => {
                let current = Arc::new(value.unwrap_or_default());
                let before = self.members.get(&id).map(|member| member.current.clone()).unwrap_or_default();
                before.held().for_each(|partition| decrement(&mut self.holders, partition));
                current.held().for_each(|partition| *self.holders.entry(partition).or_default() += 1);
                self.update(id, |member| member.current = current);
            }
            ConsumerRecord::RegularExpression(regex, Some(value)) => {
                self.regexes.insert(regex, Arc::new(value));
            }
            ConsumerRecord::RegularExpression(regex, None) => {
                self.regexes.remove(&regex);
            }
        }
    }

    fn update(&mut self, id: MemberId, change: impl FnOnce(&mut Member)) {
        let mut member = self.members.get(&id).cloned().unwrap_or_default();
        change(&mut member);
        if member == Member::default() {
            self.members.remove(&id);
        } else {
            self.members.insert(id, member);
        }
    }

    /// Replaces a member's metadata in the indexes, without which each request would visit all members.
    fn index_member(&mut self, id: &MemberId, after: Option<&ConsumerGroupMemberMetadata>) {
        if let Some(before) = self.members.get(id).and_then(|member| member.metadata.as_ref()) {
            self.size -= 1;
            before.topics.iter().for_each(|topic| decrement(&mut self.subscribers, topic.clone()));
            if let Some(instance) = &before.instance {
                self.instances.remove(&(instance.clone(), id.clone()));
            }
        }
        if let Some(after) = after {
            self.size += 1;
            after.topics.iter().for_each(|topic| *self.subscribers.entry(topic.clone()).or_default() += 1);
            self.instances.extend(after.instance.clone().map(|instance| (instance, id.clone())));
        }
    }

    /// Returns whether all records of the group are deleted.
    pub(in crate::group) fn is_deleted(&self) -> bool {
        *self == Self::default()
    }

    pub(in crate::group) fn epoch(&self) -> i32 {
        self.metadata.map_or(0, |metadata| metadata.epoch)
    }

    pub(super) fn metadata_hash(&self) -> i64 {
        self.metadata.map_or(0, |metadata| metadata.metadata_hash)
    }

    /// The epoch and time of the target assignment.
    pub(in crate::group) fn target(&self) -> ConsumerGroupTargetAssignmentMetadata {
        self.target.unwrap_or_default()
    }

    /// The time at which the group became empty, in ms since the Unix epoch. `None` if it has members, or if the time is
    /// unknown.
    pub(in crate::group) fn empty_since_ms(&self) -> Option<i64> {
        self.target.map(|target| target.time_ms).filter(|time| *time > 0 && self.is_empty())
    }

    pub(in crate::group) fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// The number of members.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn member(&self, id: &MemberId) -> Option<(&ConsumerGroupMemberMetadata, &Member)> {
        let member = self.members.get(id)?;
        Some((member.metadata.as_deref()?, member))
    }

    /// The members in order of their ids.
    pub(super) fn members(&self) -> impl Iterator<Item = (&MemberId, &ConsumerGroupMemberMetadata, &Member)> {
        let members = self.members.iter();
        members.filter_map(|(id, member)| Some((id, member.metadata.as_deref()?, member)))
    }

    /// The member id of a static member.
    pub(super) fn instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        let (found, id) = self.instances.range((instance.clone(), MemberId::default())..).next()?;
        (found == instance).then_some(id)
    }

    /// The regular expressions with the topics that match them.
    pub(super) fn regexes(&self) -> impl Iterator<Item = (&Arc<str>, &ConsumerGroupRegularExpression)> {
        self.regexes.iter().map(|(regex, resolved)| (regex, &**resolved))
    }

    pub(super) fn topics_of(&self, regex: &str) -> Option<&BTreeSet<Arc<str>>> {
        self.regexes.get(regex).map(|resolved| &resolved.topics)
    }

    pub(super) fn is_resolved(&self, regex: &str) -> bool {
        self.regexes.contains_key(regex)
    }

    pub(super) fn uses_regex(&self, regex: &str) -> bool {
        self.members().any(|(_, metadata, _)| metadata.regex.as_deref() == Some(regex))
    }

    /// The names of the topics that a member subscribes to, by name or regular expression. A topic may occur twice.
    pub(super) fn subscription<'a>(
        &'a self,
        metadata: &'a ConsumerGroupMemberMetadata,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let resolved = metadata.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        metadata.topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }

    /// Returns whether a member subscribes to the topic.
    pub(in crate::group) fn subscribes_to(&self, topic: &str) -> bool {
        self.members().any(|(_, metadata, _)| self.subscription(metadata).any(|name| **name == *topic))
    }

    pub(in crate::group) fn is_classic_member(&self, id: &MemberId) -> bool {
        self.member(id).is_some_and(|(metadata, _)| metadata.classic.is_some())
    }

    /// Returns a check of offsets that a member with this epoch commits or fetches.
    pub(in crate::group) fn commit_validator(
        &self,
        id: &MemberId,
        epoch: i32,
    ) -> Result<impl Fn(TopicId, i32) -> ErrorCode, ErrorCode> {
        let (metadata, member) = self.member(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let stale = if metadata.classic.is_some() {
            ErrorCode::ILLEGAL_GENERATION
        } else {
            ErrorCode::STALE_MEMBER_EPOCH
        };
        Ok(move |topic, index| {
            let may_commit = member.current.may_commit(PartitionId { topic, index }, epoch);
            if may_commit { ErrorCode::NONE } else { stale }
        })
    }

    /// Returns whether another member has the partition, or has not revoked it yet.
    pub(super) fn is_held_by_other(&self, partition: PartitionId, member: &Member) -> bool {
        let own = u32::from(member.current.holds(partition));
        self.holders.get(&partition).is_some_and(|holders| *holders > own)
    }

    /// The assignor that most members prefer.
    pub(super) fn assignor(&self, default: Assignor) -> Assignor {
        let preferred =
            most_preferred(self.members().filter_map(|(_, metadata, _)| metadata.assignor.as_ref()));
        preferred.and_then(|name| Assignor::find(name)).unwrap_or(default)
    }

    /// A hash of the partitions of all subscribed topics; 0 if none of them exists.
    pub(super) fn hash_of_topics(&self, image: &Image) -> i64 {
        let used = self.regexes().filter(|(regex, _)| self.uses_regex(regex));
        let names: BTreeSet<&Arc<str>> =
            self.subscribers.keys().chain(used.flat_map(|(_, resolved)| &resolved.topics)).collect();
        hash_of_topics(names.into_iter().map(|name| &**name), image)
    }

    /// Returns whether the subscribed partitions may differ from those of the group epoch. Compiles no expression.
    pub(in crate::group) fn may_be_outdated(&self, image: &Image) -> bool {
        !self.regexes.is_empty() || self.hash_of_topics(image) != self.metadata_hash()
    }

    /// Kafka's name of the group's state.
    pub(in crate::group) fn state_name(&self) -> &'static str {
        let epoch = self.target().epoch;
        if self.is_empty() {
            "Empty"
        } else if self.epoch() > epoch {
            "Assigning"
        } else if self.members().all(|(_, _, member)| member.is_reconciled(epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The records that delete the group.
    pub(in crate::group) fn tombstones(&self) -> Vec<ConsumerRecord> {
        let mut records = Vec::new();
        for id in self.members.keys() {
            records.extend(member_tombstones(id));
        }
        records
            .extend(self.regexes.keys().map(|regex| ConsumerRecord::RegularExpression(regex.clone(), None)));
        records.push(ConsumerRecord::TargetAssignmentMetadata(None));
        records.push(ConsumerRecord::Metadata(None));
        records
    }
}

fn decrement<K: Ord + Clone>(counts: &mut OrdMap<K, u32>, key: K) {
    if let Entry::Occupied(mut entry) = counts.entry(key) {
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
        }
    }
}

/// The records that delete a member.
pub(super) fn member_tombstones(id: &MemberId) -> [ConsumerRecord; 3] {
    [
        ConsumerRecord::CurrentMemberAssignment(id.clone(), None),
        ConsumerRecord::TargetAssignmentMember(id.clone(), None),
        ConsumerRecord::MemberMetadata(id.clone(), None),
    ]
}

impl Member {
    /// Returns whether the member has its target assignment of this epoch.
    pub(super) fn is_reconciled(&self, epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == epoch
    }
}

impl ConsumerGroupCurrentMemberAssignment {
    /// The partitions that no other member may get.
    fn held(&self) -> impl Iterator<Item = PartitionId> {
        self.assigned.keys().chain(self.pending_revocation.keys()).copied()
    }

    fn holds(&self, partition: PartitionId) -> bool {
        self.assigned.contains_key(&partition) || self.pending_revocation.contains_key(&partition)
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::testing::TestMetadata;

    use super::*;

    fn member(id: &str, topic: Option<&str>) -> ConsumerRecord {
        let metadata = topic.map(|topic| ConsumerGroupMemberMetadata {
            instance: Some("instance".into()),
            topics: [topic.into()].into(),
            ..ConsumerGroupMemberMetadata::default()
        });
        ConsumerRecord::MemberMetadata(id.into(), metadata)
    }

    #[test]
    fn the_indexes_follow_the_members() {
        let mut group = ConsumerGroup::default();
        for (id, topic) in [("old", Some("a")), ("new", Some("a")), ("new", Some("b")), ("old", None)] {
            group.apply(member(id, topic));
        }
        assert_eq!((group.size(), group.subscribers.len()), (1, 1));
        assert_eq!(group.instance(&"instance".into()), Some(&"new".into()));
        assert_eq!(group.instance(&"another".into()), None);
        group.apply(member("new", None));
        assert!(group.is_deleted());
    }

    #[test]
    fn a_new_topic_updates_only_the_groups_that_subscribe_to_it() {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        metadata.create("new", &[&[1]], &[]);
        for topic in [None, Some("other"), Some("new")] {
            let mut group = ConsumerGroup::default();
            group.apply(member("a", topic));
            assert_eq!(group.may_be_outdated(&metadata.image), topic == Some("new"));
        }
    }
}
