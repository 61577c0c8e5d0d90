//! Reads old batches and their indexes into the page cache and verifies their checksums, without the replica's lock. The
//! read that follows under the lock, and `sendfile` on a network thread, then wait for no disk.

use super::{
    LeaderEpochCache, Log, LogConfig,
    files::Files,
    scan::ScanError,
    segment::{BatchPosition, Segment},
};
use crate::ids::Offset;

/// Up to twice as many bytes at the end of a log count as cached.
const CACHED_BYTES: u64 = 16 << 20;

/// One byte is read at this distance, to wait for the read-ahead without copying the batches.
const PROBE_BYTES: u64 = 64 << 10;

/// Estimates the end of a log that is in the page cache, because it was written recently.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CachedTail {
    start: Offset,
    /// The log end offset and the appended bytes when `start` last moved.
    next: (Offset, u64),
}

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

/// Works on copies of the segments, with read-only files. Errors are left to the read that follows.
pub struct Prefetch {
    target: PrefetchTarget,
    /// Each with the offset where it ends.
    segments: Vec<(Segment, Offset)>,
    files: Files,
    config: LogConfig,
    epochs: LeaderEpochCache,
    /// The numbers of truncations and of replacements by the log cleaner: both change the bytes of segments.
    version: (u64, u64),
    log_start: Offset,
}

impl Log {
    /// Batches from this offset on are expected in the page cache. Reads below need a [`Prefetch`].
    #[must_use]
    pub fn cached_start(&self) -> Offset {
        self.cached.start.min(self.end)
    }

    /// Stops expecting the batches from before the previous call in the page cache. Called periodically.
    pub fn age_cached_tail(&mut self) {
        self.cached = CachedTail { start: self.cached.next.0, next: (self.end, self.appended_bytes) };
    }

    pub(super) fn limit_cached_tail(&mut self) {
        if self.appended_bytes - self.cached.next.1 >= CACHED_BYTES {
            self.age_cached_tail();
        }
    }

    pub(super) fn clear_cached_tail(&mut self) {
        self.cached = CachedTail { start: self.end, next: (self.end, self.appended_bytes) };
    }

    /// Returns `None` if the log has no batch to read.
    #[must_use]
    pub fn begin_prefetch(&self, target: PrefetchTarget) -> Option<Prefetch> {
        let (first, count) = match target {
            _ if self.unusable.is_some() || self.start == self.end => return None,
            PrefetchTarget::Batches { from, .. } => (self.segment_of(from), 1),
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
            log_start: self.start,
            version: (self.truncations, self.replacements),
        })
    }

    /// Records the verified checksums, unless the segments have changed since.
    pub fn finish_prefetch(&mut self, prefetch: Prefetch) {
        if prefetch.version != (self.truncations, self.replacements) {
            return;
        }
        for (copy, _) in prefetch.segments {
            let at = self.segment_of(copy.base());
            if let Some(segment) = self.segments.get_mut(at).filter(|segment| segment.base() == copy.base()) {
                segment.verified.merge(copy.verified);
            }
        }
    }
}

impl Prefetch {
    /// Blocks until the batches are in the page cache. Returns their size.
    pub fn run(&mut self) -> u32 {
        self.load().unwrap_or(0)
    }

    fn load(&mut self) -> Result<u32, ScanError> {
        let Self { target, segments, files, config, epochs, log_start, .. } = self;
        for (segment, limit) in segments {
            let (found, max_bytes) = match *target {
                PrefetchTarget::Batches { from, max_bytes } => {
                    (segment.locate(files, config, from)?, max_bytes)
                }
                PrefetchTarget::Timestamp(time) => match segment.max_timestamp(files, config)? {
                    Some(max) if max.timestamp >= time => {
                        (segment.locate_time(files, config, time, *log_start)?, 0)
                    }
                    _ => continue,
                },
                PrefetchTarget::MaxTimestampOfLog => {
                    segment.max_timestamp_since(files, config, *log_start, 0)?;
                    continue;
                }
                PrefetchTarget::MaxTimestamps(time) => match segment.max_timestamp(files, config)? {
                    Some(max) if max.timestamp >= time => break,
                    _ => continue,
                },
            };
            let Some(BatchPosition { position, header }) = found else { continue };
            let bytes = max_bytes.max(header.size_bytes as u32).min(segment.size() - position);
            let (file, start, length) = (segment.file(files)?, u64::from(position), u64::from(bytes));
            // The second half is for the reader's next request.
            file.read_ahead(start, 2 * length);
            segment.verify(files, position..position + bytes, *limit, epochs)?;
            for probe in 1..=length.div_ceil(PROBE_BYTES) {
                file.read_at(&mut [0], start + (probe * PROBE_BYTES).min(length) - 1)?;
            }
            return Ok(bytes);
        }
        Ok(0)
    }
}
