//! The sessions of the members. They are not replicated: after an election, all of them begin again.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::runtime::Moment;

use crate::group::{request::MemberId, topic_filter::TopicFilter};

/// The sessions of a group.
#[derive(Debug, Default)]
pub(in crate::group) struct MemberSessions {
    pub(super) members: BTreeMap<MemberId, MemberSession>,
    /// The time of the next target assignment, if it had to be delayed.
    pub(super) assignment: Option<Moment>,
}

#[derive(Debug, Default)]
pub(super) struct MemberSession {
    /// The end of the session, unless the member sends a request.
    pub(super) end: Moment,
    /// The end of the member's step in a rebalance: it has to revoke partitions, or to send JoinGroup or SyncGroup.
    pub(super) step_end: Option<Moment>,
    /// The earliest scheduled check.
    pub(super) check: Option<Moment>,
    /// The assignment has changed within the member's epoch, and the member has not reported it as owned.
    pub(super) is_unacknowledged: bool,
    /// The member's regular expression, and the filter that was applied to it; `None` before its first heartbeat with one.
    pub(super) filtered: Option<(Arc<str>, TopicFilter)>,
}

impl MemberSession {
    /// The time at which the member is removed.
    pub(super) fn deadline(&self) -> Moment {
        self.step_end.map_or(self.end, |end| end.min(self.end))
    }
}

impl MemberSessions {
    pub(in crate::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn has_step(&self, id: &MemberId) -> bool {
        self.members.get(id).is_some_and(|session| session.step_end.is_some())
    }

    /// Returns whether the member has yet to acknowledge a change of its assignment.
    pub(super) fn track_acknowledgement(&mut self, id: &MemberId, is_changed: bool, is_owned: bool) -> bool {
        let Some(session) = self.members.get_mut(id) else { return false };
        session.is_unacknowledged = (session.is_unacknowledged || is_changed) && !is_owned;
        session.is_unacknowledged
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.members.remove(id);
    }
}
