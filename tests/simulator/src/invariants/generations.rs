//! Invariants of the generations of the metadata log: one log accepts commands at a time, and each continues the last.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::NodeId;
use quorate_core::{
    log::Unusable,
    metadata::{ApplyResult, Image, adoption::LogState, switch::SwitchStep},
};
use uuid::Uuid;

use super::{Violation, ensure, records::running};
use crate::{
    cluster::SimulatedCluster,
    expected::{apply_entry, partitions, topic_of},
    logs::{Files, Log},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    /// The newest image of each log that a barrier has ended, by the id of its generation.
    ended: BTreeMap<Uuid, Arc<Image>>,
    /// The last generation that was finalized.
    finalized: u64,
    /// The last image of the latest lost log.
    lost: Option<Image>,
    /// The directories that nodes have set aside since then.
    strays: BTreeSet<(NodeId, String)>,
}

/// Checks two successive images.
pub(super) fn step(
    cluster: &mut SimulatedCluster,
    before: &Image,
    after: &Arc<Image>,
) -> Result<(), Violation> {
    let position = |image: &Image| (image.index, image.epoch, image.next_producer_id);
    let is_adoption = before.log_id != after.log_id;
    ensure!(
        44,
        after.index > before.index
            && after.epoch.0 >= before.epoch.0 + u64::from(is_adoption)
            && after.next_producer_id >= before.next_producer_id,
        "index, epoch and next producer id are {:?} after {:?}",
        position(after),
        position(before)
    );
    if is_adoption {
        cluster.counts.generations += 1;
        ensure!(
            43,
            content(before) == content(after),
            "the image at {} differs from that at its barrier",
            after.index
        );
    }
    let observed = &mut cluster.checker.generations;
    match after.switch.as_deref().map(|switch| (switch.step, switch.target.number)) {
        Some((SwitchStep::Barrier, _)) => {
            let id = after.generation.as_ref().map_or(Uuid::nil(), |source| source.id);
            observed.ended.insert(id, after.clone());
        }
        Some((SwitchStep::Finalized, number)) => observed.finalized = number,
        _ => {}
    }
    Ok(())
}

/// Compares the first image after a recovery with the last one of the lost log, which no survivor may have had.
pub(super) fn step_over_loss(
    cluster: &mut SimulatedCluster,
    lost: &Image,
    first: &Image,
) -> Result<(), Violation> {
    cluster.counts.generations += 1;
    // The numbers of lost attempts may be used again.
    cluster.history.lock().switches.cancelled.clear();
    cluster.checker.generations = Observed { lost: Some(lost.clone()), ..Observed::default() };
    let position = |image: &Image| (image.index, image.epoch, image.next_producer_id);
    ensure!(
        44,
        first.index > lost.index
            && first.epoch > lost.epoch
            && first.next_producer_id >= lost.next_producer_id,
        "index, epoch and next producer id are {:?} after the loss of {:?}",
        position(first),
        position(lost)
    );
    for (id, old) in partitions(lost) {
        let Some(new) = first.partition(id) else { continue };
        let grows = new.leader_epoch >= old.leader_epoch && new.partition_epoch >= old.partition_epoch;
        ensure!(44, grows, "{id}: {new:?} follows the loss of {old:?}");
    }
    Ok(())
}

/// Returns an image without the fields that belong to its log.
fn content(image: &Image) -> Image {
    let Image { log_id, index, epoch, chain, .. } = Image::default();
    let mut bootstrap = image.bootstrap;
    bootstrap.iter_mut().for_each(|bootstrap| bootstrap.generation = 0);
    let (generation, switch, controller, isolated_controller) = (None, None, None, None);
    Image {
        log_id,
        index,
        epoch,
        chain,
        bootstrap,
        generation,
        switch,
        controller,
        isolated_controller,
        ..image.clone()
    }
}

pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    for log in cluster.shared.logs.all() {
        let number = log.record.number;
        if cluster.expected.is_decided(&log.record) {
            check_ended(cluster, &log)?;
            check_files(cluster, &log)?;
            let is_cancelled = cluster.history.lock().switches.cancelled.contains(&number);
            ensure!(
                43,
                !is_cancelled || log.record.follows_loss(),
                "generation {number} has begun, although its cancellation was acknowledged"
            );
        } else {
            let is_used = matches!(
                cluster.expected.state_of(&log.record),
                LogState::Adopted(_) | LogState::Unusable(_)
            );
            ensure!(42, !is_used, "the log of generation {number} is in use, but its source has no barrier");
        }
    }
    // Later images keep them, because those are the result of the log.
    let image = cluster.expected.newest();
    for group in std::mem::take(&mut cluster.history.lock().configured_groups) {
        cluster.counts.changes += 1;
        // The response to a change of a lost log may arrive after the recovery.
        let mut images = cluster.checker.generations.lost.iter().chain([&*image]);
        ensure!(
            43,
            images.any(|image| image.group_configs.contains_key(&*group)),
            "the acknowledged config of group {group} is lost"
        );
    }
    Ok(())
}

/// After a loss, a follower sets a diverging log aside and copies the leader's. Other checks must not compare the two.
pub(super) fn forget_stray_logs(cluster: &mut SimulatedCluster) {
    if cluster.checker.generations.lost.is_none() {
        return;
    }
    for one in running(cluster) {
        if one.replica.with_log(|log, _| matches!(log.unusable(), Some(Unusable::Diverged(_)))) {
            cluster.checker.restarts.forget_replica(&(one.node, one.replica.partition));
        }
    }
    let image = cluster.expected.newest();
    for (&node, machine) in &cluster.machines {
        let names = Vec::from_iter(machine.entries().into_iter().map(|(name, _)| name));
        let strays = names.iter().filter(|name| name.ends_with("-stray"));
        for name in strays.filter(|name| cluster.checker.generations.strays.insert((node, (*name).clone()))) {
            let mut ids = partitions(&image).map(|(id, _)| id);
            let id = ids.find(|id| {
                topic_of(&image, *id)
                    .is_some_and(|topic| name.starts_with(&format!("{}-{}.", topic.name, id.index)))
            });
            let Some(id) = id else { continue };
            cluster.checker.records.forget_replica(&(node, id));
            cluster.checker.restarts.forget_replica(&(node, id));
        }
    }
}

/// A log rejects every command after its barrier.
fn check_ended(cluster: &mut SimulatedCluster, log: &Log) -> Result<(), Violation> {
    let Some(image) = cluster.checker.generations.ended.get_mut(&log.record.id) else { return Ok(()) };
    for (index, epoch, data) in
        log.consensus.entries(image.base().backend_index(image.index).unwrap_or_default())
    {
        let (next, result) = apply_entry(image, index, epoch, &data)?;
        let number = log.record.number;
        ensure!(
            42,
            !matches!(result, ApplyResult::Applied(_)),
            "generation {number} accepts entry {index} after its barrier"
        );
        cluster.counts.late_commands += u64::from(!data.is_empty());
        *image = next;
    }
    Ok(())
}

/// A node removes the files of a log only after a later one is finalized, and never needs them again.
fn check_files(cluster: &SimulatedCluster, log: &Log) -> Result<(), Violation> {
    let (number, finalized) = (log.record.number, cluster.checker.generations.finalized);
    for (node, files) in &log.files {
        ensure!(
            45,
            *files == Files::Present || (*files == Files::Removed && number < finalized),
            "the files of generation {number} on node {node} are {files:?}; the last finalized one is {finalized}"
        );
    }
    Ok(())
}

/// Describes a switch that has not ended, or the files that one has left.
pub(super) fn not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let switch = cluster.expected.newest().switch.clone();
    if cluster.history.lock().switches.is_running {
        return Some(format!("the operator has not finalized the last switch: {switch:?}"));
    }
    let finalized = cluster.checker.generations.finalized;
    cluster.shared.logs.all().iter().filter(|log| log.record.number < finalized).find_map(|log| {
        let (node, _) = log.files.iter().find(|(_, files)| **files != Files::Removed)?;
        Some(format!("node {node} has not removed the files of generation {}", log.record.number))
    })
}
