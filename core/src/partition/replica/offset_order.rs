//! Checks the [order of a replica's offsets](crate::partition) in every build. The check ends each append, fetch and tick, and also
//! runs before a follower learns the high watermark, and before tiered retention deletes.
//!
//! Only a bug violates it, so no repair can rely on the state in memory. The replica leaves the ISR, and its files, checkpoints and
//! objects in the bucket stay as they are until the next start recovers the log from them.

use std::sync::Arc;

use super::{Progress, Replica, State};

impl Replica {
    /// Takes the replica out of service if its offsets are out of order. A failed change of a log that is out of service already may
    /// have left them so.
    pub(super) fn check_offset_order(self: &Arc<Self>, state: &mut State) {
        let (start, stable, end) = (state.log.log_start(), state.last_stable(), state.log.end_offset());
        let (high_watermark, synced_end) = (state.high_watermark, state.log.synced_end());
        if ([start, stable, high_watermark, end].is_sorted() && synced_end <= end)
            || state.log.unusable().is_some()
        {
            return;
        }
        let reason = format!(
            "its offsets are out of order (log start {start}, last stable {stable}, high watermark {high_watermark}, \
             synced end {synced_end}, log end {end})"
        );
        state.log.take_out_of_service(&reason, "this is a bug in Quorate: report it");

        // Followers and elections learn the high watermark, so it returns to the last valid one.
        state.high_watermark = self.progress().high_watermark;
        // A test of what follows the assertion sets this in advance.
        let is_expected = std::mem::replace(&mut state.has_unordered_offsets, true);
        self.tiering().refresh(state);
        debug_assert!(is_expected, "{}-{}: {reason}", self.topic, self.partition.index);
    }

    /// Returns the progress for the watchers. After a violation they keep the last valid offsets, so no batch is acknowledged by a
    /// wrong one.
    pub(super) fn valid_progress(&self, state: &State) -> Progress {
        let now @ Progress { leads, leader_epoch, is_out_of_service, truncations, .. } = state.progress();
        match state.has_unordered_offsets {
            true => Progress { leads, leader_epoch, is_out_of_service, truncations, ..self.progress() },
            false => now,
        }
    }
}
