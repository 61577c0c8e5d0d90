//! No acknowledged record that has survived on a disk is destroyed, whatever commands an operator runs. It may be in a replica, in
//! a stray directory or in the bucket, so the check reads the disks and not the logs.

use std::{collections::BTreeSet, path::Path};

use quorate_consensus::{
    NodeId,
    ids::TopicId,
    runtime::{Disk as _, Moment, read_file},
};
use quorate_core::{
    broker::ControllerLocation,
    metadata::{Image, generation::losses},
};

use super::{Violation, ensure};
use crate::{
    cluster::SimulatedCluster,
    node::Machine,
    topics::{BRIEF, ORDERS},
};

/// The length of the [suffix](crate::topics::value_suffix) of a value after its `@`.
const SUFFIX_BYTES: usize = 8;

/// State of the check.
#[derive(Default)]
pub(crate) struct SurvivingRecords {
    /// The topics that keep their records, and the time from which they do.
    kept: BTreeSet<(TopicId, Moment)>,
    /// The values that had their only copies on disks that were replaced.
    lost: BTreeSet<String>,
    /// The time of the first fork of the history: a rival has served, or the store was rewound. Two producers may then get the same
    /// id, and the batch of one is acknowledged as a duplicate of the other's. So later records count only if they are `observed`.
    fork: Option<Moment>,
    observed: BTreeSet<String>,
}

/// Returns whether [`BRIEF`] exists and has no limit of its retention.
pub(crate) fn is_retention_raised(image: &Image) -> bool {
    image
        .topic(BRIEF.name)
        .is_some_and(|topic| topic.configs.get("retention.ms").is_some_and(|ms| &**ms == "-1"))
}

impl SurvivingRecords {
    /// Protects the later records of [`BRIEF`], whose retention all nodes have raised as `image` has.
    pub(crate) fn protect(&mut self, image: &Image, now: Moment) {
        self.kept.extend(image.topic(BRIEF.name).map(|topic| (topic.id, now)));
    }

    /// Follows the topics of the running nodes.
    pub(crate) fn observe(&mut self, cluster: &SimulatedCluster) {
        for process in cluster.machines.values().filter_map(|machine| machine.process.as_ref()) {
            let image = process.broker.image();
            self.kept.extend(image.topic(ORDERS.name).map(|topic| (topic.id, Moment::default())));
            // A node whose image is not beyond the rewound log cannot detect the loss, and applies the old retention.
            let is_active =
                matches!(*process.broker.controller_location().borrow(), ControllerLocation::Local { .. });
            if is_active && losses(&image) == 0 && !is_retention_raised(&image) {
                self.kept.retain(|(id, _)| image.topic(BRIEF.name).is_none_or(|topic| topic.id != *id));
            }
        }
    }

    /// Records the values on the disks, if the history has forked.
    pub(crate) fn observe_disks(&mut self, cluster: &SimulatedCluster, fork: Option<Moment>) {
        self.fork = fork;
        self.observed.extend(cluster.machines.values().filter(|_| fork.is_some()).flat_map(values));
    }

    /// Called before a disk is replaced.
    pub(crate) fn lose_disk(&mut self, cluster: &SimulatedCluster, node: NodeId) {
        let (lost, others): (Vec<_>, Vec<_>) =
            cluster.machines.values().partition(|machine| machine.node == node);
        let remaining: BTreeSet<String> = others.into_iter().flat_map(values).collect();
        self.lost.extend(lost.into_iter().flat_map(values).filter(|value| !remaining.contains(value)));
    }

    pub(crate) fn check(&self, cluster: &SimulatedCluster) -> Result<(), Violation> {
        let mut stored: BTreeSet<String> = cluster.machines.values().flat_map(values).collect();
        for store in cluster.shared.tiering.iter().map(|tiering| &tiering.store) {
            let segments = store.changes(0).into_iter().filter(|change| change.key.ends_with(".log"));
            stored.extend(
                segments.filter_map(|change| store.object(&change.key)).flat_map(|bytes| find_values(&bytes)),
            );
        }
        let history = cluster.history.lock();
        for (topic, since) in &self.kept {
            let outcomes = history.outcomes.get(topic).into_iter().flatten();
            let destroyed: Vec<_> = outcomes
                .filter(|one| one.error.is_none() && one.invoked.unsigned_abs() >= since.0)
                .filter(|one| {
                    self.fork.is_none_or(|fork| one.answered.unsigned_abs() < fork.0)
                        || self.observed.contains(&one.value)
                })
                .filter(|one| !stored.contains(&one.value) && !self.lost.contains(&one.value))
                .collect();
            ensure!(
                47,
                destroyed.is_empty(),
                "{} acknowledged records of topic {topic} are on no disk, from {:?} to {:?}",
                destroyed.len(),
                destroyed.first(),
                destroyed.last()
            );
        }
        Ok(())
    }
}

/// Returns the values in the segments of a machine. Those of a stopped one may be in its WAL.
fn values(machine: &Machine) -> Vec<String> {
    let list = |dir: &Path| {
        let names = machine.disk.list(dir).unwrap_or_default();
        names.iter().filter(|name| !name.ends_with("-delete")).map(|name| dir.join(name)).collect::<Vec<_>>()
    };
    let has_extension = |path: &Path, extension: &str| path.extension().is_some_and(|own| own == extension);
    let entries = Vec::from_iter(
        machine.entries().into_iter().filter(|(name, _)| !name.ends_with("-delete")).map(|(_, path)| path),
    );
    let wals = entries.iter().filter(|path| has_extension(path, "wal") && machine.process.is_none()).cloned();
    let segments = entries.iter().flat_map(|dir| list(dir)).filter(|path| has_extension(path, "log"));
    let files = segments.chain(wals).filter_map(|path| read_file(&machine.disk, &path, u64::MAX).ok());
    files.flat_map(|bytes| find_values(&bytes)).collect()
}

/// Finds the values of the producers, such as `p2-17@0c1e47aa`.
fn find_values(bytes: &[u8]) -> Vec<String> {
    let separators = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'@');
    let value = |(at, _): (usize, &u8)| {
        let start = bytes.get(..at)?.iter().rposition(|byte| !byte.is_ascii_digit() && *byte != b'-')?;
        String::from_utf8(bytes.get(start..=at + SUFFIX_BYTES)?.to_vec()).ok()
    };
    separators.filter_map(value).collect()
}
