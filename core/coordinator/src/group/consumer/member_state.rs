//! The state of a member that ends with its session.

use std::sync::Arc;

use crate::group::{member_sessions::MemberSessions, topic_filter::TopicFilter};

pub(in crate::group) type ConsumerSessions = MemberSessions<SessionState>;

#[derive(Debug, Default)]
pub(in crate::group) struct SessionState {
    /// The assignment has changed within the member's epoch, and the member has not reported it as owned.
    is_unacknowledged: bool,
    /// The member's regular expression, and the filter that was applied to it; `None` before its first heartbeat with one.
    pub(super) filtered: Option<(Arc<str>, TopicFilter)>,
}

impl SessionState {
    /// Returns whether the member has yet to acknowledge a change of its assignment.
    pub(super) fn track_acknowledgement(&mut self, is_changed: bool, is_owned: bool) -> bool {
        self.is_unacknowledged = (self.is_unacknowledged || is_changed) && !is_owned;
        self.is_unacknowledged
    }
}
