//! Reads old batches and their indexes into the page cache and verifies their checksums, without the replica's lock. The
//! read that follows under the lock, and `sendfile` on a network thread, then wait for no disk.

use std::{io, ops::Range};

use quorate_protocol::outgoing::FileRegion;

use super::{
    LeaderEpochCache, Log, LogConfig,
    files::Files,
    read::length_to_send,
    scan::{SCAN_BYTES, ScanError},
    segment::Segment,
    transactions::AbortedReader,
    verified_ranges::VerifiedRanges,
};
use crate::{ids::Offset, runtime::Moment};

/// One byte is read at this distance, to wait for the read-ahead without copying the batches.
const PROBE_BYTES: u64 = 64 << 10;

/// The size of a read with [`ReadPace::Stepwise`]: Linux's default read-ahead.
const STEP_BYTES: u64 = 128 << 10;

/// Limits the copies of segments for one prefetch.
const SMALL_SEGMENTS_MAX: usize = 256;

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
    /// Requests all batches at once, and as many for the reader's next request.
    Full,
    /// Has one small read in flight. An fsync is several operations of the disk, and each may wait behind that read.
    Stepwise,
}

/// Works on copies of the segments, with read-only files. The read that follows an error verifies the batches again, and
/// handles it.
pub struct Prefetch {
    target: PrefetchTarget,
    /// Each with the offset where it ends.
    segments: Vec<(Segment, Offset)>,
    files: Files,
    config: LogConfig,
    epochs: LeaderEpochCache,
    /// `None` in a log without transactions.
    aborted: Option<AbortedReader>,
    version: SegmentsVersion,
    log_start: Offset,
    has_failed: bool,
}

/// The numbers of truncations and of replacements by the log cleaner, which change the bytes of segments, and the start of the
/// verified ranges.
type SegmentsVersion = (u64, u64, Moment);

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

    /// Returns `None` if the log has no batch to read.
    #[must_use]
    pub fn begin_prefetch(&mut self, target: PrefetchTarget) -> Option<Prefetch> {
        if self.cache.is_verification_expired(self.clock.now()) {
            self.clear_verified();
        }
        let (first, count) = match target {
            _ if !self.is_usable() || self.start == self.end => return None,
            PrefetchTarget::Batches { from, .. } => {
                // A segment may end with emptied batches, and small ones after it have no others.
                let first = self.segment_of(from);
                let later = self.segments.iter().skip(first + 1).take(SMALL_SEGMENTS_MAX);
                (first, 2 + later.take_while(|segment| u64::from(segment.size()) <= PROBE_BYTES).count())
            }
            PrefetchTarget::Timestamp(_)
            | PrefetchTarget::MaxTimestamps(_)
            | PrefetchTarget::MaxTimestampOfLog => (0, usize::MAX),
        };
        let segments = self.segments.iter().enumerate().skip(first).take(count);
        Some(Prefetch {
            target,
            segments: segments.map(|(at, segment)| (segment.clone(), self.end_of(at))).collect(),
            files: self.files.read_only(),
            config: self.config,
            epochs: self.epochs.clone(),
            aborted: self.aborted.has_markers().then(|| self.aborted_reader()),
            log_start: self.start,
            version: self.segments_version(),
            has_failed: false,
        })
    }

    /// Records the verified checksums, unless the segments have changed since.
    pub fn finish_prefetch(&mut self, prefetch: Prefetch) {
        if prefetch.version != self.segments_version() {
            return;
        }
        if prefetch.has_failed {
            return self.clear_verified();
        }
        for (copy, _) in prefetch.segments {
            let at = self.segment_of(copy.base());
            if let Some(segment) = self.segments.get_mut(at).filter(|segment| segment.base() == copy.base()) {
                segment.verified.merge(copy.verified);
            }
        }
    }

    fn segments_version(&self) -> SegmentsVersion {
        (self.truncations(), self.compaction.replacements(), self.cache.verified_since())
    }

    fn clear_verified(&mut self) {
        self.cache.restart_verification(self.clock.now());
        self.segments.iter_mut().for_each(|segment| segment.verified = VerifiedRanges::default());
    }
}

impl Prefetch {
    /// Blocks until the batches are in the page cache. Returns their size.
    pub fn run(&mut self, pace: ReadPace) -> u32 {
        let loaded = self.load(pace);
        self.has_failed = loaded.is_err();
        loaded.unwrap_or(0)
    }

    fn load(&mut self, pace: ReadPace) -> Result<u32, ScanError> {
        match self.target {
            PrefetchTarget::Batches { from, max_bytes } => self.load_batches(from, max_bytes, pace),
            PrefetchTarget::Timestamp(timestamp) => self.load_first_batch_since(timestamp, pace),
            PrefetchTarget::MaxTimestamps(timestamp) => {
                for (segment, _) in &mut self.segments {
                    let largest = segment.max_timestamp(&self.files, &self.config)?;
                    if largest.is_some_and(|largest| largest.timestamp >= timestamp) {
                        break;
                    }
                }
                Ok(0)
            }
            PrefetchTarget::MaxTimestampOfLog => {
                let mut largest = 0;
                for (segment, _) in self.segments.iter_mut().rev() {
                    let found =
                        segment.max_timestamp_since(&self.files, &self.config, self.log_start, largest)?;
                    largest = found.map_or(largest, |found| found.timestamp);
                }
                self.load_first_batch_since(largest, pace)
            }
        }
    }

    fn load_batches(&mut self, from: Offset, max_bytes: u32, pace: ReadPace) -> Result<u32, ScanError> {
        let Self { segments, files, config, epochs, aborted, .. } = self;
        for (segment, limit) in segments {
            let Some(first) = segment.locate(files, config, from)? else { continue };
            // A consumer's read looks up the first batch of the next leader epoch.
            if let Some(next) = epochs.next_start_after(from).filter(|next| next < limit) {
                segment.locate(files, config, next)?;
            }
            let bytes = max_bytes.max(first.header.size_bytes as u32).min(segment.size() - first.position);
            let range = first.position..first.position + bytes;
            load_range(segment, files, &range, pace)?;
            segment.verify(files, range, *limit, epochs)?;
            let region = FileRegion {
                file: segment.file(files)?,
                position: first.position.into(),
                length: bytes as usize,
            };
            let bytes = length_to_send(&region, first.header.size_bytes) as u32;
            if let Some(aborted) = aborted
                && let Some(end) = segment.end_offset_at(files, config, first.position + bytes)?
            {
                // A read with `read_committed` repeats the lookup, and handles its error.
                let _ = aborted.overlapping(from..end);
            }
            if first.header.count > 0 || first.position + bytes < segment.size() {
                return Ok(bytes);
            }
        }
        Ok(0)
    }

    fn load_first_batch_since(&mut self, timestamp: i64, pace: ReadPace) -> Result<u32, ScanError> {
        let Self { segments, files, config, epochs, log_start, .. } = self;
        for (segment, limit) in segments {
            if segment.max_timestamp(files, config)?.is_none_or(|largest| largest.timestamp < timestamp) {
                continue;
            }
            let Some(found) = segment.locate_time(files, config, timestamp, *log_start)? else { continue };
            let bytes = (found.header.size_bytes as u32).min(segment.size() - found.position);
            let range = found.position..found.position + bytes;
            load_range(segment, files, &range, pace)?;
            segment.verify(files, range, *limit, epochs)?;
            if found.header.count > 0 || found.position + bytes < segment.size() {
                return Ok(bytes);
            }
        }
        Ok(0)
    }
}

/// Waits until `range` of a segment is in the page cache.
fn load_range(segment: &mut Segment, files: &Files, range: &Range<u32>, pace: ReadPace) -> io::Result<()> {
    let (file, start, length) = (segment.file(files)?, u64::from(range.start), range.len() as u64);
    if file.is_cached(start, (2 * length).min(u64::from(segment.size()) - start)) {
        return Ok(());
    }
    let (step, end) = match pace {
        ReadPace::Full => {
            file.read_ahead(start, 2 * length);
            (PROBE_BYTES, start + length)
        }
        // A later read of a missing page, the verification's or the next lookup's, would start the kernel's own read-ahead.
        ReadPace::Stepwise => {
            (STEP_BYTES, (start + length + length.min(SCAN_BYTES as u64)).min(segment.size().into()))
        }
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
