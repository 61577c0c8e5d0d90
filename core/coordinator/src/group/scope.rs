//! The inputs and effects of a decision, for all types of groups.

use quorate_metadata::configs::Configs;

use super::{
    config::GroupConfig,
    request::{GroupId, MemberId, Response},
};
use crate::{Context, Output, RequestId, timers::Timers};

/// A timeout, which may have been replaced by a later one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timeout {
    /// The join or sync phase of a classic group.
    Rebalance(GroupId),
    /// The session of a member of a classic group.
    Session(GroupId, MemberId),
    /// The session or revocation of a member of any other group.
    MemberSession(GroupId, MemberId),
    /// The next target assignment of a group.
    Assignment(GroupId),
    /// The update of all groups after changes of topics.
    TopicsUpdate,
    /// The same for one group.
    GroupTopicsUpdate(GroupId),
    /// The next removal of expired offsets.
    OffsetsRetention,
    /// The next attempt of a fetch that waits for a transaction.
    HeldFetch(RequestId),
    /// The end of the time that a request to a share group waits for share coordinators.
    ShareRequest(GroupId, RequestId),
    /// The next attempt of a share group to change its states.
    ShareRetry(GroupId),
    /// The next attempt to lower the offsets of mirrored partitions.
    LowerOffsets,
}

/// The environment of a decision about one group.
pub(super) struct GroupScope<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) config: &'a GroupConfig,
    pub(super) timers: &'a mut Timers<Timeout>,
    pub(super) output: &'a mut Output<Response>,
}

impl<'a> GroupScope<'a> {
    /// The configs of a group; `None` if it has none.
    pub(super) fn configs(&self, id: &GroupId) -> Option<&'a Configs> {
        self.context.image.group_configs.get(id).map(|configs| &**configs)
    }
}
