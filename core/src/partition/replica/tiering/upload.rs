//! The next segment that the leader of a tiered partition uploads.

use std::ops::Range;

use bytes::Bytes;
use parking_lot::MutexGuard;
use quorate_protocol::{batch::Batches, outgoing::FileRegion};
use thiserror::Error;

use super::Tiering;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        CopyLag, DiskFailure, PrefetchTarget, ReadError, ReadPace, ReadRequest, SegmentUpload, UploadBacklog,
    },
    partition::{
        replica::{State, producers::snapshot_producers},
        tier_settings::TierSettings,
    },
    tiered::segment::AbortedEntry,
};

/// One step of [`Tiering::verify_upload`] reads this much.
const VERIFY_BYTES: u32 = 1 << 20;

/// The batches from the tiered end offset to the end of a closed segment. All of them are committed, and so are the markers of
/// their transactions.
#[derive(Clone, Debug)]
pub(crate) struct Upload {
    /// Never empty. Its first batch may begin below `base` if that is the log start offset, and above it after a gap.
    pub(crate) region: FileRegion,
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    /// The largest timestamp in the local segment, or the time of its last write.
    pub(crate) newest_ms: i64,
    /// The leader epochs from the log start offset to `end`.
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producer states at `end`.
    pub(crate) producer_snapshot: Bytes,
    /// The aborted transactions that overlap the batches, wherever their markers are.
    pub(crate) aborted: Vec<AbortedEntry>,
}

#[derive(Debug, Error)]
pub(crate) enum UploadError {
    /// The replica has another role or leader epoch, or has not attached the manifest.
    #[error("this node does not lead the partition")]
    NotLeader,
    #[error("the next segment cannot be read: {0}")]
    Storage(#[from] ReadError),
}

impl Tiering<'_> {
    /// Returns the next upload of the leader of `epoch`; `None` if none is due, or the manifest has yet to follow the log start
    /// offset. Blocks.
    pub(crate) fn next_upload(&self, epoch: LeaderEpoch) -> Result<Option<Upload>, UploadError> {
        let settings = self
            .replica
            .state
            .lock()
            .tiering
            .tiers
            .as_ref()
            .map(|tiers| tiers.settings)
            .ok_or(UploadError::NotLeader)?;
        if !settings.copy_lag.is_none() {
            self.replica.prefetch(PrefetchTarget::MaxTimestamps(i64::MAX), ReadPace::Full);
        }
        let mut guard = self.replica.state.lock();
        let upload = self.find_upload(&mut guard, epoch, &settings);
        if upload.is_err() && !guard.is_stopped() {
            self.replica.advance_and_notify(guard, self.replica.clock.now());
        }
        upload
    }

    fn find_upload(
        &self,
        state: &mut MutexGuard<'_, State>,
        epoch: LeaderEpoch,
        settings: &TierSettings,
    ) -> Result<Option<Upload>, UploadError> {
        let (base, now_ms) =
            (state.attached(epoch).ok_or(UploadError::NotLeader)?.end(), self.replica.clock.wall_ms());
        state.log.unusable().cloned().map_or(Ok(()), |reason| Err(ReadError::from(reason)))?;
        if settings.is_copy_disabled || base < state.log.log_start() {
            return Ok(None);
        }
        if state.is_roll_due(settings, now_ms) {
            state.roll_for_upload().map_err(ReadError::from)?;
        }
        if state.upload_backlog(settings, now_ms).due_since_ms.is_none() {
            return Ok(None);
        }
        let mut from = base;
        while let Some(source) =
            state.log.tiered().begin_upload(from).filter(|source| source.offsets.end <= state.last_stable())
        {
            let read = MutexGuard::unlocked(state, || source.read());
            state.attached(epoch).ok_or(UploadError::NotLeader)?;
            match read {
                _ if base < state.log.log_start() => break,
                Ok(Some(read)) => return Ok(Some(state.upload_of(base..source.offsets.end, read))),
                Ok(None) => from = source.offsets.end,
                Err(reason) => return Err(state.repair_upload(source.offsets, &reason).into()),
            }
        }
        Ok(None)
    }

    /// Reads and verifies the batches of an upload that has failed its checksums, so that damage is repaired like any other. Blocks.
    pub(crate) fn verify_upload(&self, offsets: Range<Offset>) {
        self.replica.state.lock().log.tiered_mut().forget_verified(&offsets);
        let mut from = offsets.start;
        while from < offsets.end {
            self.replica
                .prefetch(PrefetchTarget::Batches { from, max_bytes: VERIFY_BYTES }, ReadPace::Stepwise);
            let mut guard = self.replica.state.lock();
            if guard.is_stopped() {
                return;
            }
            let read = guard.log.read(ReadRequest {
                from,
                below: offsets.end,
                max_bytes: VERIFY_BYTES,
                at_least_one: true,
            });
            self.replica.advance_and_notify(guard, self.replica.clock.now());
            let bytes = read.ok().and_then(|read| read.region?.read().ok()).unwrap_or_default();
            match Batches::of(&bytes).map_while(Result::ok).last().map(|last| last.header().next_offset()) {
                Some(next) if next > from => from = next,
                _ => return,
            }
        }
    }
}

impl State {
    /// A disk that is short of space does not wait for `remote.copy.lag.ms` or `remote.copy.lag.bytes`.
    pub(super) fn upload_backlog(&self, settings: &TierSettings, now_ms: i64) -> UploadBacklog {
        let lag = if self.log.health().is_short_of_space() { CopyLag::NONE } else { settings.copy_lag };
        self.log.tiered().upload_backlog(self.first_pending(), self.last_stable(), lag, now_ms)
    }

    /// Returns whether the active segment has reached `quorate.tiered.segment.ms`. Its age counts from its first write, because
    /// old timestamps would roll every batch.
    pub(super) fn is_roll_due(&self, settings: &TierSettings, now_ms: i64) -> bool {
        let (bytes, since_ms) = self.log.tiered().active_extent();
        bytes > 0
            && self.first_pending() < self.log.end_offset()
            && now_ms.saturating_sub(since_ms) >= settings.segment_ms
    }

    pub(super) fn roll_for_upload(&mut self) -> Result<(), DiskFailure> {
        if self.log.tiered_mut().roll_unless_empty()? {
            let end = self.log.end_offset();
            snapshot_producers(&mut self.log, &self.producers, end);
        }
        Ok(())
    }

    /// The first offset that is neither uploaded nor deleted.
    pub(super) fn first_pending(&self) -> Offset {
        self.log.tiered().end().unwrap_or_default().max(self.log.local_start())
    }

    fn upload_of(&self, Range { start: base, end }: Range<Offset>, read: SegmentUpload) -> Upload {
        let epochs = self.log.epochs().entries().iter().filter(|entry| entry.start < end);
        let aborted = read.aborted.iter().map(|one| AbortedEntry::new(one.producer, one.first, one.marker));
        Upload {
            region: read.region,
            base,
            end,
            newest_ms: read.newest_ms,
            epochs: epochs.map(|entry| (entry.epoch, entry.start)).collect(),
            producer_snapshot: read.producers.into(),
            aborted: aborted.collect(),
        }
    }

    /// Repeats the lookups of a failed read in the log, which rebuilds its indexes or finds the damage. Returns the error to report.
    fn repair_upload(&mut self, offsets: Range<Offset>, reason: &str) -> ReadError {
        let first = ReadRequest { from: offsets.start, below: offsets.end, max_bytes: 0, at_least_one: true };
        let repeated = self.log.read(first).and_then(|_| self.log.aborted_transactions(offsets.clone()));
        let source = std::io::Error::other(reason.to_owned());
        let repeated = repeated.and_then(|_| self.log.tiered_mut().producers_before(offsets.end));
        repeated.err().unwrap_or_else(|| DiskFailure { path: self.log.dir().to_owned(), source }.into())
    }
}
