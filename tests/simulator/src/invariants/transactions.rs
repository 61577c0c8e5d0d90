//! Invariants of transactions across partitions: the coordinator acts on committed records, and each transaction ends
//! atomically.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::{Observation, Outcome, TransactionAnomaly, transaction_anomalies};
use quorate_consensus::{
    NodeId,
    ids::{PartitionId, ProducerId},
};
use quorate_core::metadata::generation;

use super::{Violation, ensure, records::RunningReplica, scan::LogScan};
use crate::{
    cluster::SimulatedCluster,
    node::TRANSACTION_AGE_MAX,
    topics::{AGAIN, BRIEF, LATEST, OFFSETS, RESTORED, TRANSACTIONS, TRIMMED, Topic},
};

/// Every producer epoch in a response or in a partition is in a committed record of the coordinator. In version 2,
/// the epoch of a marker first appears in the record that decides the outcome.
pub(super) fn check_coordinator(
    cluster: &SimulatedCluster,
    scans: &BTreeMap<PartitionId, Vec<(NodeId, LogScan)>>,
) -> Result<(), Violation> {
    let (image, history) = (cluster.expected.newest(), cluster.history.lock());
    let Some(topic) = image.topic(TRANSACTIONS.name) else { return Ok(()) };
    let id = PartitionId { topic: topic.id, index: 0 };
    // A new leader's high watermark may be below that of the previous one until it reaches the start of the epoch.
    let has_high_watermark = |LogScan { progress, epochs, .. }: &LogScan| {
        progress.leads
            && image.partition(id).is_some_and(|partition| partition.leader_epoch == progress.leader_epoch)
            && epochs.last().is_some_and(|epoch| epoch.start <= progress.high_watermark)
    };
    for (node, log) in scans.get(&id).into_iter().flatten().filter(|(_, log)| has_high_watermark(log)) {
        let written = scans.values().flatten().flat_map(|(_, scan)| &scan.transactions.epochs);
        // A broker that runs through a loss hands out ids from before it, which the next InitProducerId replaces. Of two such
        // requests in one batch only the second has a record, and the first producer is fenced.
        let may_be_replaced = |producer: &ProducerId| {
            generation::losses(&image) > 0
                && producer.0 < image.next_producer_id - generation::PRODUCER_ID_GAP
                && !log.stored_epochs.contains_key(producer)
                && history.transactions.owners.get(producer).and_then(|id| log.stored_producers.get(id))
                    > Some(producer)
        };
        let answered = history.transactions.epochs.iter().filter(|(producer, _)| !may_be_replaced(producer));
        for (producer, epoch) in written.chain(answered) {
            let stored = log.stored_epochs.get(producer);
            ensure!(
                32,
                stored >= Some(epoch)
                    || cluster.expected.losses.of(id).may_include(history.began((*producer, *epoch))),
                "epoch {epoch} of producer {producer} is in use, but the coordinator on node {node} has committed {stored:?}"
            );
        }
    }
    Ok(())
}

/// Coordinators end all transactions. Only after a loss of its records may a leader have to abort one itself.
pub(super) fn check_age(cluster: &SimulatedCluster, leader: &RunningReplica) -> Result<(), Violation> {
    let (topic, id) = (&leader.replica.topic, leader.replica.partition);
    let hanging = leader.replica.oldest_open_transaction().filter(|open| open.age >= TRANSACTION_AGE_MAX);
    let Some(hanging) = hanging else { return Ok(()) };
    let began = cluster.history.lock().began((hanging.producer, hanging.producer_epoch));
    ensure!(
        30,
        cluster.expected.losses.of(id).may_include(began)
            || cluster.expected.newest().mirrors.state(id.topic).is_some_and(|state| state.is_copy())
            || cluster.expected.may_have_lost(&TRANSACTIONS, began),
        "{topic}-{} has the hanging transaction {hanging:?}",
        id.index
    );
    Ok(())
}

/// Compares the outcomes of all transactions with the records and offsets that clients have read.
pub(crate) fn check_history(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let history = &cluster.history.lock().transactions;
    let (expected, began) =
        (&cluster.expected, |name: &String| history.began.get(name).copied().unwrap_or_default());
    let is_lost = |name: &String| expected.may_have_lost(&TRANSACTIONS, began(name));
    let zombie = history.zombie_commits.iter().find(|name| !is_lost(name));
    ensure!(28, zombie.is_none(), "a fenced producer has committed {zombie:?}");
    let (lost, mut transactions): (Vec<_>, Vec<_>) =
        history.ended.iter().cloned().partition(|one| is_lost(&one.name));
    let lost: BTreeSet<&String> = lost.iter().flat_map(|one| &one.writes).collect();
    let observation = |(id, offset, value): &(PartitionId, i64, String)| Observation {
        topic: id.topic.to_string(),
        partition: id.index,
        offset: *offset,
        value: value.clone(),
    };
    let (excused, stable): (Vec<_>, Vec<_>) = history.observed.iter().partition(|(id, offset, value)| {
        lost.contains(value) || expected.losses.of(*id).is_unstable(*offset)
    });
    let excused: BTreeSet<&String> = excused.into_iter().map(|(.., value)| value).collect();
    let observations: Vec<_> = stable.into_iter().map(observation).collect();
    let observed: BTreeSet<&String> = observations.iter().map(|one| &one.value).collect();
    for one in &mut transactions {
        let began = began(&one.name);
        // These topics may delete a record before a consumer reads it.
        let is_kept = |(topic, id): &(Topic, PartitionId)| {
            ![AGAIN, BRIEF, LATEST, RESTORED, TRIMMED].contains(topic)
                && !expected.losses.of(*id).may_include(began)
        };
        one.writes.retain(|value| {
            observed.contains(value)
                || (!excused.contains(value) && history.sent.get(value).is_some_and(is_kept))
        });
        one.reads.retain(|value| !excused.contains(value));
        let has_offsets = !expected.may_have_lost(&OFFSETS, began);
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
