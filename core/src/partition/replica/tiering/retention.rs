//! Retention of a tiered replica.
//!
//! `retention.ms` and `retention.bytes` raise the log start offset on the leader. Without the manifest it decides by its local segments.
//! Followers and the manifest follow it. Each replica deletes segments from its disk by the local retention, or earlier if the
//! disk is short of space. It does so only below the log start offset, or below a tiered end offset that its checkpoint has.

use parking_lot::MutexGuard;

use super::{Tiering, store_tiers};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{DeletedSegments, PrefetchTarget, ReadError, ReadPace, Retention},
    partition::{
        replica::{Role, State},
        settings::Settings,
        tier_settings::TierSettings,
    },
    tiered::manifest::RemoteLog,
};

const LOGGER: &str = "quorate_core::partition::replica::tiered_retention";

/// A retention by age in ms, and by size in bytes.
type Limits = (Option<i64>, Option<u64>);

/// The cause of a retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// `log.retention.check.interval.ms`. It also applies the total retention, and rolls an active segment that has expired locally,
    /// as Kafka does.
    Interval,
    /// The tiered end offset or the log start offset has risen. A roll would cause the next upload, and so on.
    Progress,
}

impl Tiering<'_> {
    /// Applies the retention. Blocks.
    pub(crate) fn expire(&self, trigger: Trigger) -> Result<DeletedSegments, ReadError> {
        let (now_ms, mut guard) = (self.replica.clock.wall_ms(), self.replica.state.lock());
        let (first_pending, settings) = (guard.first_pending(), self.replica.settings.load_full());
        let Some(tiers) = &mut guard.tiering.tiers else { return Ok(DeletedSegments::default()) };
        tiers.is_retention_queued &= trigger == Trigger::Interval;
        let (tier_settings, is_total) =
            (tiers.settings, tiers.remote.is_some() && trigger == Trigger::Interval);
        MutexGuard::unlocked(&mut guard, || {
            if let Some(retention_ms) = tier_settings.local_retention_ms.or(settings.log.retention_ms) {
                self.replica.prefetch(
                    PrefetchTarget::MaxTimestamps(now_ms.saturating_sub(retention_ms)),
                    ReadPace::Full,
                );
            }
            if is_total && settings.log.retention_bytes.is_some() {
                self.replica
                    .prefetch(PrefetchTarget::Batches { from: first_pending, max_bytes: 0 }, ReadPace::Full);
            }
        });
        if !guard.is_served() {
            return Ok(DeletedSegments::default());
        }
        let expired_end = guard.expired_end(&self.replica.settings.load(), trigger, now_ms);
        self.replica.check_offset_order(&mut guard);
        if !guard.is_served() {
            return self.finish_deletion(guard, Ok(DeletedSegments::default()));
        }
        let deleted = expired_end.and_then(|end| self.delete_local(&mut guard, end));
        self.finish_deletion(guard, deleted)
    }

    /// Returns the time of the newest record in the oldest local segment, if that is uploaded. Blocks.
    pub(crate) fn oldest_uploaded_ms(&self) -> Option<i64> {
        self.local_start()?;
        self.replica.prefetch(PrefetchTarget::MaxTimestamps(i64::MIN), ReadPace::Full);
        let mut state = self.replica.state.lock();
        let limit = state.log.tiered().end().filter(|_| state.is_served())?;
        state.log.tiered().whole_segments_end(limit.min(state.high_watermark))?;
        state.log.tiered_mut().oldest_segment().ok().map(|(newest_ms, _)| newest_ms)
    }

    /// Deletes the oldest local segment if it is uploaded, whatever the local retention is. Blocks.
    pub(crate) fn delete_oldest_uploaded(&self) -> Result<DeletedSegments, ReadError> {
        let mut guard = self.replica.state.lock();
        if !guard.is_served() || guard.tiering.tiers.is_none() {
            return Ok(DeletedSegments::default());
        }
        let deleted =
            guard.log.tiered_mut().oldest_segment().and_then(|(_, end)| self.delete_local(&mut guard, end));
        self.finish_deletion(guard, deleted)
    }

    /// Seals an active segment of at least `bytes`, so that it can be uploaded and deleted.
    pub(crate) fn roll_to_free_space(&self, bytes: u32) {
        let mut state = self.replica.state.lock();
        let uploads = state.tiering.tiers.as_ref().is_some_and(|tiers| !tiers.settings.is_copy_disabled);
        if uploads
            && state.is_served()
            && state.log.tiered().active_extent().0 >= bytes
            && let Err(failure) = state.roll_for_upload()
        {
            tracing::warn!(target: LOGGER, "the active segment cannot be rolled for its upload: {failure}");
        }
    }

    /// Requests [`Tiering::expire`] if more records can be deleted than at the last request.
    pub(in crate::partition::replica) fn request_retention(&self, state: &mut State) {
        let Some(tiers) = &mut state.tiering.tiers else { return };
        let tiered_end = state.log.tiered().end().unwrap_or_default();
        let offsets =
            Some((state.log.log_start(), tiered_end.min(state.high_watermark).min(state.log.synced_end())));
        if std::mem::replace(&mut tiers.requested_retention, offsets) != offsets
            && state.log.has_dir()
            && let Some(directory) = &state.syncs.directory
            && !std::mem::replace(&mut tiers.is_retention_queued, true)
        {
            directory.retention_queue.push(self.replica.clone());
        }
    }

    /// Deletes the segments below `wanted` that are deleted or uploaded. Releases the lock for the syncs that precede that.
    fn delete_local(
        &self,
        state: &mut MutexGuard<'_, State>,
        wanted: Offset,
    ) -> Result<DeletedSegments, ReadError> {
        // On a full disk, the previous checkpoint may still permit a deletion.
        let stored = store_tiers(state);
        let uploaded = wanted.min(state.log.tiered().end().unwrap_or_default());
        if let Some(end) = state.log.tiered().whole_segments_end(uploaded) {
            state.syncs.awaited_end = state.syncs.awaited_end.max(end);
        }
        let mut total = DeletedSegments::default();
        while let Some(end) = self.deletable_end(state, wanted) {
            let deleted = self.delete_first_segment(state, end)?;
            if deleted.segments == 0 {
                break;
            }
            (total.segments, total.bytes) = (total.segments + deleted.segments, total.bytes + deleted.bytes);
            self.replica.publish(state);
        }
        Ok(stored.map(|()| total)?)
    }

    /// Deletes the oldest segment, which ends at or below `limit`. The previous deletion is synced first: a power cut that undid
    /// only that one would leave a gap, which counts as damage.
    fn delete_first_segment(
        &self,
        state: &mut MutexGuard<'_, State>,
        limit: Offset,
    ) -> Result<DeletedSegments, ReadError> {
        if state.log.segment_count() == 1 {
            state.roll_for_upload()?;
        }
        let (end, truncations) = (state.log.end_of_oldest(1).unwrap_or(limit), state.log.truncations());
        if state.log.log_start() < end {
            restore_snapshot(state)?;
        }
        let (snapshot, names) = (state.log.tiered().begin_snapshot_sync(end), state.log.begin_dir_sync());
        let synced = MutexGuard::unlocked(state, || snapshot.run());
        if state.is_stopped() {
            return Ok(DeletedSegments::default());
        }
        match names {
            Some(names) => state.log.finish_dir_sync(&names, synced)?,
            None => state.log.tiered_mut().finish_snapshot_sync(synced)?,
        }
        match self.deletable_end(state, end) == Some(end) && state.log.truncations() == truncations {
            true => state.log.delete_before(end),
            false => Ok(DeletedSegments::default()),
        }
    }

    /// Returns the end of the whole segments below `wanted` that may be deleted now. The records before an unsynced log end stay,
    /// because a power cut would leave an empty log without their producers.
    fn deletable_end(&self, state: &State, wanted: Offset) -> Option<Offset> {
        let log = &state.log;
        let uploaded = match self.replica.settings.load().is_durable {
            true => log.tiered().stored_end().min(log.synced_end()).min(wanted),
            false => Offset(0),
        };
        let end = uploaded.min(state.high_watermark).max(log.local_start().min(wanted));
        log.tiered().whole_segments_end(end).filter(|_| state.is_served())
    }

    fn finish_deletion(
        &self,
        mut guard: MutexGuard<'_, State>,
        deleted: Result<DeletedSegments, ReadError>,
    ) -> Result<DeletedSegments, ReadError> {
        if guard.is_stopped() {
            return Ok(DeletedSegments::default());
        }
        if deleted.as_ref().is_ok_and(|deleted| deleted.segments > 0) {
            guard.snapshot_producers_if_due();
            self.replica.enqueue(&self.replica.in_checkpoint, &self.replica.queues.checkpoint);
            // The leader redirects no consumer to offsets below the local start.
            if matches!(guard.role, Role::Follower(_)) {
                self.replica.enqueue(&self.replica.in_fetch_updates, &self.replica.queues.fetch_updates);
            }
        }
        self.replica.advance_and_notify(guard, self.replica.clock.now());
        deleted
    }
}

/// Rebuilds the producer snapshot at the end of the oldest segment if a power cut has torn it. Releases the lock meanwhile.
fn restore_snapshot(state: &mut MutexGuard<'_, State>) -> Result<(), ReadError> {
    let Some(source) = state.log.tiered().begin_upload(state.log.local_start()) else { return Ok(()) };
    let (end, truncations) = (source.offsets.end, state.log.truncations());
    let missing = MutexGuard::unlocked(state, || source.missing_snapshot());
    if !state.is_served() || state.log.truncations() != truncations {
        return Ok(());
    }
    // The log repeats a failed read, and handles its cause.
    let missing = missing.or_else(|_| state.log.tiered_mut().producers_before(end).map(Some))?;
    missing.map_or(Ok(()), |producers| Ok(state.log.tiered_mut().restore_snapshot(&producers, end)?))
}

impl State {
    /// Applies the total retention, and returns the offset below which the local segments have expired.
    fn expired_end(
        &mut self,
        settings: &Settings,
        trigger: Trigger,
        now_ms: i64,
    ) -> Result<Offset, ReadError> {
        let Some(tiers) =
            self.tiering.tiers.as_ref().map(|tiers| tiers.settings).filter(|_| settings.is_durable)
        else {
            return Ok(self.log.local_start());
        };
        if trigger == Trigger::Interval {
            self.apply_total_retention(settings, now_ms)?;
        }
        let TierSettings { local_retention_ms: age_ms_max, local_retention_bytes, .. } = tiers;
        let local_start = self.log.local_start();
        // The total retention may have raised the start, and its segments are not deleted yet.
        let excess_bytes = match local_retention_bytes {
            Some(max) => self.log.tiered_mut().bytes_from(local_start)?.saturating_sub(max),
            None => 0,
        };
        let retention = Retention { now_ms, age_ms_max, excess_bytes, is_local: true };
        let end = self.log.tiered_mut().expired_end(local_start, self.high_watermark, retention)?;
        if let Some(tiers) = self.tiering.tiers.as_mut().filter(|_| end > self.log.local_start()) {
            tiers.expired_end = end;
        }
        let has_expired = end == self.log.end_offset() && self.first_pending() < end;
        let is_roll_due = (has_expired && trigger == Trigger::Interval) || self.is_roll_due(&tiers, now_ms);
        if is_roll_due
            && !tiers.is_copy_disabled
            && let Err(failure) = self.roll_for_upload()
        {
            tracing::warn!(target: LOGGER, "the active segment cannot be rolled for its upload: {failure}");
        }
        Ok(end)
    }

    /// Raises the log start offset of a leader.
    fn apply_total_retention(&mut self, settings: &Settings, now_ms: i64) -> Result<(), ReadError> {
        if !settings.log.deletes || !self.mirror.has_own_history() || self.leading(LeaderEpoch::NONE).is_err()
        {
            return Ok(());
        }
        let limits = (settings.log.retention_ms, settings.log.retention_bytes);
        let start = match self.attached(self.leader_epoch()).cloned() {
            Some(remote) => self.retention_start(&remote, limits, now_ms)?,
            None => self.retention_start_without_manifest(limits, now_ms)?,
        };
        self.log.raise_log_start(start.min(self.high_watermark));
        Ok(())
    }

    /// Returns the first offset within the limits. Records that both tiers have count in the bucket only.
    pub(super) fn retention_start(
        &mut self,
        remote: &RemoteLog,
        (age_ms_max, bytes_max): Limits,
        now_ms: i64,
    ) -> Result<Offset, ReadError> {
        let pending = remote.end().max(self.log.log_start());
        let excess_bytes = match bytes_max {
            Some(max) => {
                (remote.size_bytes() + self.log.tiered_mut().bytes_from(pending)?).saturating_sub(max)
            }
            None => 0,
        };
        let start = remote.retention_start(now_ms, age_ms_max, excess_bytes).max(self.log.log_start());
        if start < remote.end() {
            return Ok(start);
        }
        let excess_bytes = excess_bytes.saturating_sub(remote.size_bytes());
        self.log.tiered_mut().expired_end(
            pending,
            self.high_watermark,
            Retention { now_ms, age_ms_max, excess_bytes, is_local: false },
        )
    }

    /// The records in the bucket expire with the first local segment. Their timestamps are unknown, and may be later than those of
    /// that segment, so the time of its last write must have expired too.
    fn retention_start_without_manifest(
        &mut self,
        (age_ms_max, bytes_max): Limits,
        now_ms: i64,
    ) -> Result<Offset, ReadError> {
        let age_ms_max =
            age_ms_max.filter(|max| now_ms.saturating_sub(self.log.tiered().last_write_ms(0)) > *max);
        let excess_bytes = bytes_max.map_or(0, |max| self.log.size_bytes().saturating_sub(max));
        let (local_start, retention) =
            (self.log.local_start(), Retention { now_ms, age_ms_max, excess_bytes, is_local: false });
        let end = self.log.tiered_mut().expired_end(local_start, self.high_watermark, retention)?;
        Ok(if end > local_start { end } else { self.log.log_start() })
    }
}
