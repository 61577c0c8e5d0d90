//! Groups of the consumer protocol (KIP-848): the coordinator assigns the partitions, and each member moves to its assignment
//! on its own, with heartbeats.
//!
//! ```text
//!  group epoch ───────────► assignment epoch ──────────► member epochs
//!  something has changed    the target was computed      the member has revoked what it must give up
//! ```
//! The log has the whole state of a group ([`ConsumerGroup`]). Only the ends of the sessions begin again after an election.

mod classic_members;
mod group;
mod heartbeat;
mod member_state;
mod members;
mod reconciliation;
mod regexes;
mod sessions;
mod target;

pub(super) use group::ConsumerGroup;
pub(super) use member_state::ConsumerSessions;
use quorate_metadata::configs::Configs;

use super::{
    record::{ConsumerGroupMetadata, ConsumerRecord, GroupRecord},
    request::GroupId,
    scope::GroupScope,
};

/// The member epoch of a request that leaves the group.
pub const LEAVE_EPOCH: i32 = -1;

/// The member epoch of a static member that leaves for a short time, and the member's epoch until it returns.
pub const LEAVE_TEMPORARILY_EPOCH: i32 = -2;

/// A decision about a consumer group, with the group as the records of the decision leave it.
pub(super) struct GroupUpdate<'a, 's> {
    pub(super) id: &'a GroupId,
    pub(super) group: ConsumerGroup,
    pub(super) sessions: &'a mut ConsumerSessions,
    pub(super) scope: &'a mut GroupScope<'s>,
}

impl GroupUpdate<'_, '_> {
    /// The configs of the group; `None` if it has none.
    fn configs(&self) -> Option<&Configs> {
        self.scope.configs(self.id)
    }

    /// Adds a record and applies it.
    pub(super) fn write(&mut self, record: ConsumerRecord) {
        self.scope.output.records.push(GroupRecord::Consumer(self.id.clone(), record.clone()).encode());
        self.group.apply(record);
    }

    /// Begins a new group epoch, for which a target assignment is computed.
    fn begin_epoch(&mut self) {
        let epoch = self.group.epoch().saturating_add(1);
        let metadata_hash = self.group.hash_of_topics(self.scope.context.image);
        self.write(ConsumerRecord::Metadata(Some(ConsumerGroupMetadata { epoch, metadata_hash })));
    }
}
