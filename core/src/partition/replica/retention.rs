//! Retention of a replica. Reads of old segments and the sync of the directory run without the lock.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::{Replica, State, Trigger};
use crate::log::{DeletedSegments, PrefetchTarget, ReadError, ReadPace};

/// The lock is released after the deletion of as many segments.
const SEGMENTS_PER_STEP: usize = 16;

impl Replica {
    /// Deletes segments by retention time and size, up to the high watermark.
    ///
    /// # Errors
    /// As [`Log::delete_old_segments`](crate::log::Log::delete_old_segments).
    pub fn expire(self: &Arc<Self>) -> Result<DeletedSegments, ReadError> {
        if self.tiering().is_enabled() {
            return self.tiering().expire(Trigger::Interval);
        }
        let (config, now_ms) = (self.settings.load().log, self.clock.wall_ms());
        if let Some(retention_ms) = config.retention_ms.filter(|_| config.deletes) {
            self.prefetch(PrefetchTarget::MaxTimestamps(now_ms.saturating_sub(retention_ms)), ReadPace::Full);
        }
        let mut guard = self.state.lock();
        let expired = delete_expired(&mut guard, now_ms, || self.settings.load().is_durable);
        // A follower's high watermark may lie before what its leader has removed.
        guard.high_watermark = guard.high_watermark.max(guard.log.local_start());
        self.advance_and_notify(guard, self.clock.now());
        expired
    }
}

fn delete_expired(
    state: &mut MutexGuard<'_, State>,
    now_ms: i64,
    has_durable_settings: impl Fn() -> bool,
) -> Result<DeletedSegments, ReadError> {
    let before = state.high_watermark;
    if !state.is_stopped()
        && !state.log.is_tiered()
        && let Some(sync) = state.log.prepare_deletion(now_ms, before)?
    {
        let result = MutexGuard::unlocked(state, || sync.run());
        if !state.is_stopped() {
            state.log.finish_dir_sync(&sync, result)?;
        }
    }
    if !state.is_stopped() && !has_durable_settings() {
        // DeleteRecords depends on no config, and frees space during a pause of the cleanup.
        let start = state.log.local_start().min(before).min(state.high_watermark);
        let deleted = state.log.delete_before(start)?;
        if deleted.segments > 0 {
            state.snapshot_producers_if_due();
        }
        return Ok(deleted);
    }
    let mut total = DeletedSegments::default();
    let mut has_progress = true;
    // The settings may change between the steps.
    while !state.is_stopped() && has_durable_settings() && !state.log.is_tiered() {
        let limit = before.min(state.high_watermark);
        let step = state.log.end_of_oldest(SEGMENTS_PER_STEP).filter(|end| has_progress && *end < limit);
        let deleted = state.log.delete_old_segments(now_ms, step.unwrap_or(limit))?;
        if deleted.segments > 0 {
            state.snapshot_producers_if_due();
        }
        total = DeletedSegments {
            segments: total.segments + deleted.segments,
            bytes: total.bytes + deleted.bytes,
            ..deleted
        };
        if step.is_none() {
            break;
        }
        has_progress = deleted.segments > 0;
        MutexGuard::bump(state);
    }
    Ok(total)
}
