//! Plans the generation that follows the loss of the metadata log: from the reports of the nodes, or from a backup.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::NodeId;
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use uuid::Uuid;

use super::{
    generation::{Generation, Loss},
    image::Image,
    report::{NodeReport, Stage},
    restore::{self, RestoreError},
};

/// Generations that may have begun since a backup, without a trace on the nodes that restore it. Each takes a gap of leader
/// epochs, whose range is enough for 200 restores.
const GENERATIONS_SINCE_BACKUP: u64 = 9;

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
        "node {0} belongs to another cluster: correct the configuration, or empty the directories of that node"
    )]
    OtherCluster(i32),
    #[error(
        "node {node} has seen another generation {seen}: use the same backup, backend, voters and options on every \
         controller. To restore again, add --generation {} on all of them", seen.saturating_add(1)
    )]
    NumberInUse { node: i32, seen: u64 },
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
    decide(next, image, log, Loss { survivors, absent, ..Loss::default() })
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
    // Each skipped generation may have followed a loss.
    let skipped = number.checked_sub(first.number).ok_or(RestoreError::Generation(first.number - 1))?;
    let next = Generation { number, losses: first.losses.saturating_add(skipped), ..first };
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

/// As [`super::generation::losses`], for the generation that a node is in.
#[must_use]
pub fn losses(report: &NodeReport) -> u64 {
    report.generation.as_ref().map_or(report.number.saturating_sub(1), |generation| generation.losses)
}
