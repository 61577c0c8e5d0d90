//! Plans the generation that follows the loss of the metadata log: from the reports of the nodes, or from a backup.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::NodeId;
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use uuid::Uuid;

use super::{
    generation::{self, Generation, Loss, Origin},
    image::Image,
    report::{NodeReport, Stage},
    restore::{self, RestoreError},
};

/// Generations that may have begun since a backup, without a trace on the nodes that restore it. Each takes a gap of leader
/// epochs, whose range is enough for 200 restores.
pub(crate) const GENERATIONS_SINCE_BACKUP: u64 = 9;

/// The backend of the new generation.
#[derive(Clone, Debug, Default)]
pub struct NewLog {
    /// See [`Generation::backend`].
    pub backend: String,
    /// See [`Generation::kind`].
    pub kind: String,
    /// The controllers that may become voters, with their listeners.
    pub controllers: BTreeMap<NodeId, String>,
}

/// No generation may begin.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum RecoveryError {
    #[error(
        "the metadata log is not lost: node {reporter} has node {controller} as its active controller, so a majority or \
         etcd still runs. Start this node, or replace it if its files are lost"
    )]
    ControllerIsActive { reporter: i32, controller: i32 },
    #[error(
        "the metadata log is not lost: the voters {0:?} are a majority. Start this node. If no controller is elected then, \
         restart the others with 'quorate server --recovery FILE', and repeat this command"
    )]
    MajorityRemains(Vec<i32>),
    #[error(
        "node {0} belongs to another cluster: stop it, or correct the configuration. If it has no records that you need, empty \
         its directories"
    )]
    OtherCluster(i32),
    #[error(
        "node {node} has seen another generation {seen}: use the same backup, backend, voters and options on every \
         controller. To restore again, add --generation {} on all of them", seen.saturating_add(1)
    )]
    NumberInUse { node: i32, seen: u64 },
    #[error(
        "this node has run in generation {own} of another recovery or restore, so its logs may have other records under the \
         cluster's leader epochs. If the controllers have restored a backup again, stop all nodes, restore it with --generation \
         {unused}, and repeat this command. Otherwise copy the records that you need, and start this node with empty directories"
    )]
    OtherHistory { own: u64, unused: u64 },
    #[error(transparent)]
    Image(#[from] RestoreError),
}

/// Returns the node with the newest image; the first of several.
#[must_use]
pub fn newest(reports: &[NodeReport]) -> Option<&NodeReport> {
    reports.iter().rev().filter(|report| report.image_generation > 0).max_by_key(|report| report.index)
}

/// Checks that the voters of a Raft backend which have their logs are no majority. A stopped node with its log counts as
/// [`Stage::Running`].
///
/// # Errors
/// [`RecoveryError::ControllerIsActive`], [`RecoveryError::MajorityRemains`].
pub fn check_no_majority(reports: &[NodeReport]) -> Result<(), RecoveryError> {
    reports.iter().try_for_each(check_no_controller)?;
    let number = reports.iter().map(|report| report.number).max();
    let with_log = reports.iter().filter(|report| {
        report.is_controller
            && report.stage != Stage::Recovery
            && report.image_generation > 0
            && Some(report.number) == number
    });
    let listing = with_log.clone().filter(|report| !report.voters.is_empty());
    let Some(NodeReport { voters, .. }) = listing.max_by_key(|report| report.index) else { return Ok(()) };
    let remaining: Vec<i32> = with_log.map(|one| one.node).filter(|node| voters.contains_key(node)).collect();
    if remaining.len() * 2 > voters.len() { Err(RecoveryError::MajorityRemains(remaining)) } else { Ok(()) }
}

/// Returns the generation that continues `image`, the [`newest`] one. `reports` are those of all nodes that have responded,
/// and of the stopped one that recovers. The controllers among them become the voters.
///
/// # Errors
/// [`RecoveryError`].
pub fn plan_recovery(
    reports: &[NodeReport],
    image: &Image,
    mut log: NewLog,
    id: Uuid,
) -> Result<Generation, RecoveryError> {
    let mut next = Generation { id, ..Generation::after(image).ok_or(RestoreError::NotBootstrapped)? };
    for report in reports {
        check_cluster(report, next.cluster)?;
        check_no_controller(report)?;
        next.number = next.number.max(highest_number(report).saturating_add(1));
        next.losses = next.losses.max(losses(report));
    }
    let report_of = |node: &NodeId| reports.iter().find(|report| report.node == node.0);
    let nodes = image.brokers.keys().chain(log.controllers.keys()).copied();
    let absent = nodes.filter(|node| report_of(node).is_none()).collect();
    let survivors =
        reports.iter().filter(|one| !one.cluster.is_empty()).map(|one| NodeId(one.node)).collect();
    log.controllers.retain(|node, _| report_of(node).is_some_and(|report| report.is_controller));
    // A restore that has never started has left its backup as the image.
    let records = reports.iter().filter_map(|report| report.generation.as_ref());
    let is_from_backup = records
        .filter(|record| record.follows_loss() && record.origin == Some(Origin::of(image)))
        .any(|record| record.loss.as_ref().is_some_and(|loss| loss.is_from_backup));
    decide(next, image, log, Loss { survivors, absent, is_from_backup, ..Loss::default() })
}

/// Returns the generation that continues the image of a backup. Each controller computes it alone, so it depends on no
/// node's state. `number` replaces the default.
///
/// # Errors
/// [`RecoveryError::Image`].
pub fn plan_restore(
    image: &Image,
    mut log: NewLog,
    absent: BTreeSet<NodeId>,
    number: Option<u64>,
) -> Result<Generation, RecoveryError> {
    let first = Generation::after(image).ok_or(RestoreError::NotBootstrapped)?;
    let number = number.unwrap_or(first.number.saturating_add(GENERATIONS_SINCE_BACKUP));
    if number < first.number {
        return Err(RestoreError::Generation(first.number - 1).into());
    }
    // Every number between the first and this one counts as a loss, also those of the backup's switches: the restore of an
    // older backup has counted them. So a higher number always has higher epochs and producer ids.
    let next = Generation { number, losses: number.saturating_sub(2), ..first };
    log.controllers.retain(|node, _| !absent.contains(node));
    let decided = decide(next, image, log, Loss { absent, is_from_backup: true, ..Loss::default() })?;
    // Controllers whose configurations differ must not start two logs in one etcd.
    let shared =
        Generation { cluster: decided.cluster, number, origin: decided.origin, ..Generation::default() };
    let id = Sha256::digest(shared.encode()).first_chunk().copied().unwrap_or_default();
    Ok(Generation { id: Uuid::from_bytes(id), ..decided })
}

/// Checks that a restored generation can replace the one that a node is in.
///
/// # Errors
/// [`RecoveryError`].
pub fn check_replaces(restored: &Generation, report: &NodeReport) -> Result<(), RecoveryError> {
    check_cluster(report, restored.cluster)?;
    match highest_number(report) {
        seen if seen >= restored.number => Err(RecoveryError::NumberInUse { node: report.node, seen }),
        _ => check_no_controller(report),
    }
}

/// Returns whether a stopped node must give up its `image` to enter `running`, the generation of the cluster.
///
/// # Errors
/// [`RecoveryError::OtherCluster`], [`RecoveryError::OtherHistory`].
pub fn has_to_rejoin(own: &NodeReport, image: &Image, running: &Generation) -> Result<bool, RecoveryError> {
    check_cluster(own, running.cluster)?;
    if losses(own) < running.losses {
        return Ok(true);
    }
    // Two restores of one backup differ only in their logs.
    let is_other_log =
        own.image_generation == running.number && running.log_id.is_some_and(|id| id != image.log_id);
    if !is_other_log && own.generation.as_ref().and_then(|own| own.loss.as_ref()) == running.loss.as_ref() {
        return Ok(false);
    }
    // A recovery that has never run has left no records.
    if own.image_generation < own.number && generation::losses(image) < running.losses {
        return Ok(true);
    }
    let unused = highest_number(own).max(running.number).saturating_add(1);
    Err(RecoveryError::OtherHistory { own: own.number, unused })
}

fn decide(next: Generation, image: &Image, log: NewLog, loss: Loss) -> Result<Generation, RecoveryError> {
    let next = Generation { backend: log.backend, kind: log.kind, voters: log.controllers, ..next };
    let mut decided = next.decide_after_loss(image, BTreeSet::new()).ok_or(RestoreError::Exhausted)?;
    decided.loss = Some(Loss { number: decided.number, origin: image.index, ..loss });
    // The leader of the new log must not be the first to find that a range is exhausted.
    restore::first_image(image, &decided)?;
    Ok(decided)
}

fn check_cluster(report: &NodeReport, cluster: Uuid) -> Result<(), RecoveryError> {
    let is_other = !report.cluster.is_empty() && report.cluster != cluster.as_bytes();
    if is_other { Err(RecoveryError::OtherCluster(report.node)) } else { Ok(()) }
}

fn check_no_controller(report: &NodeReport) -> Result<(), RecoveryError> {
    let error = |controller| RecoveryError::ControllerIsActive { reporter: report.node, controller };
    report.controller.map(error).map_or(Ok(()), Err)
}

/// Attempts of switches count, because their files and keys may exist.
fn highest_number(report: &NodeReport) -> u64 {
    let prepared = report.target.iter().map(|target| target.number);
    prepared.chain(report.switch.iter().map(|switch| switch.target.number)).fold(report.number, u64::max)
}

/// As [`generation::losses`], for the generation that a node is in.
#[must_use]
pub fn losses(report: &NodeReport) -> u64 {
    report.generation.as_ref().map_or(report.number.saturating_sub(1), |generation| generation.losses)
}
