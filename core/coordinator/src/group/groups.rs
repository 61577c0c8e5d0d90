//! The groups of a shard. All types share one namespace.

use std::collections::BTreeMap;

use super::{
    classic::{CONSUMER, ClassicGroup},
    consumer::ConsumerGroup,
    record::{GroupMetadata, GroupRecord},
    request::{GroupId, ListedGroup},
    share::ShareGroup,
    streams::StreamsGroup,
};
use crate::Record;

/// The type of classic groups, and of groups that have offsets alone.
pub(super) const CLASSIC: &str = "classic";

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// Replicated: only [`Groups::apply`] changes it.
    pub(super) logged: BTreeMap<GroupId, LoggedGroup>,
    /// The classic groups with their joining members, sessions and waiting requests, which the log lacks. If an append fails,
    /// the group is restored from the logged one. Empty on a follower.
    pub(super) active_classic: BTreeMap<GroupId, ClassicGroup>,
}

/// A group as the log contains it.
#[derive(Debug, PartialEq)]
pub(super) enum LoggedGroup {
    Classic(Box<GroupMetadata>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
    Streams(Box<StreamsGroup>),
}

/// A group as its coordinator serves it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Group<'a> {
    Classic(&'a ClassicGroup),
    Consumer(&'a ConsumerGroup),
    Share(&'a ShareGroup),
    Streams(&'a StreamsGroup),
}

impl Groups {
    /// Applies a record of a group. Compaction may have removed the tombstones of a former group with the same id, or all its
    /// values. So a value replaces a group of another type, and a tombstone leaves it alone.
    pub(super) fn apply(&mut self, record: GroupRecord, is_tombstone: bool) {
        let (id, new): (_, fn() -> Option<LoggedGroup>) = match &record {
            GroupRecord::OffsetCommit(..) => return,
            GroupRecord::GroupMetadata(id, _) => (id, || None),
            GroupRecord::Consumer(id, _) => (id, || Some(LoggedGroup::Consumer(Box::default()))),
            GroupRecord::Share(id, _) => (id, || Some(LoggedGroup::Share(Box::default()))),
            GroupRecord::Streams(id, _) => (id, || Some(LoggedGroup::Streams(Box::default()))),
        };
        let id = id.clone();
        let before = self.logged.remove(&id);
        let after = if before.as_ref().is_some_and(|group| group.has_type_of(&record)) {
            LoggedGroup::apply(before, record)
        } else if is_tombstone {
            before
        } else {
            LoggedGroup::apply(new(), record)
        };
        self.logged.extend(after.map(|group| (id, group)));
    }

    /// Returns `None` for an unknown group, and for one that has offsets alone.
    pub(super) fn get(&self, id: &str) -> Option<Group<'_>> {
        match self.logged.get(id) {
            Some(LoggedGroup::Consumer(group)) => Some(Group::Consumer(group)),
            Some(LoggedGroup::Share(group)) => Some(Group::Share(group)),
            Some(LoggedGroup::Streams(group)) => Some(Group::Streams(group)),
            Some(LoggedGroup::Classic(_)) | None => self.active_classic.get(id).map(Group::Classic),
        }
    }

    /// Like [`Groups::get`], without a classic group that has neither members nor a record. Its clients have forgotten it.
    pub(super) fn visible(&self, id: &str) -> Option<Group<'_>> {
        self.get(id).filter(|group| !group.is_unused() || self.logged.contains_key(id))
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &GroupId> {
        self.logged.keys().chain(self.active_classic.keys().filter(|id| !self.logged.contains_key(*id)))
    }

    pub(super) fn logged_classic(&self, id: &str) -> Option<&GroupMetadata> {
        if let LoggedGroup::Classic(group) = self.logged.get(id)? { Some(group) } else { None }
    }

    pub(super) fn consumer(&self, id: &str) -> Option<&ConsumerGroup> {
        if let Group::Consumer(group) = self.get(id)? { Some(group) } else { None }
    }

    pub(super) fn share(&self, id: &str) -> Option<&ShareGroup> {
        if let Group::Share(group) = self.get(id)? { Some(group) } else { None }
    }

    pub(super) fn streams(&self, id: &str) -> Option<&StreamsGroup> {
        if let Group::Streams(group) = self.get(id)? { Some(group) } else { None }
    }

    /// The records that delete a group, but not its offsets.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<Record> {
        match self.logged.get(id) {
            None => Vec::new(),
            Some(LoggedGroup::Classic(_)) => vec![GroupRecord::GroupMetadata(id.clone(), None).encode()],
            Some(LoggedGroup::Consumer(group)) => {
                group.tombstones().iter().map(|one| one.encode(id)).collect()
            }
            Some(LoggedGroup::Share(group)) => group.tombstones().iter().map(|one| one.encode(id)).collect(),
            Some(LoggedGroup::Streams(group)) => {
                group.tombstones().iter().map(|one| one.encode(id)).collect()
            }
        }
    }
}

impl LoggedGroup {
    fn has_type_of(&self, record: &GroupRecord) -> bool {
        matches!(
            (self, record),
            (Self::Classic(_), GroupRecord::GroupMetadata(..))
                | (Self::Consumer(_), GroupRecord::Consumer(..))
                | (Self::Share(_), GroupRecord::Share(..))
                | (Self::Streams(_), GroupRecord::Streams(..))
        )
    }

    /// Returns the group after a record of its type; `None` if all its records are deleted.
    fn apply(group: Option<Self>, record: GroupRecord) -> Option<Self> {
        match (group, record) {
            (_, GroupRecord::GroupMetadata(_, metadata)) => metadata.map(Box::new).map(Self::Classic),
            (Some(Self::Consumer(mut group)), GroupRecord::Consumer(_, record)) => {
                group.apply(record);
                (!group.is_deleted()).then_some(Self::Consumer(group))
            }
            (Some(Self::Share(mut group)), GroupRecord::Share(_, record)) => {
                group.apply(record);
                (!group.is_deleted()).then_some(Self::Share(group))
            }
            (Some(Self::Streams(mut group)), GroupRecord::Streams(_, record)) => {
                group.apply(record);
                (!group.is_deleted()).then_some(Self::Streams(group))
            }
            (group, _) => group,
        }
    }
}

impl Group<'_> {
    /// Kafka's name of the type.
    pub(super) fn type_name(self) -> &'static str {
        match self {
            Self::Classic(_) => CLASSIC,
            Self::Consumer(_) => CONSUMER,
            Self::Share(_) => "share",
            Self::Streams(_) => "streams",
        }
    }

    pub(super) fn is_empty(self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
            Self::Share(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
        }
    }

    /// Returns whether the group has neither members nor assigned member ids.
    pub(super) fn is_unused(self) -> bool {
        if let Self::Classic(group) = self { group.is_unused() } else { self.is_empty() }
    }

    pub(super) fn listed(self, id: &GroupId) -> ListedGroup {
        let group_type = self.type_name();
        let (protocol_type, state) = match self {
            Self::Classic(group) => (group.protocol_type(), group.state_name()),
            Self::Consumer(group) => (group_type.into(), group.state_name()),
            Self::Share(group) => (group_type.into(), group.state_name()),
            Self::Streams(group) => (group_type.into(), group.state_name()),
        };
        ListedGroup { group: id.clone(), protocol_type, state, group_type }
    }

    /// Returns a test of whether a member may subscribe to a topic. Without readable subscriptions, it may to each.
    pub(super) fn subscriptions(self) -> impl Fn(&str) -> bool {
        let classic = match self {
            Self::Classic(group) if !group.is_empty() => group.subscribed_topics(),
            _ => None,
        };
        move |topic| match self {
            Self::Classic(group) => {
                !group.is_empty() && classic.as_ref().is_none_or(|topics| topics.contains(topic))
            }
            Self::Consumer(group) => group.subscribes_to(topic),
            Self::Share(group) => group.subscribes_to(topic),
            Self::Streams(group) => group.subscribes_to(topic),
        }
    }

    /// The time at which the group became empty, in ms since the Unix epoch. `None` if it has members, or if the time is
    /// unknown.
    pub(super) fn empty_since_ms(self) -> Option<i64> {
        match self {
            Self::Classic(group) if group.is_empty() && !group.protocol_type().is_empty() => {
                Some(group.state_time_ms()).filter(|time| *time >= 0)
            }
            Self::Classic(_) | Self::Share(_) => None,
            Self::Consumer(group) => group.empty_since_ms(),
            Self::Streams(group) => group.empty_since_ms(),
        }
    }
}
