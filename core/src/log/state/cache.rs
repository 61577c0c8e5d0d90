//! Estimates which batches of a log are in the page cache.

use crate::ids::Offset;

/// Up to twice as many bytes at the end of a log count as cached.
const CACHED_BYTES: u64 = 16 << 20;

/// Recently written batches count as cached.
#[derive(Default)]
pub(in crate::log) struct CacheEstimate {
    tail_start: Offset,
    /// The log end offset when `tail_start` last moved.
    next_tail_start: Offset,
    /// Bytes appended since then.
    appended_bytes: u64,
}

impl CacheEstimate {
    pub(in crate::log) fn tail_start(&self) -> Offset {
        self.tail_start
    }

    pub(in crate::log) fn appended(&mut self, bytes: u64, end: Offset) {
        self.appended_bytes += bytes;
        if self.appended_bytes >= CACHED_BYTES {
            self.age_tail(end);
        }
    }

    /// Drops the batches from before the previous call.
    pub(in crate::log) fn age_tail(&mut self, end: Offset) {
        self.tail_start = std::mem::replace(&mut self.next_tail_start, end);
        self.appended_bytes = 0;
    }

    pub(in crate::log) fn clear_tail(&mut self, end: Offset) {
        (self.tail_start, self.next_tail_start, self.appended_bytes) = (end, end, 0);
    }
}
