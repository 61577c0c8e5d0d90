//! Copies of segments, for reads without the replica's lock.
//!
//! Appends do not change the bytes that a copy describes. A truncation, the log cleaner or a deletion may, so the log accepts
//! the result of a snapshot only if none of them has affected it. These snapshots are unrelated to those of producer states
//! and of the metadata.

use std::{ops::Range, sync::Arc};

use quorate_protocol::outgoing::FileRegion;
use smallvec::SmallVec;

use super::{Fetched, LogReader, RangeChange, ReadKind};
use crate::{
    ids::Offset,
    log::{
        LeaderEpochCache, Log, LogConfig, ReadRequest, file_names::FileKind, files::Files, segment::Segment,
        segments::Segments, transactions::AbortedTransactions,
    },
    runtime::Moment,
};

/// A segment of at most this size may have only batches that the log cleaner has emptied.
const SMALL_SEGMENT_BYTES: u32 = 64 << 10;

/// Limits the copies of such segments for one read.
const SMALL_SEGMENTS_MAX: usize = 256;

/// Consecutive segments of a log at one moment, with read-only files.
pub(crate) struct LogSnapshot {
    segments: Segments,
    next_base: Option<Offset>,
    pub(super) start: Offset,
    end: Offset,
    pub(super) files: Files,
    config: LogConfig,
    epochs: LeaderEpochCache,
    /// `None` if the read lists no aborted transaction.
    pub(super) aborted: Option<AbortedTransactions>,
    taken: Moment,
    version: SegmentsVersion,
    changes: SmallVec<[RangeChange; 2]>,
}

/// The numbers of truncations and of replacements by the log cleaner.
type SegmentsVersion = (u64, u64);

/// The reason why the log has rejected the read of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotError {
    /// The segments were changed or deleted, or the log is out of service. The read may be repeated on a new snapshot.
    Outdated,
    /// The read has failed. It must be repeated on the log, which handles the cause.
    Failed,
}

impl Log {
    /// Returns a snapshot for a read from an offset in the log. `None` if the read needs no lookup and no verification, or the
    /// log is out of service.
    pub(crate) fn begin_read(&self, request: ReadRequest, kind: ReadKind) -> Option<LogSnapshot> {
        let is_empty = request.from >= request.below.min(self.end) || !request.fits_batch();
        if is_empty || !self.is_usable() {
            return None;
        }
        let lists_aborted = self.lists_aborted(request, kind);
        (lists_aborted || !self.is_at_tail(request, kind))
            .then(|| self.snapshot_of(self.segments_to_read(request.from), lists_aborted))
    }

    /// Validates the result of [`LogSnapshot::read`], and takes over the verified ranges.
    pub(crate) fn finish_read(
        &mut self,
        snapshot: &LogSnapshot,
        read: Option<Fetched>,
    ) -> Result<Fetched, SnapshotError> {
        let first_base = |segments: &Segments| segments.first().map(Segment::base);
        if !self.is_current(snapshot) || first_base(&snapshot.segments) < first_base(&self.segments) {
            return Err(SnapshotError::Outdated);
        }
        let mut read = read.ok_or(SnapshotError::Failed)?;
        self.take_over(snapshot, read.data.region.as_mut());
        Ok(read)
    }

    /// Returns whether the batches of a read are verified, and their positions are in memory.
    fn is_at_tail(&self, request: ReadRequest, kind: ReadKind) -> bool {
        let (Some(position), Some(active)) = (self.recent.position(request.from), self.segments.last())
        else {
            return false;
        };
        let has_next_epoch =
            self.epochs.next_start_after(request.from).is_some_and(|next| next < request.below);
        (request.below >= self.end || self.recent.position(request.below).is_some())
            && (kind == ReadKind::Batches || !has_next_epoch)
            && active.verified.first_unverified(position) >= active.size()
    }

    /// The segments that a read from an offset may reach. One may end with emptied batches, and small ones may have no others.
    pub(super) fn segments_to_read(&self, from: Offset) -> Range<usize> {
        let first = self.segments.index_of(from);
        let later = self.segments.iter().skip(first + 1).take(SMALL_SEGMENTS_MAX);
        let small = later.take_while(|segment| segment.size() <= SMALL_SEGMENT_BYTES).count();
        first..(first + small + 2).min(self.segments.len())
    }

    pub(super) fn snapshot_of(&self, range: Range<usize>, lists_aborted: bool) -> LogSnapshot {
        LogSnapshot {
            next_base: self.segments.get(range.end).map(Segment::base),
            segments: self.segments.copy(range),
            start: self.local_start(),
            end: self.end,
            files: self.files.for_reader(),
            config: self.config,
            epochs: self.epochs.clone(),
            aborted: lists_aborted.then(|| self.aborted.clone()),
            taken: self.clock.now(),
            version: self.segments_version(),
            changes: SmallVec::new(),
        }
    }

    pub(super) fn is_current(&self, snapshot: &LogSnapshot) -> bool {
        self.is_usable() && snapshot.version == self.segments_version()
    }

    fn segments_version(&self) -> SegmentsVersion {
        (self.truncations(), self.compaction.replacements())
    }

    /// Takes over what the reads of a current snapshot have verified and loaded, so that the next ones do not repeat it.
    pub(super) fn take_over(&mut self, snapshot: &LogSnapshot, mut region: Option<&mut FileRegion>) {
        for change in &snapshot.changes {
            let (RangeChange::Verified(base, bytes) | RangeChange::Evicted(base, bytes)) = change;
            let Some(segment) = self.segments.with_base(*base) else { continue };
            match change {
                RangeChange::Verified(..) => segment.verified.insert(bytes.clone(), snapshot.taken),
                RangeChange::Evicted(..) => segment.verified.remove(bytes),
            }
        }
        for copy in snapshot.segments.iter() {
            let Some(segment) = self.segments.with_base(copy.base()) else { continue };
            segment.take_over_lookups(copy);
            for &kind in FileKind::SEGMENT {
                // The kernel has just looked up the file, so that opening it again does not wait for the disk. Responses
                // share that descriptor.
                if let Some(own) = snapshot.files.opened_by_reader(copy.base(), kind)
                    && let Ok(shared) = self.files.open(copy.base(), kind)
                    && let Some(region) = region.as_mut().filter(|region| Arc::ptr_eq(&region.file, &own))
                {
                    region.file = shared;
                }
            }
        }
    }

    /// Drops the verified ranges of the segments of a snapshot.
    pub(super) fn distrust(&mut self, snapshot: &LogSnapshot) {
        for copy in snapshot.segments.iter() {
            if let Some(segment) = self.segments.with_base(copy.base()) {
                segment.verified.truncate(0);
            }
        }
    }
}

impl LogSnapshot {
    /// Runs the read for which the snapshot was taken; `None` if it fails. [`Log::finish_read`] validates the result.
    pub(crate) fn read(&mut self, request: ReadRequest, kind: ReadKind) -> Option<Fetched> {
        let lists_aborted = self.aborted.is_some();
        let (data, offsets) = self.reader().read_as(request, kind, lists_aborted).ok()?;
        let aborted = match self.aborted.as_ref().zip(offsets) {
            Some((aborted, offsets)) => aborted.overlapping(&self.files, &offsets).ok()?,
            None => Vec::new(),
        };
        Some(Fetched::new(data, &aborted))
    }

    pub(super) fn reader(&mut self) -> LogReader<'_> {
        LogReader {
            segments: &mut self.segments,
            next_base: self.next_base,
            end: self.end,
            files: &self.files,
            config: &self.config,
            epochs: &self.epochs,
            recent: None,
            now: self.taken,
            changes: Some(&mut self.changes),
        }
    }
}
