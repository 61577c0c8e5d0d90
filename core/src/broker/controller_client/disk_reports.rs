//! The tagged fields by which heartbeats report the disks. None of them calls a disk or locks a replica.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use crate::{
    broker::{
        controller::broker_heartbeat::{TAG_DISK_FULL, TAG_LOAD_REPORT, TAG_LOAD_SUMMARY, TAG_SYNC_TIME},
        storage::Storage,
    },
    ids::{LogIndex, PartitionId},
    metadata::{balancer::Settings, command::ReplicaBitmap},
    metrics::HistogramSnapshot,
    runtime::Moment,
};

/// The syncs of at least this time make a median, or those of a tenth of the balancer's interval.
const WINDOW_MAX: Duration = Duration::from_secs(1);
/// A median stays for as many windows without a sync, or for twice its value.
const VALID_WINDOWS: u32 = 5;

#[derive(Default)]
pub(super) struct DiskReports {
    /// The controller has requested the replicas.
    pub(super) needs_replicas: bool,
    /// For each log directory.
    syncs: Vec<SyncWindow>,
    /// The last bitmap, with its inputs: to make one takes a visit of all partitions.
    full: Option<((LogIndex, Vec<PartitionId>), Bytes)>,
}

#[derive(Default)]
struct SyncWindow {
    begun: Moment,
    /// The syncs before it.
    before: HistogramSnapshot,
    /// The bytes of the syncs that had begun and of those that had completed before it.
    synced_bytes: (u64, u64),
    /// The last median, and the end of its window.
    median: Option<(Duration, Moment)>,
}

impl DiskReports {
    pub(super) fn tags(&mut self, storage: &Storage, now: Moment) -> Vec<(i32, Bytes)> {
        let interval = Settings::of(&storage.node.image()).interval;
        let sync_time = self.sync_time(storage, WINDOW_MAX.min(interval / 10), now);
        let micros = sync_time.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
        let load = storage.load.load_full().filter(|load| now.since(load.measured) <= interval * 2);
        let report = load.as_ref().filter(|_| self.needs_replicas).map(|load| load.report.clone());
        let tags = [
            (TAG_DISK_FULL, self.full_replicas(storage)),
            (TAG_SYNC_TIME, micros.map(|micros| Bytes::copy_from_slice(&micros.to_be_bytes()))),
            (TAG_LOAD_SUMMARY, load.map(|load| load.summary.clone())),
            (TAG_LOAD_REPORT, report),
        ];
        tags.into_iter().filter_map(|(tag, bytes)| Some((tag, bytes?))).collect()
    }

    /// A dormant replica is activated in a directory with space.
    fn full_replicas(&mut self, storage: &Storage) -> Option<Bytes> {
        storage.full_directories().next()?;
        let Some(replicas) = storage.full_replicas() else { return Some(Bytes::new()) };
        let image = storage.node.image();
        let inputs = (image.index, replicas);
        self.full.take_if(|(earlier, _)| *earlier != inputs);
        let (_, bitmap) = self.full.get_or_insert_with(|| {
            let bitmap = ReplicaBitmap::of(&image, storage.node.id(), &inputs.1).encode_to_vec().into();
            (inputs, bitmap)
        });
        Some(bitmap.clone())
    }

    /// Returns the median of the slowest disk; `None` without recent syncs.
    fn sync_time(&mut self, storage: &Storage, length: Duration, now: Moment) -> Option<Duration> {
        self.syncs.resize_with(storage.dirs.directories.len(), SyncWindow::default);
        let medians =
            self.syncs.iter_mut().zip(&storage.dirs.directories).filter_map(|(window, directory)| {
                if now.since(window.begun) >= length {
                    let mut syncs = directory.ack_delays.snapshot();
                    let before = std::mem::replace(&mut window.before, syncs.clone());
                    syncs.subtract(&before);
                    window.begun = now;
                    let (begun, completed) =
                        std::mem::replace(&mut window.synced_bytes, directory.shared.health.synced_bytes());
                    // A disk that completes no sync has not become faster.
                    let is_stalled = begun > completed && window.synced_bytes.1 == completed;
                    let kept = window.median.filter(|_| is_stalled).map(|(median, _)| median);
                    window.median =
                        syncs.quantile(500).or(kept).map(|median| (median, now)).or(window.median);
                }
                window
                    .median
                    .take_if(|(median, at)| now.since(*at) > (length * VALID_WINDOWS).max(*median * 2));
                window.median.map(|(median, _)| median)
            });
        medians.max()
    }
}
