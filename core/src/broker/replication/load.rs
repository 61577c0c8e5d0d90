//! Measures the sizes and the traffic of the replicas for the balancer, and relieves a filling disk by the other ones.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use prost::Message as _;

use super::Replication;
use crate::{
    broker::storage::{MeasuredLoad, layout::log_directory::LogDirectory},
    ids::PartitionId,
    metadata::{
        balancer::{self, Settings},
        configs::keys::{CORDONED_LOG_DIRS, QUORATE_LOG_RESERVE_BYTES},
        cordon,
    },
    partition::replica::Replica,
    planner::{DiskReport, LoadReport, relieve_disks},
    runtime::Moment,
};

/// The measurements of one replica. Each array has the writes and the reads.
#[derive(Clone, Copy, Default)]
struct Meter {
    bytes: u64,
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
    let (mut meters, mut moved_at) = (Meters { replicas: BTreeMap::new(), measured: clock.now() }, None);
    let mut applied = node.applied();
    loop {
        let settings = Settings::of(&node.image());
        // Before that, a size of 0 would be wrong.
        let is_loaded = replication.partitions.are_logs_loaded();
        if let Some(report) = is_loaded.then(|| meters.measure(&replication, &settings)).flatten() {
            let [report_bytes, summary] = [&report, &report.summary()].map(|one| one.encode_to_vec().into());
            let load = MeasuredLoad { measured: meters.measured, report: report_bytes, summary };
            replication.storage.load.store(Some(Arc::new(load)));
            if replication.partitions.moves.is_any_requested() {
                moved_at = Some(clock.now());
            } else if report.has_full_disk()
                || moved_at.is_none_or(|at| clock.now().since(at) >= settings.settling_time())
            {
                moved_at = relieve(&replication, &report, &settings).then(|| clock.now()).or(moved_at);
            }
        }
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = clock.sleep(if is_loaded { settings.interval } else { settings.interval / 10 }) => {}
            _ = applied.wait_for(|_| Settings::of(&node.image()).interval < settings.interval) => {}
        }
    }
}

/// Requests moves between the disks. Returns whether there are any.
fn relieve(replication: &Replication, report: &LoadReport, settings: &Settings) -> bool {
    let node = &replication.node;
    if !balancer::is_enabled(&node.image(), node.runtime.clock.wall_ms()) {
        return false;
    }
    let requested = relieve_disks(report).into_iter().filter(|one| {
        let rate = settings.throttled_rate.saturating_add(one.write_rate);
        let is_requested =
            replication.relieve_log_dir((&one.topic, one.index), Path::new(&one.to), rate).is_some();
        if is_requested {
            tracing::info!(
                "the balancer moves {}-{} to {}: {} is filling",
                one.topic,
                one.index,
                one.to,
                one.from
            );
        }
        is_requested
    });
    requested.count() > 0
}

impl Meters {
    /// Returns `None` if the free space of a disk is unknown.
    fn measure(&mut self, replication: &Replication, settings: &Settings) -> Option<LoadReport> {
        let node = &replication.node;
        let (reserve, cordoned) = (node.value(QUORATE_LOG_RESERVE_BYTES), node.value(CORDONED_LOG_DIRS));
        let is_cordoned = |directory: &LogDirectory| cordon::includes(&cordoned, &directory.path);
        let (mut report, file_systems) = (LoadReport::default(), file_systems(replication));
        for directories in &file_systems {
            let open = directories.iter().min_by_key(|directory| is_cordoned(directory))?;
            let free_bytes = node.runtime.disk.free_bytes(&open.path).ok()?.saturating_sub(reserve);
            let free_bytes = if open.shared.health.is_full() { 0 } else { free_bytes };
            report.disks.push(DiskReport::new(
                open.path.display().to_string(),
                free_bytes,
                is_cordoned(open),
            ));
        }
        let now = node.runtime.clock.now();
        let seconds = now.since(std::mem::replace(&mut self.measured, now)).as_secs_f64();
        let fading = (-seconds / settings.probation.as_secs_f64()).exp();
        let earlier = std::mem::take(&mut self.replicas);
        for replica in replication.partitions.all() {
            let meter = Meter::next(earlier.get(&replica.partition), &replica, seconds, fading);
            self.replicas.insert(replica.partition, meter);
            let at = file_systems
                .iter()
                .position(|all| all.iter().any(|one| replica.is_synced_by(&one.sync_queue)));
            if let Some(disk) = at.and_then(|at| report.disks.get_mut(at)) {
                let rates = meter.traffic.map(|bytes| (bytes / meter.seconds.max(f64::EPSILON)) as u64);
                disk.add((&replica.topic, replica.partition.index), meter.bytes, rates);
            }
        }
        for (disk, directories) in report.disks.iter().zip(&file_systems) {
            directories
                .iter()
                .for_each(|one| one.is_filling.store(disk.space().is_filling(), Ordering::Relaxed));
        }
        Some(report)
    }
}

impl Meter {
    fn next(earlier: Option<&Self>, replica: &Replica, seconds: f64, fading: f64) -> Self {
        let counts = replica.traffic.counts();
        let counted = [counts.produced_bytes + counts.replication_bytes_in, counts.fetched_bytes];
        let bytes = replica.inspect_log(|log, _| log.size_bytes()).ok();
        let Some(earlier) = earlier else {
            return Self { bytes: bytes.unwrap_or(0), counted, ..Self::default() };
        };
        let mut traffic = earlier.traffic;
        for ((traffic, now), before) in traffic.iter_mut().zip(counted).zip(earlier.counted) {
            *traffic = *traffic * fading + now.saturating_sub(before) as f64;
        }
        Self {
            bytes: bytes.unwrap_or(earlier.bytes),
            counted,
            traffic,
            seconds: earlier.seconds * fading + seconds,
        }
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
