//! Relieves a filling disk by the other ones of its broker.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::atomic::Ordering,
};

use super::Replication;
use crate::{
    broker::storage::layout::log_directory::LogDirectory,
    metadata::balancer::{self, Settings},
    planner::{LoadReport, relieve_disks},
    runtime::Moment,
};

/// Requests moves between the disks. `gave_at` has the last time at which a move was taking a replica from each log directory:
/// deleted files keep their space for a while, unless the disk is full.
pub(super) fn relieve(
    replication: &Replication,
    file_systems: &[Vec<&LogDirectory>],
    report: &mut LoadReport,
    gave_at: &mut BTreeMap<PathBuf, Moment>,
) {
    let (node, requested) = (&replication.node, replication.partitions.moves.requested());
    let (settings, now) = (Settings::of(&node.image()), node.runtime.clock.now());
    report.disk_moves = requested.iter().filter(|(.., is_automatic)| *is_automatic).count() as u64;
    gave_at.retain(|_, at| now.since(*at) < settings.settling_time());
    gave_at.extend(requested.iter().map(|(from, ..)| (from.clone(), now)));
    if !balancer::is_enabled(&node.image(), node.runtime.clock.wall_ms()) {
        return;
    }
    let is_busy = |directory: &&LogDirectory| {
        requested.iter().any(|(from, to, _)| [from, to].contains(&&directory.path))
            || (gave_at.contains_key(&directory.path) && !directory.shared.health.is_full())
    };
    let available = |at: usize| {
        let directories = file_systems.get(at).filter(|all| !all.iter().any(is_busy))?;
        directories.iter().map(|one| one.available_bytes.load(Ordering::Relaxed)).min()
    };
    for one in relieve_disks(report, &available) {
        if replication.relieve_log_dir((&one.topic, one.index), Path::new(&one.to), one.write_rate).is_some()
        {
            report.disk_moves += 1;
            gave_at.insert(one.from.into(), now);
        }
    }
}
