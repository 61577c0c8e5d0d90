//! The measured times of a disk. They are estimates, so no lock orders their updates: one of two concurrent ones may be lost.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use super::SEGMENT_SYNCS_MAX;
use crate::runtime::{Clock, Moment};

/// The assumed time of a small fsync, and of a MiB in the WAL, until they are measured.
pub(super) const DEFAULT_SYNC_TIME: Duration = Duration::from_micros(250);
const DEFAULT_MIB_TIME: Duration = Duration::from_millis(2);

const RECENT_AGE_MAX: Duration = Duration::from_millis(500);

/// The choice between the WAL and the segments decides which of the two is measured, so old measurements must expire.
const COST_AGE_MAX: Duration = Duration::from_secs(5);

/// The time of a smaller sync is mostly latency, and that of a larger one mostly transfer.
const SMALL_SYNC_BYTES: u64 = 64 << 10;
const LARGE_SYNC_BYTES: u64 = 512 << 10;

/// The usual time needs about this long to double.
const USUAL_RISE_TIME: Duration = Duration::from_secs(60);

/// A sample changes an average by its difference divided by this.
const SMOOTHING: u32 = 8;

pub(crate) struct SyncTimes {
    clock: Clock,
    recent: MovingAverage,
    /// In nanoseconds; 0 before the first sync.
    usual: AtomicU64,
    per_wal_mib: MovingAverage,
    per_crowded_segment: MovingAverage,
}

impl SyncTimes {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            recent: MovingAverage::new(RECENT_AGE_MAX),
            usual: AtomicU64::new(0),
            per_wal_mib: MovingAverage::new(COST_AGE_MAX),
            per_crowded_segment: MovingAverage::new(COST_AGE_MAX),
        }
    }

    pub(crate) fn now(&self) -> Moment {
        self.clock.now()
    }

    /// The smoothed duration of the fsyncs for acknowledgements; `None` if none has ended in the last half second.
    pub(crate) fn recent(&self) -> Option<Duration> {
        self.recent.get(&self.clock)
    }

    /// The duration of such an fsync on the undisturbed disk: a slowly rising minimum.
    pub(crate) fn usual(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.usual.load(Ordering::Relaxed))).filter(|usual| !usual.is_zero())
    }

    /// The bytes that the WAL commits in `time`.
    pub(super) fn wal_bytes_in(&self, time: Duration) -> u64 {
        let per_mib = self.per_wal_mib.get(&self.clock).unwrap_or(DEFAULT_MIB_TIME);
        (nanos(time) << 10) / (nanos(per_mib) >> 10).max(1)
    }

    /// The disk's time for the sync of one segment among many.
    pub(super) fn per_crowded_segment(&self) -> Option<Duration> {
        self.per_crowded_segment.get(&self.clock)
    }

    pub(crate) fn record_wal_commit(&self, bytes: u64, duration: Duration) {
        let now = self.record(bytes, duration);
        if bytes >= LARGE_SYNC_BYTES {
            self.per_wal_mib.add(now, duration.mul_f64(f64::from(1 << 20) / bytes as f64));
        }
    }

    /// Records the sync of a segment that began while `waiting` segments were queued or being synced.
    pub(crate) fn record_segment_sync(&self, bytes: u64, duration: Duration, waiting: usize) {
        let now = self.record(bytes, duration);
        if waiting >= SEGMENT_SYNCS_MAX {
            self.per_crowded_segment.add(now, duration / SEGMENT_SYNCS_MAX as u32);
        }
    }

    fn record(&self, bytes: u64, duration: Duration) -> Moment {
        let now = self.clock.now();
        let elapsed = now.since(self.recent.updated_at()).min(RECENT_AGE_MAX);
        self.recent.add(now, duration);
        let rise = if bytes <= SMALL_SYNC_BYTES { elapsed.div_duration_f64(USUAL_RISE_TIME) } else { 0.0 };
        let usual = self.usual().map_or(duration, |usual| duration.min(usual + usual.mul_f64(rise)));
        self.usual.store(nanos(usual).max(1), Ordering::Relaxed);
        now
    }
}

/// An exponential moving average that expires.
struct MovingAverage {
    /// In nanoseconds; 0 before the first sample.
    value: AtomicU64,
    updated_at: AtomicU64,
    age_max: Duration,
}

impl MovingAverage {
    fn new(age_max: Duration) -> Self {
        Self { value: AtomicU64::new(0), updated_at: AtomicU64::new(0), age_max }
    }

    fn get(&self, clock: &Clock) -> Option<Duration> {
        self.value().filter(|_| self.is_valid_at(clock.now()))
    }

    fn add(&self, now: Moment, sample: Duration) {
        let before = self.value().filter(|_| self.is_valid_at(now));
        let value = before.map_or(sample, |before| before - before / SMOOTHING + sample / SMOOTHING);
        self.value.store(nanos(value).max(1), Ordering::Relaxed);
        self.updated_at.store(now.0, Ordering::Relaxed);
    }

    fn value(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.value.load(Ordering::Relaxed))).filter(|value| !value.is_zero())
    }

    fn is_valid_at(&self, now: Moment) -> bool {
        now.since(self.updated_at()) <= self.age_max
    }

    fn updated_at(&self) -> Moment {
        Moment(self.updated_at.load(Ordering::Relaxed))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
