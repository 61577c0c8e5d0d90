//! The fsyncs in flight on this node: a broker with a hanging disk must not send heartbeats, one with a busy disk must.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use parking_lot::Mutex;

use crate::runtime::Moment;

/// A disk that writes at least this many bytes per second is busy, not hanging.
const BYTES_PER_SECOND_MIN: f64 = 10e6;

/// Limits the time that the bytes add to the timeout: Kafka's default of `request.timeout.ms`.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(30);

/// The size of a sync of a whole file system: enough for [`TRANSFER_TIME_MAX`].
pub(super) const UNKNOWN_BYTES: u64 = 1 << 30;

#[derive(Debug, Default)]
pub(crate) struct Fsyncs(Mutex<BTreeMap<PathBuf, DirectoryFsyncs>>);

#[derive(Debug, Default)]
struct DirectoryFsyncs {
    next: u64,
    begun_bytes: u64,
    completed_bytes: u64,
    /// The time and `completed_bytes` at the start of each fsync, by number and so the oldest first.
    in_flight: BTreeMap<u64, (Moment, u64)>,
}

impl DirectoryFsyncs {
    fn insert(&mut self, now: Moment) -> u64 {
        self.next += 1;
        self.in_flight.insert(self.next, (now, self.completed_bytes));
        self.next
    }
}

/// An fsync in flight. It counts as complete when this is dropped.
#[derive(Debug)]
pub(crate) struct FsyncInFlight<'a> {
    fsyncs: &'a Fsyncs,
    dir: &'a Path,
    number: u64,
    bytes: u64,
}

impl Fsyncs {
    /// Registers an fsync of `bytes` in a log directory or the metadata directory.
    pub(crate) fn begin<'a>(&'a self, dir: &'a Path, bytes: u64, now: Moment) -> FsyncInFlight<'a> {
        let mut directories = self.0.lock();
        let state = directories.entry(dir.to_owned()).or_default();
        state.begun_bytes += bytes;
        FsyncInFlight { fsyncs: self, dir, number: state.insert(now), bytes }
    }

    /// Returns a directory with an fsync that has taken `timeout` longer than a slow disk needs for the bytes of all
    /// fsyncs that overlap with it.
    pub(crate) fn hanging(&self, timeout: Duration, now: Moment) -> Option<PathBuf> {
        self.0.lock().iter().find_map(|(dir, state)| {
            let (begun, completed_bytes) = *state.in_flight.values().next()?;
            let seconds = (state.begun_bytes - completed_bytes) as f64 / BYTES_PER_SECOND_MIN;
            let transfer = Duration::from_secs_f64(seconds).min(TRANSFER_TIME_MAX);
            (now.since(begun) > timeout + transfer).then(|| dir.clone())
        })
    }
}

impl FsyncInFlight<'_> {
    /// Restarts the timeout, for the next one of several files.
    pub(crate) fn restart(&mut self, now: Moment) {
        if let Some(state) = self.fsyncs.0.lock().get_mut(self.dir) {
            state.in_flight.remove(&self.number);
            self.number = state.insert(now);
        }
    }
}

impl Drop for FsyncInFlight<'_> {
    fn drop(&mut self) {
        if let Some(state) = self.fsyncs.0.lock().get_mut(self.dir) {
            state.in_flight.remove(&self.number);
            state.completed_bytes += self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_fsync_may_take_as_long_as_the_bytes_on_its_own_disk_require() {
        let (fsyncs, at) = (Fsyncs::default(), |seconds| Moment(0).plus(Duration::from_secs(seconds)));
        let hanging = |seconds| fsyncs.hanging(Duration::from_secs(3), at(seconds));
        let (a, b) = (Path::new("/a"), Path::new("/b"));
        drop(fsyncs.begin(a, 1 << 30, at(0)));
        let mut small = fsyncs.begin(a, 100, at(0));
        drop(fsyncs.begin(b, 1 << 30, at(1)));
        assert_eq!((hanging(3), hanging(4)), (None, Some(a.to_owned())));
        drop(fsyncs.begin(a, 100_000_000, at(1)));
        assert_eq!((hanging(13), hanging(14)), (None, Some(a.to_owned())));
        small.restart(at(20));
        assert_eq!((hanging(23), hanging(24)), (None, Some(a.to_owned())));
        drop(small);
        assert_eq!(hanging(100), None);
    }
}
