//! Estimates which batches of a log are in the page cache.

use std::time::Duration;

use crate::{ids::Offset, runtime::Moment};

/// Up to twice as many bytes at the end of a log count as cached.
const CACHED_BYTES: u64 = 16 << 20;

/// Checksums are verified again after this time, because the batches may have left the page cache and come from the disk.
const VERIFICATION_LIFETIME: Duration = Duration::from_secs(60);

/// Recently written and recently verified batches count as cached.
pub(in crate::log) struct CacheEstimate {
    tail_start: Offset,
    /// The log end offset when `tail_start` last moved.
    next_tail_start: Offset,
    /// Bytes appended since then.
    appended_bytes: u64,
    /// The verified ranges of all segments are from after this time.
    verified_since: Moment,
}

impl CacheEstimate {
    pub(in crate::log) fn new(now: Moment) -> Self {
        Self { tail_start: Offset(0), next_tail_start: Offset(0), appended_bytes: 0, verified_since: now }
    }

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

    pub(in crate::log) fn verified_since(&self) -> Moment {
        self.verified_since
    }

    pub(in crate::log) fn is_verification_expired(&self, now: Moment) -> bool {
        now.since(self.verified_since) >= VERIFICATION_LIFETIME
    }

    pub(in crate::log) fn restart_verification(&mut self, now: Moment) {
        self.verified_since = now;
    }
}
