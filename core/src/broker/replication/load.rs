//! Measures the sizes and the traffic of the replicas for the balancer.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{Arc, atomic::Ordering},
};

use prost::Message as _;

use super::{Replication, disk_relief::relieve};
use crate::{
    broker::storage::{MeasuredLoad, layout::log_directory::LogDirectory},
    ids::PartitionId,
    metadata::{
        balancer::{AutomaticMove, Settings},
        configs::keys::{CORDONED_LOG_DIRS, QUORATE_LOG_RESERVE_BYTES},
        cordon,
    },
    partition::replica::Replica,
    planner::{DiskReport, LoadReport},
    runtime::Moment,
};

/// The measurements of one replica. Each array has the writes and the reads.
#[derive(Clone, Copy, Default)]
struct Meter {
    bytes: u64,
    /// Outside of the ISR a replica catches up, which is no traffic of its partition.
    is_in_sync: bool,
    counted: [u64; 2],
    /// The bytes and the seconds since the first measurement. Both fade at the same rate.
    traffic: [f64; 2],
    seconds: f64,
}

struct Meters {
    replicas: BTreeMap<PartitionId, Meter>,
    measured: Moment,
}

/// Runs until the node stops.
pub(super) async fn run(replication: Arc<Replication>) {
    let (node, clock) = (&replication.node, &replication.node.runtime.clock);
    let (mut meters, mut gave_at) =
        (Meters { replicas: BTreeMap::new(), measured: clock.now() }, BTreeMap::new());
    let mut applied = node.applied();
    loop {
        let settings = Settings::of(&node.image());
        // Before that, a size of 0 would be wrong.
        let is_loaded = replication.partitions.are_logs_loaded();
        let file_systems = file_systems(&replication);
        if is_loaded && let Some(mut report) = meters.measure(&replication, &file_systems, &settings) {
            relieve(&replication, &file_systems, &mut report, &mut gave_at);
            meters.reserve_for_moves(&replication, &file_systems, &mut report);
            let [report_bytes, summary] = [&report, &report.summary()].map(|one| one.encode_to_vec().into());
            let load = MeasuredLoad { measured: meters.measured, report: report_bytes, summary };
            replication.storage.load.store(Some(Arc::new(load)));
        }
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = clock.sleep(if is_loaded { settings.interval } else { settings.interval / 10 }) => {}
            _ = applied.wait_for(|_| Settings::of(&node.image()).interval < settings.interval) => {}
        }
    }
}

impl Meters {
    /// Keeps copies from other brokers out of the space that the moves between the disks still need.
    fn reserve_for_moves(
        &self,
        replication: &Replication,
        file_systems: &[Vec<&LogDirectory>],
        report: &mut LoadReport,
    ) {
        let copies = replication.partitions.moves.future_replicas();
        for (disk, directories) in report.disks.iter_mut().zip(file_systems) {
            let own = copies.iter().filter(|copy| directories.iter().any(|one| one.path == copy.directory));
            let rests = own.filter_map(|copy| {
                self.replicas.get(&copy.current.partition)?.bytes.checked_sub(copy.size_bytes)
            });
            let bytes = rests.sum::<u64>();
            // A disk without free bytes would count as full.
            disk.free_bytes -= bytes.min(disk.free_bytes.saturating_sub(1));
            directories.iter().for_each(|directory| directory.reserve(bytes));
        }
    }

    /// Returns `None` if the free space of a disk is unknown.
    fn measure(
        &mut self,
        replication: &Replication,
        file_systems: &[Vec<&LogDirectory>],
        settings: &Settings,
    ) -> Option<LoadReport> {
        let node = &replication.node;
        let (reserve, cordoned) = (node.value(QUORATE_LOG_RESERVE_BYTES), node.value(CORDONED_LOG_DIRS));
        let is_cordoned = |directory: &LogDirectory| cordon::includes(&cordoned, &directory.path);
        let (mut report, image) = (LoadReport::default(), node.image_arc());
        report.has_offline_disk = replication.storage.dirs.has_offline();
        for directories in file_systems {
            let open = directories.iter().min_by_key(|directory| is_cordoned(directory))?;
            let free_bytes = node.runtime.disk.free_bytes(&open.path).ok()?.saturating_sub(reserve);
            let free_bytes = if open.shared.health.is_full() { 0 } else { free_bytes };
            let mut disk = DiskReport::new(open.path.display().to_string(), free_bytes, is_cordoned(open));
            // Containers share the boot id of their host. Two equal disks of one host only get their copies later.
            let mut hasher = DefaultHasher::new();
            (node.runtime.disk.boot_id().ok(), node.runtime.disk.total_bytes(&open.path).ok())
                .hash(&mut hasher);
            disk.file_system = hasher.finish();
            report.disks.push(disk);
        }
        let mut available = Vec::from_iter(report.disks.iter().map(|disk| disk.free_bytes));
        let now = node.runtime.clock.now();
        let seconds = now.since(std::mem::replace(&mut self.measured, now)).as_secs_f64();
        let fading = (-seconds / settings.probation.as_secs_f64()).exp();
        let earlier = std::mem::take(&mut self.replicas);
        for replica in replication.partitions.all() {
            let is_in_sync =
                image.partition(replica.partition).is_some_and(|one| one.isr.contains(&node.id()));
            let meter = Meter::next(earlier.get(&replica.partition), &replica, is_in_sync, (seconds, fading));
            self.replicas.insert(replica.partition, meter);
            let at = file_systems
                .iter()
                .position(|all| all.iter().any(|one| replica.is_synced_by(&one.sync_queue)));
            if let Some((disk, available)) =
                at.and_then(|at| report.disks.get_mut(at).zip(available.get_mut(at)))
            {
                let copy = AutomaticMove::of(&image, replica.partition).filter(|_| !is_in_sync);
                *available =
                    available.saturating_sub(copy.map_or(0, |copy| copy.bytes.saturating_sub(meter.bytes)));
                let rates = meter.traffic.map(|bytes| (bytes / meter.seconds.max(f64::EPSILON)) as u64);
                disk.add((&replica.topic, replica.partition.index), meter.bytes, rates);
            }
        }
        for ((disk, directories), available) in report.disks.iter().zip(file_systems).zip(available) {
            for directory in directories {
                directory.is_filling.store(disk.space().is_filling(), Ordering::Relaxed);
                directory.available_bytes.store(available, Ordering::Relaxed);
            }
        }
        report.mark_tiered(&|name| {
            image.topic(name).is_some_and(|topic| image.tiered.epoch(topic.id).is_some())
        });
        Some(report)
    }
}

impl Meter {
    fn next(
        earlier: Option<&Self>,
        replica: &Replica,
        is_in_sync: bool,
        (seconds, fading): (f64, f64),
    ) -> Self {
        let counts = replica.traffic.counts();
        let counted = [counts.produced_bytes + counts.replication_bytes_in, counts.fetched_bytes];
        let bytes = replica.inspect_log(|log, _| log.size_bytes()).ok();
        let bytes = bytes.or(earlier.map(|earlier| earlier.bytes)).unwrap_or(0);
        let Some(earlier) = earlier.filter(|earlier| earlier.is_in_sync && is_in_sync) else {
            return Self { bytes, is_in_sync, counted, ..Self::default() };
        };
        let mut traffic = earlier.traffic;
        for ((traffic, now), before) in traffic.iter_mut().zip(counted).zip(earlier.counted) {
            *traffic = *traffic * fading + now.saturating_sub(before) as f64;
        }
        Self { bytes, is_in_sync, counted, traffic, seconds: earlier.seconds * fading + seconds }
    }
}

/// Groups the log directories that are not offline by their file systems.
fn file_systems(replication: &Replication) -> Vec<Vec<&LogDirectory>> {
    let (disk, mut groups) = (&replication.node.runtime.disk, Vec::<Vec<&LogDirectory>>::new());
    for directory in replication.storage.dirs.online() {
        let is_shared =
            |other: &&LogDirectory| disk.is_same_file_system(&directory.path, &other.path).unwrap_or(false);
        match groups.iter_mut().find(|group| group.first().is_some_and(is_shared)) {
            Some(group) => group.push(directory),
            None => groups.push(vec![directory]),
        }
    }
    groups
}
