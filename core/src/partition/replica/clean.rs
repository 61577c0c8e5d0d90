//! Log compaction of a replica. A pass holds the lock only to begin, and to replace each segment.

use std::sync::Arc;

use crate::{
    ids::Offset,
    log::{
        ReadError,
        cleaner::{
            CleanError, CleanedBytes, CleanedSegment, Cleaning, CleaningRequest, DirtyLog, MapLimits,
            Throttler,
        },
    },
    runtime::Rng,
};

use super::{Replica, Role};

impl Replica {
    /// Measures the dirty part of the log; `None` without `cleanup.policy=compact`. On a full disk it includes the active segment.
    ///
    /// # Errors
    /// As [`crate::log::Log::read`].
    pub fn dirty_part(&self) -> Result<Option<DirtyLog>, ReadError> {
        let mut state = self.state.lock();
        if state.is_stopped() {
            return Ok(None);
        }
        state.roll_for_log_cleaner();
        let limit = state.last_stable();
        state.log.dirty_part(limit, self.clock.wall_ms())
    }

    /// Runs a pass of the log cleaner; `None` if the log has no dirty segment.
    ///
    /// # Errors
    /// [`CleanError`]. An invalid batch takes the log out of service.
    pub async fn clean(
        self: &Arc<Self>,
        map: MapLimits,
        rng: &Rng,
        throttler: &Throttler,
    ) -> Result<Option<CleanedBytes>, CleanError> {
        let Some(mut cleaning) = self.begin_cleaning(map, rng)? else { return Ok(None) };
        let result = tokio::select! { biased;
            result = self.run_cleaning(&mut cleaning, throttler) => result,
            () = self.stopped() => Err(CleanError::Outdated),
        };
        if let Err(error) = &result {
            let mut guard = self.state.lock();
            // The directory may belong to a new topic with the same name.
            if guard.is_stopped() {
                return Err(CleanError::Outdated);
            }
            if let CleanError::Corrupt { base, position, reason } = error {
                guard.log.report_corrupt(&cleaning, *base, *position, *reason);
            }
            let repaired = guard.log.repair_after_cleaning(&cleaning);
            self.advance_and_notify(guard, self.clock.now());
            repaired?;
        }
        result.map(|()| Some(cleaning.bytes()))
    }

    /// Waits until the replica stops. A throttled pass would keep its files open, and the thread from other logs.
    async fn stopped(&self) {
        let mut progress = self.watch();
        while !self.is_stopped() && progress.changed().await.is_ok() {}
    }

    fn begin_cleaning(&self, map: MapLimits, rng: &Rng) -> Result<Option<Cleaning>, ReadError> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let lag_max = self.settings.load().leader.lag_max;
        let unfetched_tombstones = match &state.role {
            Role::Closed(_) | Role::Removed => return Ok(None),
            _ if !self.settings.load().is_durable || state.pending_resync().is_some() => return Ok(None),
            Role::Leader(leader) => leader.tombstone_followers().unfetched(self.clock.now(), lag_max),
            Role::Follower(_) | Role::None => Offset(i64::MAX),
        };
        let unfetched_tombstones = unfetched_tombstones.min(state.mirror.kept_tombstones_start());
        let limit = state.last_stable();
        let request = CleaningRequest { limit, unfetched_tombstones, map, rng };
        state.log.begin_cleaning(&request, &state.producers)
    }

    async fn run_cleaning(
        self: &Arc<Self>,
        cleaning: &mut Cleaning,
        throttler: &Throttler,
    ) -> Result<(), CleanError> {
        cleaning.build_offset_map(throttler).await?;
        // A committed record supersedes others only once its marker survives a power cut, which may follow much later.
        if cleaning.has_transactions() {
            throttler.unless_stopped(self.sync_to_high_watermark()).await?;
        }
        while let Some(cleaned) = cleaning.next_segment(throttler).await? {
            self.replace_segments(cleaned)?;
        }
        cleaning.sync()?;
        self.state.lock().log.finish_cleaning(cleaning);
        Ok(())
    }

    fn replace_segments(&self, cleaned: CleanedSegment) -> Result<(), CleanError> {
        let mut state = self.state.lock();
        // The directory may belong to a new topic with the same name.
        if state.is_stopped() || state.pending_resync().is_some() {
            return Err(CleanError::Outdated);
        }
        state.mark_compacted()?;
        let removed_end = cleaned.removed_tombstones_end();
        if !state.log.replace_segments(cleaned)? {
            return Err(CleanError::Outdated);
        }
        if let Role::Leader(leader) = &mut state.role {
            leader.tombstone_followers_mut().removed(removed_end);
        }
        Ok(())
    }
}
