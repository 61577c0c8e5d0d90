//! Limits the bytes that the logs of a log directory have only in the page cache: `quorate.log.unsynced.bytes`.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// A sync of the whole backlog must not look like a hanging disk, or hold up a truncation or a shutdown. So the limit is also
/// what the disk writes in this time.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(4);

/// The limit on a slow disk, and until the rate of the disk is measured.
const SLOW_DISK_BYTES: u64 = 128 << 20;

/// A small budget scales the following sizes down.
const FULL_SCALE_BYTES: u64 = 2 << 30;

/// Smaller backlogs are left to the kernel and the checkpoints. They do not count, and their producers never wait.
const COUNTED_BYTES_MIN: u64 = 1 << 20;

/// A log with as many unsynced bytes is flushed, so that the disk works evenly.
const FLUSH_BYTES: u64 = 16 << 20;

/// A larger backlog is written in steps before its sync, which would fill the disk's queue with all of it.
const SYNC_BYTES_MAX: u64 = 32 << 20;
const STEP_BYTES: u64 = 4 << 20;

/// From this part of the limit on, every log that counts is flushed.
const PRESSURE_DIVISOR: u64 = 8;

pub(crate) struct UnsyncedBudget {
    configured_bytes: u64,
    used_bytes: AtomicU64,
    /// The bytes that the disk writes in [`DRAIN_TIME_MAX`].
    drainable_bytes: AtomicU64,
}

impl UnsyncedBudget {
    pub(super) fn new(configured_bytes: u64) -> Self {
        Self { configured_bytes, used_bytes: AtomicU64::new(0), drainable_bytes: AtomicU64::new(0) }
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.used_bytes() > self.limit()
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Replaces the `counted` bytes of a log with those of its present backlog.
    pub(crate) fn update(&self, counted: &mut u64, backlog_bytes: u64) {
        let bytes = if backlog_bytes >= self.scaled(COUNTED_BYTES_MIN) { backlog_bytes } else { 0 };
        if bytes != *counted {
            self.used_bytes.fetch_add(bytes.wrapping_sub(*counted), Ordering::Relaxed);
            *counted = bytes;
        }
    }

    /// Returns whether a log with these unsynced bytes is written to the disk although no acknowledgement waits for it.
    pub(crate) fn is_flush_due(&self, unsynced_bytes: u64) -> bool {
        unsynced_bytes >= self.scaled(FLUSH_BYTES)
            || (unsynced_bytes >= self.scaled(COUNTED_BYTES_MIN)
                && self.used_bytes() > self.limit() / PRESSURE_DIVISOR)
    }

    /// The size of the next step of a backlog; `None` if it is small enough for a sync.
    pub(crate) fn step_bytes(&self, backlog_bytes: u64) -> Option<u64> {
        (backlog_bytes > self.scaled(SYNC_BYTES_MAX)).then(|| self.scaled(STEP_BYTES))
    }

    /// Records a sync that has written all of its `bytes`. Other writes make a sync slower, so a low rate counts only gradually.
    pub(crate) fn record_sync(&self, bytes: u64, duration: Duration) {
        let sample = bytes as f64 * DRAIN_TIME_MAX.div_duration_f64(duration);
        let before = self.drainable_bytes.load(Ordering::Relaxed);
        let drainable = (sample as u64).min(self.configured_bytes).max(before - before / 8);
        self.drainable_bytes.store(drainable, Ordering::Relaxed);
    }

    pub(super) fn limit(&self) -> u64 {
        self.drainable_bytes.load(Ordering::Relaxed).max(SLOW_DISK_BYTES).min(self.configured_bytes)
    }

    fn scaled(&self, bytes: u64) -> u64 {
        (bytes * self.configured_bytes.min(FULL_SCALE_BYTES) / FULL_SCALE_BYTES).max(1)
    }
}
