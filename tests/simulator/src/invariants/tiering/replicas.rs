//! Invariants 71 and 74: the leader continues the log in the bucket, and the state of each replica in the ISR is that of the
//! whole log, wherever its own files begin.

use std::collections::BTreeMap;

use quorate_core::{
    log::producer_states::ProducerState,
    metadata::mirror::EPOCH_DISTANCE_MIN,
    protocol::batch::{BatchHeader, Batches},
};

use super::{WholeLog, bucket, log_starts::retired_end};
use crate::{
    Violation,
    cluster::SimulatedCluster,
    invariants::{ensure, records::RunningReplica},
};

pub(super) fn check_leader(cluster: &SimulatedCluster, log: &WholeLog) -> Result<(), Violation> {
    let Some(manifest) = bucket::manifest(cluster, log.id()) else { return Ok(()) };
    let (name, node, end) = (log.name(), log.leader.node, log.leader.progress.log_end);
    ensure!(
        71,
        end >= manifest.end(),
        "{name}: leader {node} ends at {end}, the manifest at {}",
        manifest.end()
    );
    let stored = bucket::batches(cluster, manifest);
    let stored = Batches::of(&stored).map_while(Result::ok);
    let stored: BTreeMap<_, _> = stored.map(|batch| (batch.header().last_offset(), batch.bytes())).collect();
    for batch in Batches::of(&log.local).map_while(Result::ok) {
        let header = batch.header();
        let is_tiered = (manifest.log_start()..manifest.end()).contains(&header.last_offset());
        let is_equal = stored.get(&header.last_offset()) == Some(&batch.bytes());
        ensure!(
            71,
            is_equal || !is_tiered,
            "{name}: leader {node} has {header:?}, and the bucket another batch"
        );
    }
    Ok(())
}

pub(super) fn check_member(
    cluster: &mut SimulatedCluster,
    log: &WholeLog,
    member: &RunningReplica,
) -> Result<(), Violation> {
    let (now, led) = (member.progress, log.leader.progress);
    // A follower may have other batches above the high watermark.
    let is_prefix = now.leads || now.log_end <= led.high_watermark;
    if now.leader_epoch != led.leader_epoch || !is_prefix || member.replica.may_lack_records() {
        return Ok(());
    }
    let name = format!("{} on node {}", log.name(), member.node);
    let headers = log.batches().map(|batch| *batch.header());
    let headers: Vec<_> =
        headers.filter(|one| (now.log_start..now.log_end).contains(&one.last_offset())).collect();
    let (epochs, producers, local_start) = member
        .replica
        .with_log(|log, producers| (log.epochs().clone(), producers.clone(), log.local_start()));
    // The end of tiering drops the epochs below the local log. If the leader has uploaded those records again, a replica gets
    // their epochs from the manifest when it leads.
    let retired = retired_end(cluster, log.id()).min(local_start);
    // A crash before the checkpoint lowers the log start offset, and the epochs and producers below it stay deleted.
    let deleted = cluster.checker.tiering.log_starts.log_starts.get(&log.id()).copied().unwrap_or_default();
    for header in headers.iter().filter(|header| header.last_offset() >= retired.max(deleted)) {
        let epoch = epochs.epoch_for_offset(header.last_offset());
        ensure!(74, epoch == Some(header.leader_epoch), "{name} has the epoch {epoch:?} for {header:?}");
    }
    // A promotion drops the producers of the source.
    let is_recent = |one: &BatchHeader| {
        cluster.shared.site.is_none() || now.leader_epoch.0 - one.leader_epoch.0 < EPOCH_DISTANCE_MIN / 2
    };
    let last_batches = headers
        .iter()
        .filter(|one| one.has_producer() && is_recent(one) && one.last_offset() >= deleted)
        .map(|one| (one.producer_id, one));
    for (producer, last) in last_batches.collect::<BTreeMap<_, _>>() {
        let state = producers.get(producer);
        let is_current = state
            .map_or(cluster.shared.site.is_some() && last.attributes.is_control(), |state| {
                follows(state, last)
            });
        ensure!(74, is_current, "{name} starts at {local_start}, and has {state:?} after {last:?}");
    }
    let has_copied_tail = member.replica.full_truncations() > 0 && local_start > now.log_start;
    cluster.counts.copied_tails += u64::from(has_copied_tail);
    Ok(())
}

/// Returns whether a batch or a marker is the last one in the state of its producer.
fn follows(state: &ProducerState, last: &BatchHeader) -> bool {
    let is_marker = last.attributes.is_control();
    let last_offset = state.batches().last().map(|batch| batch.last_offset);
    state.epoch == last.producer_epoch
        && (is_marker || last_offset == Some(last.last_offset()))
        && state.transaction_start.is_some() == (last.attributes.is_transactional() && !is_marker)
}
