//! The end of a replica that has no state besides the partition's metadata, from which it can be created again.

use std::sync::Arc;

use super::{Replica, Role, State};
use crate::{ids::Offset, metadata::image::Partition};

impl Replica {
    /// Returns whether the log is in service and has never written anything.
    #[must_use]
    pub fn is_unwritten(&self) -> bool {
        self.lock_unless_truncating().is_ok_and(|state| state.is_unwritten())
    }

    /// Ends the service of an unwritten replica, unless it differs from a new one with the state `applied`. Returns
    /// whether it has ended: no append succeeds after that.
    pub fn evict(self: &Arc<Self>, applied: &Partition) -> bool {
        let mut state = self.state.lock();
        let is_applied = match &state.role {
            // A new leader would not wait for a follower that the controller may have added to the ISR.
            Role::Leader(leader) => {
                !leader.in_sync().is_changing()
                    && leader.in_sync().partition_epoch() == applied.partition_epoch
            }
            Role::Follower(_) => true,
            Role::None | Role::Closed(_) | Role::Removed => false,
        };
        if !is_applied || !state.is_unwritten() {
            return false;
        }
        state.role = Role::Removed;
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        self.publish(&state);
        true
    }
}

impl State {
    fn is_unwritten(&self) -> bool {
        !self.log.has_dir() && self.log.end_offset() == Offset(0) && self.log.unusable().is_none()
    }
}
