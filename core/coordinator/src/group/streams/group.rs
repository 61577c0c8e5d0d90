//! A streams group as the log contains it.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use quorate_metadata::Image;

use crate::group::{
    ids::{InstanceId, MemberId},
    record::{
        ConsumerGroupTargetAssignmentMetadata as TargetMetadata,
        streams::{CurrentAssignment, MemberMetadata, MemberState, StreamsGroupMetadata, StreamsRecord},
    },
    topics_hash::hash_of_topics,
    topology::{
        Topology,
        tasks::{Role, Task, Tasks},
    },
};

/// The epoch of a new group and of its empty target assignment. A member can get this assignment, and its epoch must not be 0.
const FIRST_EPOCH: i32 = 1;

/// A streams group: the newest record of each key, and what follows from them. After log compaction, the records may come in
/// any order. Clones share their parts, so that a decision can change a copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct StreamsGroup {
    metadata: Option<Arc<StreamsGroupMetadata>>,
    target: Option<TargetMetadata>,
    topology: Option<Arc<Topology>>,
    members: OrdMap<MemberId, Member>,
    /// The members that have each task, those included that must revoke it.
    holders: OrdSet<(Task, MemberId)>,
    /// During the replay of a compacted log, an instance may have several members.
    instances: OrdSet<(InstanceId, MemberId)>,
    size: usize,
}

/// The records of a member. A missing assignment is an empty one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Member {
    /// `None` if the member was removed, or if its other records come first.
    metadata: Option<Arc<MemberMetadata>>,
    pub(super) target: Arc<Tasks>,
    pub(super) current: Arc<CurrentAssignment>,
}

impl StreamsGroup {
    /// Applies a record of this group.
    pub(in crate::group) fn apply(&mut self, record: StreamsRecord) {
        match record {
            StreamsRecord::Metadata(value) => self.metadata = value.map(Arc::new),
            StreamsRecord::TargetAssignmentMetadata(value) => self.target = value,
            StreamsRecord::Topology(value) => self.topology = value,
            StreamsRecord::MemberMetadata(id, value) => {
                let before = self.update(&id, |member| member.metadata.clone_from(&value)).metadata;
                self.size = self.size + usize::from(value.is_some()) - usize::from(before.is_some());
                if let Some(instance) = before.and_then(|before| before.instance.clone()) {
                    self.instances.remove(&(instance, id.clone()));
                }
                self.instances.extend(value.and_then(|value| Some((value.instance.clone()?, id))));
            }
            StreamsRecord::TargetAssignmentMember(id, value) => {
                self.update(&id, |member| member.target = value.unwrap_or_default());
            }
            StreamsRecord::CurrentMemberAssignment(id, value) => {
                let current = value.unwrap_or_default();
                let before = self.update(&id, |member| member.current = current.clone()).current;
                for task in before.held().filter(|task| !current.holds(task)) {
                    self.holders.remove(&(task.clone(), id.clone()));
                }
                let added = current.held().filter(|task| !before.holds(task));
                self.holders.extend(added.map(|task| (task.clone(), id.clone())));
            }
        }
    }

    /// Changes a member, and returns it as it was.
    fn update(&mut self, id: &MemberId, change: impl FnOnce(&mut Member)) -> Member {
        let before = self.members.get(id).cloned().unwrap_or_default();
        let mut member = before.clone();
        change(&mut member);
        if member == Member::default() {
            self.members.remove(id);
        } else {
            self.members.insert(id.clone(), member);
        }
        before
    }

    /// Returns whether all records of the group are deleted.
    pub(in crate::group) fn is_deleted(&self) -> bool {
        self.metadata.is_none() && self.target.is_none() && self.topology.is_none() && self.members.is_empty()
    }

    pub(super) fn metadata(&self) -> Option<&StreamsGroupMetadata> {
        self.metadata.as_deref()
    }

    pub(super) fn epoch(&self) -> i32 {
        self.metadata().map_or(FIRST_EPOCH, |metadata| metadata.epoch)
    }

    /// The epoch and time of the target assignment.
    pub(in crate::group) fn target(&self) -> TargetMetadata {
        self.target.unwrap_or(TargetMetadata { epoch: FIRST_EPOCH, time_ms: 0 })
    }

    pub(super) fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// The time at which the group became empty, in ms since the Unix epoch. `None` if it has members, or if the time is
    /// unknown.
    pub(in crate::group) fn empty_since_ms(&self) -> Option<i64> {
        Some(self.target().time_ms).filter(|time| *time > 0 && self.is_empty())
    }

    pub(in crate::group) fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// The number of members.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn member(&self, id: &MemberId) -> Option<(&Arc<MemberMetadata>, &Member)> {
        let member = self.members.get(id)?;
        Some((member.metadata.as_ref()?, member))
    }

    /// The members in order of their ids.
    pub(super) fn members(&self) -> impl Iterator<Item = (&MemberId, &MemberMetadata, &Member)> {
        self.members.iter().filter_map(|(id, member)| Some((id, member.metadata.as_deref()?, member)))
    }

    /// The member id of a static member.
    pub(super) fn instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        let (found, id) = self.instances.range((instance.clone(), MemberId::default())..).next()?;
        (found == instance).then_some(id)
    }

    /// Returns whether the group has members that read the topic.
    pub(in crate::group) fn subscribes_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.topology().is_some_and(|topology| topology.reader_of(topic).is_some())
    }

    /// Returns whether a member must wait for a task: an active task has one owner, and a process has a task once.
    pub(super) fn is_unreleased(&self, task: &Task, id: &MemberId) -> bool {
        let process = |id| self.member(id).map(|(metadata, _)| &metadata.process);
        Role::ALL.into_iter().any(|role| {
            let held = task.with_role(role);
            let holders = self.holders.range((held.clone(), MemberId::default())..);
            let mut others = holders.take_while(|(found, _)| *found == held).filter(|(_, other)| other != id);
            let is_exclusive = role == Role::Active && task.role == Role::Active;
            others.any(|(_, other)| is_exclusive || process(other) == process(id))
        })
    }

    /// Returns whether the topics of a group with members differ from those of the group epoch.
    pub(in crate::group) fn may_be_outdated(&self, image: &Image) -> bool {
        let hash = self.topology().filter(|_| !self.is_empty());
        let hash = hash.map(|topology| hash_of_topics(topology.required_topics(), image));
        hash.is_some() && hash != self.metadata().map(|metadata| metadata.metadata_hash)
    }

    /// Returns whether all topics existed and fitted together in the group epoch.
    pub(super) fn is_ready(&self) -> bool {
        let validated = self.metadata().and_then(|metadata| metadata.validated_topology_epoch);
        self.topology().is_some_and(|topology| validated == Some(topology.epoch))
    }

    /// Kafka's name of the group's state.
    pub(in crate::group) fn state_name(&self) -> &'static str {
        let epoch = self.target().epoch;
        if self.is_empty() {
            "Empty"
        } else if !self.is_ready() {
            "NotReady"
        } else if self.epoch() > epoch {
            "Assigning"
        } else if self.members().all(|(_, _, member)| member.is_reconciled(epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The records that delete the group.
    pub(in crate::group) fn tombstones(&self) -> Vec<StreamsRecord> {
        let group = [
            StreamsRecord::TargetAssignmentMetadata(None),
            StreamsRecord::Metadata(None),
            StreamsRecord::Topology(None),
        ];
        self.members.keys().flat_map(StreamsRecord::member_tombstones).chain(group).collect()
    }
}

impl Member {
    /// Returns whether the member has its target assignment of this epoch.
    pub(super) fn is_reconciled(&self, epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == epoch
    }
}
