//! Appends record batches to the active segment, and rolls it when it is full or old.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    sync::{Arc, atomic::Ordering},
};

use quorate_protocol::batch::{BatchError, BatchHeader, HEADER_BYTES, NO_TIMESTAMP};
use thiserror::Error;

use super::{
    error::{DiskFailure, SegmentError, Unusable},
    file_cache::PinnedFile,
    log::Log,
    segment::{SEGMENT_BYTES_MAX, Segment, Unsynced},
    writer::{Append, DirectBuffers, WriteError},
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::DiskFile,
};

/// The reason why no batch was appended.
#[derive(Debug, Error)]
pub enum AppendError {
    #[error("cannot append an incomplete batch: {0}")]
    Batch(#[from] BatchError),
    /// A batch starts before the log end offset or before the end of the previous batch.
    #[error("cannot append a batch at offset {found}: the log end offset is {end}")]
    OutOfOrder { found: Offset, end: Offset },
    #[error("cannot append a batch of leader epoch {found} after epoch {latest}")]
    StaleLeaderEpoch { found: LeaderEpoch, latest: LeaderEpoch },
    /// More than 2³¹−1 bytes or offsets.
    #[error("{bytes} bytes of batches do not fit into one segment")]
    TooLarge { bytes: usize },
    #[error(transparent)]
    Unusable(#[from] Unusable),
    /// No batch was appended, unless [`Log::unusable`] returns a reason. The log may have been rolled.
    #[error(transparent)]
    Disk(#[from] DiskFailure),
}

impl From<SegmentError> for AppendError {
    fn from(failure: SegmentError) -> Self {
        match failure {
            SegmentError::Disk(failure) => failure.into(),
            SegmentError::Damaged(damage) => Unusable::Damaged(damage).into(),
        }
    }
}

/// The result of an append. Kafka's `LogAppendInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// The base offset of the first batch.
    pub first: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The base offset of the new segment, if the log was rolled.
    pub rolled: Option<Offset>,
}

/// The extent of the batches in one append.
struct Extent {
    size: u32,
    first_offset: Offset,
    last_offset: Offset,
    max_timestamp: i64,
    has_gap: bool,
}

impl Log {
    /// Appends validated batches that have their offsets and leader epoch. The `pieces` together are the bytes of all
    /// `batches`. They are written by one vectored write, and either all batches are appended or none.
    ///
    /// # Errors
    /// [`AppendError`]. The log may have been rolled.
    pub fn append(&mut self, batches: &[BatchHeader], pieces: &[&[u8]]) -> Result<AppendInfo, AppendError> {
        self.append_with(batches, pieces, None)
    }

    /// As [`Log::append`]. With `buffers`, large batches may stay in them until their sync, see [`super::writer`].
    pub(crate) fn append_with(
        &mut self,
        batches: &[BatchHeader],
        pieces: &[&[u8]],
        buffers: Option<&Arc<DirectBuffers>>,
    ) -> Result<AppendInfo, AppendError> {
        self.check_usable()?;
        let extent = self.check_batches(batches, pieces)?;
        self.create_dir().map_err(|error| self.failure(error))?;
        if extent.has_gap {
            self.gaps.mark(&self.files, extent.last_offset.plus(1)).map_err(|error| self.failure(error))?;
        }
        // Limits the entries that wait in memory after a failed write.
        self.aborted.write(&self.files).map_err(|error| self.failure(error))?;
        let rolled = self.roll_for(&extent)?;
        let file = self.open_active();
        let file = file.map_err(|error| self.handle_lookup_error(self.segments.len() - 1, error.into()))?;
        let position = self.active().0.size();
        let (pinned, is_buffered) = self.write_batches(file, pieces, extent.size, buffers)?;
        let bytes = u64::from(extent.size);
        self.durability.appended(bytes);
        self.snapshot.appended(bytes);
        self.cache.appended(bytes, extent.last_offset.plus(1));
        self.recent.copy_append(position, pieces);
        if is_buffered {
            // The WAL has to read them from the file, which moves them to the page cache.
            self.recent.free_copy();
        }
        self.add_batches(batches, pinned, position)?;
        if is_buffered {
            self.mark_append_uncached(position)
        } else {
            self.mark_append_verified(position)
        }
        debug_assert_eq!(self.active().0.size(), position + extent.size);
        self.validate();
        Ok(AppendInfo { first: extent.first_offset, end: self.end, rolled })
    }

    /// Batches below this offset survive a crash of the process.
    pub(crate) fn written_end(&self) -> Offset {
        if self.writer.has_buffered() { self.synced_end() } else { self.end }
    }

    /// Moves the buffered batches to the page cache. The disk records an error, and the buffers stay then.
    pub(crate) fn move_buffers_to_page_cache(&self) {
        let _ = self.writer.move_to_page_cache();
    }

    /// Checks size, offsets and leader epochs.
    fn check_batches(&self, batches: &[BatchHeader], pieces: &[&[u8]]) -> Result<Extent, AppendError> {
        let have = pieces.iter().map(|piece| piece.len()).sum();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Err(BatchError::Incomplete { have, need: HEADER_BYTES }.into());
        };
        let (mut end, mut latest) = (self.end, self.latest_epoch());
        let (mut need, mut max_timestamp, mut has_gap) = (0, NO_TIMESTAMP, false);
        for header in batches {
            check_order(header, end, latest)?;
            has_gap |= header.base_offset > end;
            (end, latest) = (header.next_offset(), Some(header.leader_epoch));
            need += header.size_bytes;
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        if have != need {
            return Err(BatchError::Incomplete { have, need }.into());
        }
        let (first_offset, last_offset) = (first.base_offset, last.last_offset());
        let fits =
            need <= SEGMENT_BYTES_MAX as usize && last_offset.0 - first_offset.0 <= i64::from(i32::MAX);
        let size = u32::try_from(need).ok().filter(|_| fits).ok_or(AppendError::TooLarge { bytes: need })?;
        Ok(Extent { size, first_offset, last_offset, max_timestamp, has_gap })
    }

    /// Returns the file for the next sync, unless too many are pinned, and whether the batches are in buffers.
    fn write_batches(
        &mut self,
        file: Arc<dyn DiskFile>,
        pieces: &[&[u8]],
        size: u32,
        buffers: Option<&Arc<DirectBuffers>>,
    ) -> Result<(Option<PinnedFile>, bool), DiskFailure> {
        let (active, files, _) = self.active();
        let pinned = active.unsynced.as_ref().and_then(|unsynced| unsynced.file.clone());
        let mut pinned = pinned.or_else(|| files.file_cache.pin(file.clone()));
        let (base, start) = (active.base(), u64::from(active.size()));
        let append = Append {
            pieces,
            range: start..start + u64::from(size),
            base,
            segment_bytes: self.config.segment_bytes.into(),
            unsynced_bytes: self.unsynced_bytes() + u64::from(size),
            files: &self.files,
            health: &self.shared.health,
        };
        // Only a pinned file keeps its buffers.
        let buffers = buffers.filter(|_| pinned.is_some());
        let buffered = buffers.and_then(|buffers| self.writer.buffer(&file, &append, buffers));
        let is_buffered = buffered.is_some();
        let written = match buffered.map_or_else(|| self.writer.write(file, &append), Ok) {
            Ok(written) => written,
            Err(WriteError::Unchanged(error)) => return Err(self.failure(error)),
            Err(WriteError::Torn(error)) => return Err(self.fail_log(error)),
        };
        if let Some(pinned) = &mut pinned {
            pinned.file = written;
        }
        Ok((pinned, is_buffered))
    }

    /// Adds written batches to the state of the log and of its active segment.
    fn add_batches(
        &mut self,
        batches: &[BatchHeader],
        pinned: Option<PinnedFile>,
        mut position: u32,
    ) -> Result<(), AppendError> {
        for header in batches {
            self.recent.push(header.base_offset, position);
            position = position.saturating_add(u32::try_from(header.size_bytes).unwrap_or(u32::MAX));
            self.epochs.assign(header.leader_epoch, header.base_offset);
            self.end = header.next_offset();
            if header.attributes.is_control() {
                self.aborted.note_marker();
            }
        }
        let (write, now) = (self.durability.next_write(), self.clock.wall_ms());
        let (active, files, config) = self.active();
        let is_pinned = pinned.is_some();
        active.unsynced = Some(Unsynced { write, file: pinned });
        if active.size() == 0 {
            active.first_modified_ms = now;
        }
        active.unsynced_index_write = write;
        active.last_modified_ms = now;
        let extended = active.extend(files, config, batches);
        if !is_pinned {
            self.shared.has_unpinned_writes.store(true, Ordering::Relaxed);
        }
        let Err(error) = extended else { return Ok(()) };
        let failure = self.handle_scan_error(self.segments.len() - 1, error);
        if let SegmentError::Disk(failure) = &failure {
            // The batches are appended, but the indexes lack entries: the log has to be opened again.
            self.availability.mark_unusable(Unusable::Failed(failure.to_string()));
        }
        Err(failure.into())
    }

    /// Rolls the log if the active segment cannot take the batches, for the same five reasons as Kafka. Returns the base
    /// offset of the new segment.
    fn roll_for(&mut self, extent: &Extent) -> Result<Option<Offset>, AppendError> {
        let Extent { size, first_offset, last_offset, max_timestamp, .. } = *extent;
        let now = self.clock.wall_ms();
        let age_max = self.config.segment_ms.saturating_sub(self.jitter_ms());
        let (active, files, config) = self.active();
        if active.size() == 0 {
            if active.relative(last_offset).is_none() {
                return self.replace_empty(first_offset).map(Some).map_err(AppendError::Disk);
            }
            return Ok(None);
        }
        let is_large = active.size().saturating_add(size) > config.segment_bytes.min(SEGMENT_BYTES_MAX);
        let is_far = active.relative(last_offset).is_none();
        let must_roll = if is_large || is_far {
            Ok(true)
        } else {
            active.first_timestamp(files).and_then(|oldest| {
                let has_timestamps = oldest >= 0 && max_timestamp >= 0;
                let age =
                    if has_timestamps { max_timestamp - oldest } else { now - active.first_modified_ms };
                Ok(age > age_max || active.indexes(files, config)?.is_full(config.index_bytes_max))
            })
        };
        match must_roll {
            Ok(false) => Ok(None),
            Ok(true) => {
                // The new segment starts at the log end offset even if the batch has a gap before it. Recovery can then
                // treat a gap between segments as a lost tail.
                let far = last_offset.0.saturating_sub(self.end.0) > i64::from(i32::MAX);
                Ok(Some(self.roll(if far { first_offset } else { self.end })?))
            }
            Err(error) => Err(self.handle_lookup_error(self.segments.len() - 1, error).into()),
        }
    }

    /// The part of `segment.jitter.ms` that is subtracted from `segment.ms`. It differs between partitions and segments, so
    /// that segments of the same age are rolled at different times.
    fn jitter_ms(&self) -> i64 {
        let most = self.config.segment_jitter_ms.min(self.config.segment_ms);
        let Some(most) = u64::try_from(most).ok().filter(|most| *most > 0) else { return 0 };
        let mut hasher = DefaultHasher::new();
        (&self.files.dir, self.segments.last().map(Segment::base)).hash(&mut hasher);
        i64::try_from(hasher.finish() % most).unwrap_or(0)
    }

    /// Seals the active segment and creates a new one at `base`, the log end offset or a later one.
    ///
    /// # Errors
    /// The disk failed. The active segment stays active.
    pub(super) fn roll(&mut self, base: Offset) -> Result<Offset, DiskFailure> {
        // A crash of the process must not leave a gap before the next segment.
        self.writer.move_to_page_cache().map_err(|error| self.failure(error))?;
        let at = self.segments.len().saturating_sub(1);
        let (active, files, config) = self.active();
        if let Err(error) = active.write_indexes(files, config, true) {
            return Err(match self.handle_lookup_error(at, error) {
                SegmentError::Disk(failure) => failure,
                SegmentError::Damaged(damage) => self.failure(io::Error::other(damage)),
            });
        }
        // Syncs the directory first, so that the entry of the old segment is durable: a power cut could otherwise remove it
        // and keep the new one.
        self.sync_segment_name(self.active_start())?;
        let mut next = Segment::empty(base, self.clock.wall_ms());
        next.create(&self.files).map_err(|error| self.failure(error))?;
        self.durability.dir_changed();
        self.recent.clear();
        self.writer.restart();
        self.segments.push(next);
        Ok(base)
    }

    /// Replaces an active segment without batches by one at `base`.
    fn replace_empty(&mut self, base: Offset) -> Result<Offset, DiskFailure> {
        let mut next = Segment::empty(base, self.clock.wall_ms());
        next.create(&self.files).map_err(|error| self.failure(error))?;
        self.durability.dir_changed();
        self.writer.restart();
        if let Some(old) = self.segments.pop() {
            let removed = self.delete_segment_files(old.base(), old.size());
            self.segments.push(next);
            removed.map_err(|error| self.failure(error))?;
        } else {
            self.segments.push(next);
        }
        Ok(base)
    }

    /// Opens the file of the active segment. Creates it for the first batch.
    fn open_active(&mut self) -> io::Result<Arc<dyn DiskFile>> {
        let (active, files, _) = self.active();
        if !active.is_created() {
            active.create(files)?;
            self.durability.dir_changed();
        }
        let (active, files, _) = self.active();
        active.file(files)
    }

    /// Makes the name of the segment at `base` durable. Usually a sync of its batches has done that.
    pub(super) fn sync_segment_name(&mut self, base: Offset) -> Result<(), DiskFailure> {
        if self.durability.is_name_synced(base) {
            return Ok(());
        }
        self.files.disk.sync_dir(&self.files.dir).map_err(|error| self.failure(error))
    }

    /// Checks the order of the offsets that the module documentation shows, in debug builds.
    pub(super) fn validate(&self) {
        debug_assert!(self.local_start() <= self.end, "{self:?}");
        self.durability.validate(self.end);
        debug_assert!(self.segments.is_sorted_by(|a, b| a.base() < b.base()), "{self:?}");
    }
}

/// Checks that a batch may follow offset `end` and leader epoch `latest`.
fn check_order(header: &BatchHeader, end: Offset, latest: Option<LeaderEpoch>) -> Result<(), AppendError> {
    if header.base_offset < end {
        return Err(AppendError::OutOfOrder { found: header.base_offset, end });
    }
    if let Some(latest) = latest.filter(|latest| header.leader_epoch < *latest) {
        return Err(AppendError::StaleLeaderEpoch { found: header.leader_epoch, latest });
    }
    Ok(())
}
