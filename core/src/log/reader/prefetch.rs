//! Reads old batches and their indexes into the page cache and verifies their checksums, in one pass. The read that follows,
//! and `sendfile` on a network thread, then wait for no disk.

use std::{io, ops::Range};

use super::{LogReader, LogSnapshot, RangeChange, ReaderError, timestamps::FoundBatch};
use crate::{
    ids::Offset,
    log::{Log, scan::SCAN_BYTES, segment::Segment},
    runtime::DiskFile,
};

/// One byte is read at this distance, to load verified batches without copying them.
const PROBE_BYTES: u64 = 64 << 10;

/// The size of a read with [`ReadPace::Stepwise`]: Linux's default read-ahead.
const STEP_BYTES: u64 = 128 << 10;

/// The kernel's read-ahead is assumed to end within this distance after a read.
const KERNEL_READ_AHEAD_BYTES: u32 = 16 << 20;

/// The read that a prefetch prepares.
#[derive(Clone, Copy, Debug)]
pub enum PrefetchTarget {
    /// [`Log::read`].
    Batches { from: Offset, max_bytes: u32 },
    /// [`Log::first_batch_since`].
    Timestamp(i64),
    /// The largest timestamp of each segment, up to the first that reaches this one: [`Log::delete_old_segments`].
    MaxTimestamps(i64),
    /// [`Log::batch_with_max_timestamp`].
    MaxTimestampOfLog,
}

/// The way in which a prefetch shares the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPace {
    /// Reads sequentially, with the kernel's largest read-ahead.
    Full,
    /// Has one small read in flight. An fsync is several operations of the disk, and each may wait behind that read.
    Stepwise,
}

/// The batches of a read that are verified and in the page cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Prefetched {
    pub(crate) bytes: u32,
    /// The verified bytes before them. A sequential reader has left them.
    pub(crate) verified_behind: u32,
    /// The verified bytes from their start on; `None` if these reach the end of the segment.
    pub(crate) verified_ahead: Option<u32>,
}

impl Prefetched {
    pub(super) fn new(segment: &Segment, position: u32, bytes: u32) -> Self {
        let end = segment.verified.first_unverified(position);
        Self {
            bytes,
            verified_behind: position - segment.verified.start_before(position),
            verified_ahead: (end < segment.size()).then_some(end - position),
        }
    }
}

/// Works on copies of the segments, with read-only files. The read that follows an error verifies the batches again, and
/// handles it.
pub struct Prefetch {
    target: PrefetchTarget,
    pub(super) snapshot: LogSnapshot,
    has_failed: bool,
}

impl Log {
    /// Batches from this offset on are expected in the page cache. Reads below need a [`Prefetch`], except for
    /// [`Log::cached_bytes`].
    #[must_use]
    pub fn cached_start(&self) -> Offset {
        self.cache.tail_start().min(self.end)
    }

    /// Stops expecting the batches from before the previous call in the page cache. Called periodically.
    pub fn age_cached_tail(&mut self) {
        self.cache.age_tail(self.end);
    }

    /// Records that the batches from `position` of the active segment on were just appended, with verified checksums.
    pub(in crate::log) fn mark_append_verified(&mut self, position: u32) {
        let now = self.clock.now();
        let (active, ..) = self.active();
        active.verified.insert(position..active.size(), now);
    }

    /// Records that the batches from `position` of the active segment on bypass the page cache. Their readers load and
    /// verify them like old batches.
    pub(in crate::log) fn mark_append_uncached(&mut self, position: u32) {
        self.active().0.verified.truncate(position);
        self.cache.clear_tail(self.end);
    }

    /// Returns `None` if the log has no batch to read.
    #[must_use]
    pub fn begin_prefetch(&mut self, target: PrefetchTarget) -> Option<Prefetch> {
        let (segments, lists_aborted) = match target {
            _ if !self.is_usable() || self.local_start() == self.end => return None,
            PrefetchTarget::Batches { from, .. }
                if (self.log_start()..self.local_start()).contains(&from) =>
            {
                return None;
            }
            PrefetchTarget::Batches { from, .. } => {
                (self.segments_to_read(from), self.has_aborted_transactions(from..self.end))
            }
            PrefetchTarget::Timestamp(_)
            | PrefetchTarget::MaxTimestamps(_)
            | PrefetchTarget::MaxTimestampOfLog => (0..self.segments.len(), false),
        };
        let now = self.clock.now();
        self.segments.get_mut(segments.clone())?.iter_mut().for_each(|segment| segment.verified.expire(now));
        Some(Prefetch { target, snapshot: self.snapshot_of(segments, lists_aborted), has_failed: false })
    }

    /// Records the verified checksums, unless the segments have changed since.
    pub fn finish_prefetch(&mut self, prefetch: Prefetch) {
        self.record_prefetch(&prefetch);
    }

    /// As [`Log::finish_prefetch`], but leaves closing the files of the prefetch to the caller.
    pub(crate) fn record_prefetch(&mut self, prefetch: &Prefetch) {
        match &prefetch.snapshot {
            snapshot if !self.is_current(snapshot) => {}
            snapshot if prefetch.has_failed => self.distrust(snapshot),
            snapshot => self.take_over(snapshot, None),
        }
    }
}

impl Prefetch {
    /// Blocks until the batches are in the page cache. Returns their size.
    pub fn run(&mut self, pace: ReadPace) -> u32 {
        self.load(pace).bytes
    }

    /// As [`Prefetch::run`].
    pub(crate) fn load(&mut self, pace: ReadPace) -> Prefetched {
        let loaded = self.try_load(pace);
        self.has_failed = loaded.is_err();
        loaded.unwrap_or_default()
    }

    fn try_load(&mut self, pace: ReadPace) -> Result<Prefetched, ReaderError> {
        let start = self.snapshot.start;
        let mut reader = self.snapshot.reader();
        let found = match self.target {
            PrefetchTarget::Batches { from, max_bytes } => return self.load_batches(from, max_bytes, pace),
            PrefetchTarget::Timestamp(timestamp) => reader.find_since(timestamp, start)?,
            PrefetchTarget::MaxTimestamps(timestamp) => {
                reader.first_segment_since(timestamp, 0).map(|_| None)?
            }
            PrefetchTarget::MaxTimestampOfLog => reader.find_max_timestamp(start)?,
        };
        let Some(batch) = found else { return Ok(Prefetched::default()) };
        let missing = reader.missing_bytes(batch.0, batch.1.position, 0)?;
        Ok(reader.load(batch, 0, &missing, pace)?.1)
    }

    fn load_batches(
        &mut self,
        from: Offset,
        max_bytes: u32,
        pace: ReadPace,
    ) -> Result<Prefetched, ReaderError> {
        let lists_aborted = self.snapshot.aborted.is_some();
        for at in 0..self.snapshot.reader().segments.len() {
            let mut reader = self.snapshot.reader();
            // Before the lookup, whose read-ahead would hide them.
            let indexed = reader.with_segment(at, |segment, files, config| {
                let relative = segment.relative_clamped(from);
                Ok(segment.indexes(files, config)?.position_before(files, relative)?)
            })?;
            let missing = reader.missing_bytes(at, indexed, max_bytes)?;
            let Some(first) = reader.locate(at, from)? else { continue };
            // A consumer's read looks up the first batch of the next leader epoch.
            if let Some(next) = reader.epochs.next_start_after(from).filter(|next| *next < reader.end_of(at))
            {
                reader.locate(at, next)?;
            }
            let (end, loaded) = reader.load((at, first), max_bytes, &missing, pace)?;
            let has_records = first.header.count > 0 || end < reader.size_of(at);
            if lists_aborted
                && let Some(end) = reader
                    .with_segment(at, |segment, files, config| segment.end_offset_at(files, config, end))?
                && let Some(aborted) = &self.snapshot.aborted
            {
                // A read with `read_committed` repeats the lookup, and handles its error.
                let _ = aborted.overlapping(&self.snapshot.files, &(from..end));
            }
            if has_records {
                return Ok(loaded);
            }
        }
        Ok(Prefetched::default())
    }
}

impl LogReader<'_> {
    /// Returns the verified ranges that are not known to be cached, as far as a read and its read-ahead may load them.
    fn missing_bytes(&mut self, at: usize, position: u32, len: u32) -> Result<Vec<Range<u32>>, ReaderError> {
        let window = position..position.saturating_add(len).saturating_add(KERNEL_READ_AHEAD_BYTES);
        self.with_segment(at, |segment, files, _| {
            let mut verified = segment.verified.overlapping(window).peekable();
            if verified.peek().is_none() {
                return Ok(Vec::new());
            }
            let file = segment.file(files)?;
            let missing = verified.filter(|(_, part)| !file.is_cached(part.start.into(), part.len() as u64));
            Ok(missing.map(|(bytes, _)| bytes).collect())
        })
    }

    /// Loads and verifies a batch that was just looked up, and those within `max_bytes`. Returns the position where the
    /// response to such a read ends.
    fn load(
        &mut self,
        (at, first): FoundBatch,
        max_bytes: u32,
        missing: &[Range<u32>],
        pace: ReadPace,
    ) -> Result<(u32, Prefetched), ReaderError> {
        let (position, size) = (first.position, self.size_of(at));
        let len = max_bytes.max(first.header.size_bytes as u32).min(size - position);
        let range = position..position + len;
        let file = self.with_segment(at, |segment, files, _| Ok(segment.file(files)?))?;
        // The header is cached after its lookup, unless the system does not report its page cache.
        let is_evicted = !missing.is_empty() && file.is_cached(position.into(), 1);
        for bytes in missing.iter().filter(|bytes| is_evicted && bytes.end > position) {
            let bytes = bytes.start.max(position)..bytes.end;
            let base = self.with_segment(at, |segment, _, _| {
                segment.verified.remove(&bytes);
                Ok(segment.base())
            })?;
            self.record(RangeChange::Evicted(base, bytes));
        }
        self.with_segment(at, |segment, _, _| {
            let unverified = segment.verified.first_unverified(position);
            let start = if is_evicted || missing.is_empty() { unverified } else { position };
            Ok(start_reading(&*file, start..range.end, unverified, size, pace)?)
        })?;
        let region = self.region(at, position, len)?;
        let bytes = self.length_to_send(at, &region, first.header.size_bytes) as u32;
        let loaded = self.with_segment(at, |segment, _, _| Ok(Prefetched::new(segment, position, bytes)))?;
        Ok((position + bytes, loaded))
    }
}

/// Loads `range` of a file of `size` bytes into the page cache. At full pace the verification does that, from `unverified` on.
fn start_reading(
    file: &dyn DiskFile,
    range: Range<u32>,
    unverified: u32,
    size: u32,
    pace: ReadPace,
) -> io::Result<()> {
    let (start, length) = (u64::from(range.start), range.len() as u64);
    if length == 0 || file.is_cached(start, length) {
        return Ok(());
    }
    let (step, end) = match pace {
        ReadPace::Full => {
            file.advise_sequential();
            (PROBE_BYTES, range.end.min(unverified).into())
        }
        // A later read of a missing page, the verification's or the next lookup's, would start the kernel's own read-ahead.
        ReadPace::Stepwise => (STEP_BYTES, (start + length + length.min(SCAN_BYTES as u64)).min(size.into())),
    };
    for from in (start..end).step_by(step as usize) {
        let bytes = step.min(end - from);
        if pace == ReadPace::Stepwise {
            file.read_ahead(from, bytes);
        }
        if file.read_at(&mut [0], from + bytes - 1)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}
