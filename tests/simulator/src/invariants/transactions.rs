//! Invariants of transactions across partitions: the coordinator acts on committed records, and each transaction ends
//! atomically.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::{Observation, Outcome, TransactionAnomaly, transaction_anomalies};
use quorate_consensus::{NodeId, ids::PartitionId};

use super::{Violation, ensure, records::RunningReplica, scan::LogScan};
use crate::{
    cluster::SimulatedCluster,
    node::TRANSACTION_AGE_MAX,
    topics::{AGAIN, BRIEF, LATEST, LEDGER, OFFSETS, RESTORED, TRANSACTIONS, TRIMMED, Topic},
};

/// Every producer epoch in a response or in a partition is in a committed record of the coordinator. In version 2,
/// the epoch of a marker first appears in the record that decides the outcome.
pub(super) fn check_coordinator(
    cluster: &SimulatedCluster,
    scans: &BTreeMap<PartitionId, Vec<(NodeId, LogScan)>>,
) -> Result<(), Violation> {
    let (image, history) = (cluster.expected.newest(), cluster.history.lock());
    let Some(id) = intact_partition(cluster, &TRANSACTIONS) else { return Ok(()) };
    // A new leader's high watermark may be below that of the previous one until it reaches the start of the epoch.
    let has_high_watermark = |LogScan { progress, epochs, .. }: &LogScan| {
        progress.leads
            && image.partition(id).is_some_and(|partition| partition.leader_epoch == progress.leader_epoch)
            && epochs.last().is_some_and(|epoch| epoch.start <= progress.high_watermark)
    };
    for (node, log) in scans.get(&id).into_iter().flatten().filter(|(_, log)| has_high_watermark(log)) {
        let written = scans.values().flatten().flat_map(|(_, scan)| &scan.transactions.epochs);
        for (producer, epoch) in written.chain(&history.transactions.epochs) {
            let stored = log.stored_epochs.get(producer);
            ensure!(
                32,
                stored >= Some(epoch),
                "epoch {epoch} of producer {producer} is in use, but the coordinator on node {node} has committed {stored:?}"
            );
        }
    }
    Ok(())
}

/// Coordinators end all transactions. Only after a loss of records may a leader have to abort one itself.
pub(super) fn check_age(cluster: &SimulatedCluster, leader: &RunningReplica) -> Result<(), Violation> {
    let (topic, id) = (&leader.replica.topic, leader.replica.partition);
    let hanging = leader.replica.oldest_open_transaction().filter(|open| open.age >= TRANSACTION_AGE_MAX);
    ensure!(
        30,
        hanging.is_none()
            || cluster.expected.losses.has_any(id)
            || cluster.expected.newest().mirrors.state(id.topic).is_some_and(|state| state.is_copy())
            || intact_partition(cluster, &TRANSACTIONS).is_none(),
        "{topic}-{} has the hanging transaction {hanging:?}",
        id.index
    );
    Ok(())
}

/// Compares the outcomes of all transactions with the records and offsets that clients have read.
pub(crate) fn check_history(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let history = &cluster.history.lock().transactions;
    if intact_partition(cluster, &TRANSACTIONS).is_none() {
        return Ok(());
    }
    ensure!(
        28,
        history.zombie_commits.is_empty(),
        "fenced producers have committed {:?}",
        history.zombie_commits
    );
    let is_intact = |id: &PartitionId| !cluster.expected.losses.has_any(*id);
    let observation = |(id, offset, value): &(PartitionId, i64, String)| Observation {
        topic: id.topic.to_string(),
        partition: id.index,
        offset: *offset,
        value: value.clone(),
    };
    let observations: Vec<_> =
        history.observed.iter().filter(|(id, ..)| is_intact(id)).map(observation).collect();
    let observed: BTreeSet<&String> = observations.iter().map(|one| &one.value).collect();
    // These topics may delete a record before a consumer reads it.
    let is_kept = |(topic, id): &(Topic, PartitionId)| {
        ![AGAIN, BRIEF, LATEST, RESTORED, TRIMMED].contains(topic) && is_intact(id)
    };
    let has_offsets = [OFFSETS, LEDGER].iter().all(|topic| intact_partition(cluster, topic).is_some());

    let mut transactions = history.ended.clone();
    for one in &mut transactions {
        one.writes.retain(|value| observed.contains(value) || history.sent.get(value).is_some_and(is_kept));
        if !has_offsets {
            one.group = None;
        } else if history.published.contains(&one.name) {
            ensure!(31, one.outcome != Outcome::Aborted, "the offset of {one:?} was fetched");
            one.outcome = Outcome::Committed;
        }
        // Only an abort ends a transaction before its EndTxn.
        let is_aborted = has_offsets && history.not_pending.contains(&one.name);
        ensure!(
            31,
            !is_aborted || one.outcome != Outcome::Committed,
            "a fetch ignored the pending offset of {one:?}"
        );
    }
    for anomaly in transaction_anomalies(&transactions, &observations) {
        let invariant = match anomaly {
            TransactionAnomaly::InconsistentOffset { .. } | TransactionAnomaly::Invented { .. } => 7,
            TransactionAnomaly::Duplicate { .. } => 27,
            TransactionAnomaly::AbortedRead { .. }
            | TransactionAnomaly::Torn { .. }
            | TransactionAnomaly::LostWrite { .. }
            | TransactionAnomaly::Cycle { .. } => 29,
            TransactionAnomaly::ConsumedTwice { .. } => 31,
        };
        ensure!(invariant, false, "{anomaly:?}");
    }
    Ok(())
}

/// Returns partition 0 of a topic, unless an unclean election may have lost records of it.
pub(super) fn intact_partition(cluster: &SimulatedCluster, topic: &Topic) -> Option<PartitionId> {
    let id = PartitionId { topic: cluster.expected.newest().topic(topic.name)?.id, index: 0 };
    (!cluster.expected.losses.has_any(id)).then_some(id)
}
