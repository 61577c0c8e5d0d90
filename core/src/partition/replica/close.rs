//! Closes a replica while its log moves to another log directory. It keeps its role, and a leader the start of its epoch, its
//! ISR and its high watermark.

use std::sync::Arc;

use super::{DamageRecovery, Replica, Role};
use crate::log::DiskFailure;

impl Replica {
    /// Stops the replica until [`Replica::resume`], so that its log stays as it is. Returns false if it is not in service,
    /// waits for the result of an AlterPartition request, which its successor would not receive, or needs its kept segments.
    pub fn close(self: &Arc<Self>) -> bool {
        let mut state = self.state.lock();
        let is_settled = match &state.role {
            Role::Leader(leader) => !leader.in_sync().is_changing(),
            Role::Follower(_) => true,
            Role::None | Role::Closed(_) | Role::Removed => false,
        };
        let is_in_repair =
            state.damage_recovery.may_lack_records || state.may_restore() || state.pending_resync().is_some();
        if !is_settled || state.log.unusable().is_some() || is_in_repair {
            return false;
        }
        state.role = Role::Closed(Box::new(std::mem::replace(&mut state.role, Role::None)));
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        self.publish(&state);
        true
    }

    /// Continues the service of `closed`, which is this replica or one with the same records.
    pub fn resume(self: &Arc<Self>, closed: &Arc<Self>) {
        let mut before = closed.state.lock();
        let Role::Closed(role) = &mut before.role else { return };
        let role = std::mem::replace(&mut **role, Role::None);
        before.role = Role::Removed;
        let (high_watermark, cleaned_end) = (before.high_watermark, before.cleaned_end);
        let (epochs, producers) = (before.log.epochs().clone(), before.producers.clone());
        let (mirror, log_mirror) = (before.mirror.clone(), before.log.mirror());
        let (tiering, is_backed_up) = (before.tiering.resumed(), before.is_backed_up);
        drop(before);
        let mut state = self.state.lock();
        (state.role, state.mirror, state.tiering, state.is_backed_up) = (role, mirror, tiering, is_backed_up);
        state.log.set_mirror(log_mirror);
        state.high_watermark = high_watermark.min(state.log.end_offset());
        // The leader has received fetches of this process, so damage does not count as older than them.
        state.damage_recovery = DamageRecovery::default();
        if state.log.unusable().is_none() {
            (state.producers, state.cleaned_end) = (producers, cleaned_end);
            state.log.restore_epochs(epochs);
        }
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        self.publish(&state);
    }

    /// Returns whether a failed sync concerns files that are not needed any more. A closed replica may resume, unless its
    /// directory is gone.
    #[must_use]
    pub fn can_ignore(&self, failure: &DiskFailure) -> bool {
        match self.state.lock().role {
            Role::Removed => true,
            Role::Closed(_) => failure.is_inaccessible(),
            Role::None | Role::Leader(_) | Role::Follower(_) => false,
        }
    }
}
