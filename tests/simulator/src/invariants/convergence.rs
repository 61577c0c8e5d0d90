//! After faults end, the cluster converges, and no acknowledged record is lost.

use std::collections::BTreeMap;

use quorate_checker::{Anomaly, ConsumedRecord, ProduceResult, anomalies};
use quorate_consensus::ids::{NodeId, Offset, PartitionId, TopicId};
use quorate_core::{
    broker::BrokerState,
    metadata::{image::DurabilityLevel, settings},
};

use super::{
    Violation, ensure, generations,
    records::{leader_of, running, visible_end},
    share_groups, streams_groups, tiering,
};
use crate::{
    client::History,
    cluster::SimulatedCluster,
    expected::{partitions, topic_of},
    topics::{LATEST, ORDERS, is_internal},
};

/// Returns the reason why the cluster has not converged; `None` if it has.
pub(crate) fn not_converged(cluster: &SimulatedCluster) -> Option<Violation> {
    nodes_not_converged(cluster)
        .or_else(|| generations::not_converged(cluster))
        .or_else(|| partitions_not_converged(cluster))
        .or_else(|| clients_not_converged(cluster))
        .map(|reason| Violation::new(40, reason))
        .or_else(|| surplus_directory(cluster).map(|reason| Violation::new(26, reason)))
        .or_else(|| transactions_not_converged(cluster).map(|reason| Violation::new(30, reason)))
        .or_else(|| share_groups::not_converged(cluster))
        .or_else(|| streams_groups::not_converged(cluster))
        .or_else(|| tiering::not_converged(cluster))
}

fn nodes_not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let Some((leader, epoch)) = cluster.consensus().leader() else {
        return Some("no active controller".to_owned());
    };
    if !cluster.shared.logs.has_all_votes(&cluster.consensus()) {
        return Some("a node is not a voter with its current disk".to_owned());
    }
    let newest = cluster.expected.newest();
    let (committed, epoch) = (newest.index, newest.base().epoch(epoch));
    for machine in cluster.machines.values() {
        let node = machine.node;
        let Some(process) = &machine.process else { return Some(format!("node {node} is down")) };
        let fatal = process.broker.fatal().borrow().clone();
        if let Some(fatal) = fatal {
            return Some(format!("node {node} has failed: {fatal}"));
        }
        let image = process.broker.image_arc();
        if image.index != committed {
            return Some(format!("node {node} has applied {}, committed is {committed}", image.index));
        }
        if image.controller.as_ref().is_none_or(|up| (up.node, up.epoch) != (leader, epoch)) {
            return Some(format!(
                "node {node} has not applied that {leader} is the controller of epoch {epoch}"
            ));
        }
        let state = *process.broker.state().borrow();
        if process.broker.config.roles.broker && (state != BrokerState::Running || !image.is_active(node)) {
            return Some(format!("broker {node} is {state:?}"));
        }
    }
    None
}

fn partitions_not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let image = cluster.expected.newest();
    for (id, partition) in partitions(&image) {
        if !partition.has_leader()
            || partition.isr.len() != partition.replicas.len()
            || image.reassignments.contains_key(&id)
        {
            let name = topic_of(&image, id).map(|topic| topic.name.clone());
            let replicas = running(cluster).into_iter().filter(|one| one.replica.partition == id);
            let replicas: Vec<_> = replicas.map(|one| (one.node, one.progress)).collect();
            return Some(format!("{name:?} {id}: {partition:?}, and its replicas are {replicas:?}"));
        }
        let synced = topic_of(&image, id)
            .is_some_and(|topic| settings::durability(&image, topic) == DurabilityLevel::Synced);
        for machine in cluster.machines.values() {
            let node = machine.node;
            let is_empty = || leader_of(cluster, id).is_none_or(|leader| leader.progress.log_end.0 == 0);
            if cluster.is_dormant(node, id) && is_empty() {
                continue;
            }
            let replica = machine.process.as_ref().and_then(|process| process.broker.partitions.get(id));
            if !partition.has_replica(node) {
                if replica.is_some() {
                    return Some(format!("node {node} has not removed {id}"));
                }
                continue;
            }
            let Some(replica) = replica else { return Some(format!("node {node} has no replica of {id}")) };
            let now = replica.progress();
            let max_high_watermark = visible_end(cluster, id);
            let short = now.log_end < max_high_watermark;
            let unsynced = synced && now.synced_end != now.log_end;
            if now.high_watermark != now.log_end
                || unsynced
                || short
                || now.leads != (node == partition.leader)
            {
                return Some(format!(
                    "{id} on node {node}: {now:?}, the high watermark was {max_high_watermark}"
                ));
            }
        }
    }
    None
}

fn surplus_directory(cluster: &SimulatedCluster) -> Option<String> {
    let image = cluster.expected.newest();
    cluster.machines.values().find_map(|machine| {
        let entries = machine.entries();
        partitions(&image).find_map(|(id, partition)| {
            let own = format!("{}-{}", topic_of(&image, id)?.name, id.index);
            let is_copy = |name: &str| {
                name == own || (name.starts_with(&format!("{own}.")) && name.ends_with("-future"))
            };
            let dirs = Vec::from_iter(entries.iter().filter(|(name, _)| is_copy(name)));
            (dirs.len() > usize::from(partition.has_replica(machine.node)))
                .then(|| format!("node {} has {dirs:?}", machine.node))
        })
    })
}

/// Makes the admin client enable unclean elections for partitions whose last complete replica has lost its disk, or is damaged
/// and has had more records than the others. All other partitions get a leader without that.
pub(crate) fn allow_unclean_elections(cluster: &SimulatedCluster) {
    let image = cluster.expected.newest();
    let without_complete_replica =
        partitions(&image).filter(|(id, partition)| match partition.has_leader() {
            false => {
                let is_known = |node: &NodeId| image.is_active(*node) && !partition.awaits_log_summary(*node);
                let mut former = partition.last_known_elr.iter();
                partition.elr.is_empty()
                    && partition.replicas.iter().all(is_known)
                    && (former.len() == 0 || former.any(|node| is_damaged(cluster, *id, *node)))
            }
            true => {
                partition.isr.as_slice() == [partition.leader] && is_damaged(cluster, *id, partition.leader)
            }
        });
    let names = without_complete_replica.filter_map(|(id, _)| Some(topic_of(&image, id)?.name.to_string()));
    cluster.history.lock().unclean_topics = names.collect();
    // An added replica without records never replaces the only one with some: see docs/reassignment.md.
    let blocking = partitions(&image).filter(|(id, partition)| {
        image.reassignments.contains_key(id)
            && partition
                .replicas
                .iter()
                .all(|node| *node == partition.leader || partition.has_lost_log(*node))
            && is_damaged(cluster, *id, partition.leader)
    });
    let blocking = blocking.filter_map(|(id, _)| Some((topic_of(&image, id)?.name.to_string(), id.index)));
    cluster.history.lock().blocking_reassignments = blocking.collect();
}

fn is_damaged(cluster: &SimulatedCluster, id: PartitionId, node: NodeId) -> bool {
    let process = cluster.machines.get(&node).and_then(|machine| machine.process.as_ref());
    let replica = process.and_then(|process| process.broker.partitions.get(id));
    replica.is_some_and(|replica| replica.with_log(|log, _| log.unusable().is_some()))
}

fn clients_not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let history = cluster.history.lock();
    let image = cluster.expected.newest();
    if history.in_flight > 0 {
        return Some(format!("{} batches are neither acknowledged nor rejected", history.in_flight));
    }
    if history.acked() == 0 {
        return Some("no record was acknowledged in the whole run".to_owned());
    }
    for (id, end) in history.visible.iter().filter(|(id, _)| image.partition(**id).is_some()) {
        let read = history.consumed.get(id).copied().unwrap_or(0);
        if read < cluster.expected.losses.surviving_end(*id, Offset(*end)).0 {
            return Some(format!("the consumer of {id} has read up to {read} of {end}"));
        }
    }
    image.topic(ORDERS.name).is_none().then(|| "the topic was not created".to_owned())
}

/// Describes a transaction, a producer or a consumer that has not finished.
fn transactions_not_converged(cluster: &SimulatedCluster) -> Option<String> {
    let history = &cluster.history.lock().transactions;
    if let Some(producer) = history.running.first() {
        return Some(format!("producer {producer} has not committed its last transaction"));
    }
    if history.ended.is_empty() {
        return None;
    }
    running(cluster).iter().find_map(|one| {
        let (topic, id, now) = (&one.replica.topic, one.replica.partition, one.progress);
        let read = history.consumed.get(&id).copied().unwrap_or_default();
        (now.last_stable < now.log_end || (read < now.log_end && !is_internal(topic)))
            .then(|| format!("{topic}-{} on node {} is read up to {read}: {now:?}", id.index, one.node))
    })
}

/// Compares the outcomes of all producers with the records that consumers have read.
pub(crate) fn check_history(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let history = cluster.history.lock();
    for (&topic, outcomes) in &history.outcomes {
        let is_lost = |index, offset| cluster.expected.losses.contains(PartitionId { topic, index }, offset);
        let mut outcomes = outcomes.clone();
        for outcome in outcomes.iter_mut().filter(|outcome| is_lost(outcome.partition, outcome.offset)) {
            (outcome.offset, outcome.error) = (-1, Some("lost".to_owned()));
        }
        let written = |((id, offset), value): &(&(PartitionId, i64), &String)| {
            id.topic == topic
                && !is_lost(id.index, *offset)
                && !history.transactions.sent.contains_key(*value)
        };
        // A replica that never had a producer's batches, or has deleted them and lost its snapshot, does not know that producer.
        // A retry appends them once more, and that copy may be deleted too before a consumer reads it.
        let is_unread = |outcome: &&ProduceResult| {
            let at = (PartitionId { topic, index: outcome.partition }, outcome.offset);
            outcome.error.is_none() && !history.reads.contains_key(&at)
        };
        let mut last: BTreeMap<&String, i64> =
            outcomes.iter().filter(is_unread).map(|outcome| (&outcome.value, outcome.offset)).collect();
        for ((_, offset), value) in history.reads.iter().filter(written) {
            last.entry(value).and_modify(|last| *last = (*last).max(*offset)).or_insert(*offset);
        }
        let written_twice = |id: PartitionId, offset: i64, value: &String| {
            offset < first_kept(cluster, &history, id) && last.get(value).is_some_and(|last| offset < *last)
        };
        let reads = history.reads.iter().filter(written);
        let reads = reads.filter(|((id, offset), value)| !written_twice(*id, *offset, value));
        let read = |((id, offset), value): (&(PartitionId, i64), &String)| ConsumedRecord {
            partition: id.index,
            offset: *offset,
            value: value.clone(),
        };
        let reads: Vec<ConsumedRecord> = reads.map(read).collect();
        let is_compacted = topic_of(&cluster.expected.newest(), PartitionId { topic, index: 0 })
            .is_some_and(|topic| *topic.name == *LATEST.name);
        let deleted = |anomaly: &Anomaly| match anomaly {
            // The log cleaner may have removed the record before a consumer read it.
            Anomaly::Lost(_) if is_compacted => true,
            Anomaly::Lost(value) => is_deleted(cluster, &history, topic, &outcomes, value),
            _ => false,
        };
        if let Some(anomaly) = anomalies(&outcomes, &reads).iter().find(|anomaly| !deleted(anomaly)) {
            let invariant = match anomaly {
                Anomaly::Lost(_) => 6,
                Anomaly::Duplicate(_) | Anomaly::Reordered(..) => 27,
                Anomaly::WrongOffset(_) | Anomaly::RealTime(..) => 17,
                Anomaly::InconsistentOffset(..) | Anomaly::Invented(_) => 7,
            };
            ensure!(invariant, false, "{anomaly:?}");
        }
    }
    Ok(())
}

/// Returns whether an acknowledged value that was never read has been deleted, with its topic or by retention.
fn is_deleted(
    cluster: &SimulatedCluster,
    history: &History,
    topic: TopicId,
    outcomes: &[ProduceResult],
    value: &str,
) -> bool {
    let Some(outcome) = outcomes.iter().find(|outcome| outcome.value == value) else { return false };
    let id = PartitionId { topic, index: outcome.partition };
    cluster.expected.newest().partition(id).is_none() || outcome.offset < first_kept(cluster, history, id)
}

/// Returns the offset below which the partition's records are deleted.
fn first_kept(cluster: &SimulatedCluster, history: &History, id: PartitionId) -> i64 {
    let start = history.deleted.get(&id).copied().unwrap_or(0);
    let newest = leader_of(cluster, id).map_or(0, |leader| leader.progress.log_start.0);
    start.max(newest)
}
