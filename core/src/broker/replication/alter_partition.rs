//! Maintains the ISRs of the partitions that this node leads: removes followers that lag, and sends the changes to
//! the active controller (AlterPartition, KIP-497).

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use quorate_protocol::{
    bodies::{
        AlterPartitionRequest, AlterPartitionResponse, BrokerId,
        alter_partition_request::{BrokerState, PartitionData, TopicData},
    },
    errors::ErrorCode,
};

use super::Replication;
use crate::{
    broker::{
        controller::alter_partition::{TAG_LOG_SUMMARY, TAG_WITHDRAWS},
        storage::cold_reads,
    },
    ids::{BrokerEpoch, LeaderEpoch, LogIndex, NodeId, PartitionEpoch, PartitionId, TopicId},
    metadata::configs::keys,
    partition::{
        isr::{AlterPartition, AlterPartitionResult, FollowUp},
        replica::Replica,
    },
    runtime::Moment,
};

/// Partitions per request: some hundred kilobytes, and one entry of the metadata log.
const REQUEST_PARTITIONS_MAX: usize = 1000;

/// Partitions of one request whose results are logged.
const LOGGED_PARTITIONS_MAX: usize = 5;

/// Time after which the result of a request counts as unknown.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before a request without a response is repeated; up to as much is added at random.
const RETRY_INTERVAL_MS: u64 = 50;

/// Limits of the interval in which lagging followers are detected, in ms. As in Kafka it is half of
/// `replica.lag.time.max.ms`.
const LAG_CHECK_INTERVAL_MS: RangeInclusive<u64> = 50..=10_000;

/// Runs until the node stops. Blocks while an append to a hanging disk holds the lock of a replica.
pub(crate) async fn run(replication: Arc<Replication>) {
    tokio::join!(
        shrink_isrs(replication.clone()),
        send_requests(replication.clone()),
        cold_reads::renew_verified(&replication.node, || replication.partitions.all())
    );
}

/// Removes lagging followers from the ISRs and requests the eviction of unwritten replicas, until the node stops.
async fn shrink_isrs(replication: Arc<Replication>) {
    let lag = replication.node.value(keys::REPLICA_LAG_TIME_MAX_MS);
    let lag_ms = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
    let (min, max) = (*LAG_CHECK_INTERVAL_MS.start(), *LAG_CHECK_INTERVAL_MS.end());
    let interval = Duration::from_millis((lag_ms / 2).clamp(min, max));
    loop {
        tokio::select! { biased;
            () = replication.node.runtime.tasks.stopping() => return,
            () = replication.node.runtime.clock.sleep(interval) => {}
        }
        let mut unwritten = Vec::new();
        let replicas = replication.partitions.all();
        for replica in &replicas {
            replica.tick();
            unwritten.extend(replica.is_unwritten().then_some(replica.partition));
        }
        replication.partitions.evictions.push(unwritten);
        // These may belong to deleted topics. Leaders repeat the others.
        replication.partitions.dormant.lock().announced.clear();
    }
}

/// Sends the pending changes of all leader replicas, until the node stops. A partition has one change in flight: its
/// replica queues the next one after the result of the last.
async fn send_requests(replication: Arc<Replication>) {
    let node = &replication.node;
    loop {
        let pending = tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            pending = replication.partitions.alter_partition.take() => pending,
        };
        let mut failed = Vec::new();
        for chunk in pending.chunks(REQUEST_PARTITIONS_MAX) {
            tokio::select! { biased;
                () = node.runtime.tasks.stopping() => return,
                replicas = send_request(&replication, chunk) => failed.extend(replicas),
            }
        }
        if failed.is_empty() {
            continue;
        }
        let pause = RETRY_INTERVAL_MS + node.runtime.rng.below(RETRY_INTERVAL_MS);
        node.runtime.clock.sleep(Duration::from_millis(pause)).await;
        for replica in failed {
            replica.retry_alter_partition();
        }
    }
}

/// Returns the replicas whose change must be sent again.
async fn send_request(replication: &Arc<Replication>, pending: &[Arc<Replica>]) -> Vec<Arc<Replica>> {
    let mut changes: BTreeMap<PartitionId, (Arc<Replica>, AlterPartition)> = BTreeMap::new();
    for replica in pending {
        if let Some(change) = replica.take_alter_partition() {
            changes.insert(replica.partition, (replica.clone(), change));
        } else if replica.must_reopen() {
            replication.partitions.repairs.ready.push(replica.partition);
        }
    }
    if changes.is_empty() {
        return Vec::new();
    }
    let request = request(replication, &changes);
    if replication.node.fail_without_needed_directory() {
        return Vec::new();
    }
    let deadline = replication.node.runtime.clock.now().plus(REQUEST_TIMEOUT);
    let mut results = match replication.controller.send(&request, deadline).await {
        Ok((response, index)) => {
            if catch_up(replication, index, deadline).await {
                results(response)
            } else {
                BTreeMap::new()
            }
        }
        Err(error) => {
            tracing::info!(%error, partitions = changes.len(), "no response to AlterPartition");
            BTreeMap::new()
        }
    };
    let mut failed = Vec::new();
    if let Some(further) = results.len().checked_sub(LOGGED_PARTITIONS_MAX).filter(|further| *further > 0) {
        tracing::info!(
            "ISR changes of {further} partitions are not logged; `quorate topic describe` prints the ISRs"
        );
    }
    for (number, (partition, (replica, change))) in changes.into_iter().enumerate() {
        let result = results.remove(&partition).unwrap_or(AlterPartitionResult::Unknown);
        if number < LOGGED_PARTITIONS_MAX || change.withdraws {
            log_result(replication.node.id(), &replica, &change, &result);
        }
        if replica.complete_alter_partition(&change, &result) == FollowUp::Retry {
            failed.push(replica);
        }
    }
    failed
}

/// Waits until the replicas have the topic configs that were in effect when the controller made the change, because its
/// response may arrive before an earlier change of `min.insync.replicas`. That minimum decides whether a replica that leaves the
/// ISR stays eligible. With an older, lower minimum the leader could advance the high watermark past a replica that can
/// still be elected. False if the reconciler does not reach `index` in time; the result counts as unknown then.
async fn catch_up(replication: &Replication, index: Option<LogIndex>, deadline: Moment) -> bool {
    let Some(index) = index else { return true };
    let (clock, mut reconciled) =
        (&replication.node.runtime.clock, replication.partitions.reconciled.subscribe());
    let reached = reconciled.wait_for(|reconciled| *reconciled >= index);
    clock.timeout(deadline.since(clock.now()), reached).await.is_ok_and(|reached| reached.is_ok())
}

fn log_result(node: NodeId, replica: &Replica, change: &AlterPartition, result: &AlterPartitionResult) {
    let name = format!("{}-{}", replica.topic, replica.partition.index);
    let list = |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
    let is_readable = change.log.as_ref().is_some_and(|log| !log.is_damaged);
    match result {
        _ if change.log.is_some() && !change.withdraws => {}
        AlterPartitionResult::Accepted { .. } if is_readable => {
            tracing::warn!(
                "{name}: this replica may lack acknowledged records and has left ISR and ELR: another complete replica \
                 leads, or the longest log"
            );
        }
        AlterPartitionResult::Accepted { isr, .. } if change.withdraws && isr.is_empty() => {
            tracing::error!(
                "{name}: this damaged replica has left ISR and ELR, and the partition has no leader until a replica with all \
                 records is available. Start the other replicas. If none has all records, either stop this node and replace the \
                 partition's directory with a complete copy, or set unclean.leader.election.enable=true for the topic: then \
                 the records that the longest intact log lacks are lost. Copy this directory first: it is truncated if no log is intact"
            );
        }
        AlterPartitionResult::Accepted { isr, .. } if change.withdraws && isr.contains(&node) => {
            tracing::warn!("{name}: this damaged replica is the only one: it is truncated and leads again");
        }
        AlterPartitionResult::Accepted { isr, .. } if change.withdraws => {
            tracing::warn!("{name}: this damaged replica has left the ISR: ISR {}", list(isr));
        }
        AlterPartitionResult::Rejected(ErrorCode::INVALID_REQUEST) if change.withdraws => {
            tracing::error!(
                "{name}: offline, because this replica is out of service and no other one is known to have all records. An \
                 earlier error names the cause. Unless its files are damaged, correct that and restart this node. If they are, either stop \
                 this node and replace the partition's directory with a complete copy, or set \
                 unclean.leader.election.enable=true for the topic: then another replica leads, the records that it lacks are \
                 lost, and the files of this replica are kept as -stray; without another replica, the records after the damage \
                 are lost. A reassignment of the partition prevents that election: cancel it first"
            );
        }
        AlterPartitionResult::Rejected(code) if change.withdraws => {
            tracing::warn!("{name}: this damaged replica cannot leave the ISR now: {code}");
        }
        AlterPartitionResult::Accepted { isr, partition_epoch, .. } => {
            tracing::info!("{name}: ISR {}, partition epoch {partition_epoch}", list(isr));
        }
        AlterPartitionResult::Rejected(code) => {
            let isr: Vec<NodeId> = change.isr.iter().map(|(node, _)| *node).collect();
            tracing::info!("{name}: change to ISR {} rejected: {code}", list(&isr));
        }
        AlterPartitionResult::Unknown => {}
    }
}

fn request(
    replication: &Replication,
    changes: &BTreeMap<PartitionId, (Arc<Replica>, AlterPartition)>,
) -> AlterPartitionRequest {
    let mut topics: BTreeMap<TopicId, Vec<PartitionData>> = BTreeMap::new();
    for (partition, (_, change)) in changes {
        let member = |(node, epoch): &(NodeId, BrokerEpoch)| {
            BrokerState::default().with_broker_id(BrokerId(node.0)).with_broker_epoch(epoch.0)
        };
        let withdraws = change.withdraws.then_some((TAG_WITHDRAWS, Bytes::from_static(&[1]))).into_iter();
        let log = change.log.as_ref().map(|log| (TAG_LOG_SUMMARY, log.encode_to_vec().into()));
        let data = PartitionData::default()
            .with_partition_index(partition.index)
            .with_leader_epoch(change.leader_epoch.0)
            .with_partition_epoch(change.partition_epoch.0)
            // A leader sends its first change after its recovery from an unclean election (KIP-704).
            .with_leader_recovery_state(0)
            .with_new_isr_with_epochs(change.isr.iter().map(member).collect())
            .with_unknown_tagged_fields(withdraws.chain(log).collect());
        topics.entry(partition.topic).or_default().push(data);
    }
    let topic = |(id, partitions): (TopicId, Vec<PartitionData>)| {
        TopicData::default().with_topic_id(id.0).with_partitions(partitions)
    };
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(replication.node.id().0))
        .with_broker_epoch(replication.node.broker_epoch().0)
        .with_topics(topics.into_iter().map(topic).collect())
}

/// The result of each partition; none if the whole request has failed.
fn results(response: AlterPartitionResponse) -> BTreeMap<PartitionId, AlterPartitionResult> {
    if response.error_code != 0 {
        tracing::info!(code = %ErrorCode(response.error_code), "AlterPartition rejected");
        return BTreeMap::new();
    }
    let mut results = BTreeMap::new();
    for topic in response.topics {
        for data in topic.partitions {
            let partition = PartitionId { topic: TopicId(topic.topic_id), index: data.partition_index };
            let result = match ErrorCode(data.error_code) {
                ErrorCode::NONE => AlterPartitionResult::Accepted {
                    leader_epoch: LeaderEpoch(data.leader_epoch),
                    partition_epoch: PartitionEpoch(data.partition_epoch),
                    isr: data.isr.iter().map(|node| NodeId(node.0)).collect(),
                },
                code => AlterPartitionResult::Rejected(code),
            };
            results.insert(partition, result);
        }
    }
    results
}
