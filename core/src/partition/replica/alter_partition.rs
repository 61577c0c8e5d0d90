//! The AlterPartition requests of a replica: changes of the ISR, and reports of a damaged log.

use std::sync::{Arc, atomic::Ordering};

use super::{Replica, Role};
use crate::partition::isr::{AlterPartition, AlterPartitionResult, FollowUp};

impl Replica {
    /// Returns the pending AlterPartition request once.
    pub fn take_alter_partition(&self) -> Option<AlterPartition> {
        self.in_alter_partition.store(false, Ordering::Release);
        let mut state = self.state.lock();
        let report = state.take_report(self.node, &self.settings.load());
        match &mut state.role {
            Role::Leader(leader) => report.or_else(|| leader.take_alter_partition()),
            _ => report,
        }
    }

    /// Enqueues the replica again for an AlterPartition request that must be repeated.
    pub fn retry_alter_partition(self: &Arc<Self>) {
        self.enqueue(&self.in_alter_partition, &self.queues.alter_partition);
    }

    /// Handles the result of an AlterPartition request. After [`FollowUp::Retry`], the caller waits and calls
    /// [`Replica::retry_alter_partition`].
    pub fn complete_alter_partition(
        self: &Arc<Self>,
        request: &AlterPartition,
        result: &AlterPartitionResult,
    ) -> FollowUp {
        let mut guard = self.state.lock();
        if request.log.is_some() {
            let follow_up = guard.complete_report(request, result);
            if follow_up != FollowUp::Retry {
                self.advance_and_notify(guard, self.clock.now());
            }
            return follow_up;
        }
        let high_watermark = guard.high_watermark;
        let Role::Leader(leader) = &mut guard.role else { return FollowUp::Done };
        let follow_up = leader.complete_alter_partition(request, result, high_watermark);
        // The caller enqueues the replica again after a backoff.
        if follow_up == FollowUp::Retry {
            return follow_up;
        }
        self.advance_and_notify(guard, self.clock.now());
        follow_up
    }
}
