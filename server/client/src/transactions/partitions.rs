//! The open transactions of partitions, and the abort of those that no coordinator ends (KIP-664).

use std::collections::BTreeMap;

use quorate_consensus::ids::ProducerId;
use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{
        DescribeProducersRequest, ListTransactionsRequest, describe_producers_request::TopicRequest, text,
        topic_name,
    },
    errors::ErrorCode,
    transaction::{Marker, TransactionResult, TransactionVersion},
    write_txn_markers::WriteTxnMarkersRequest,
};

use super::{
    coordinator::{describe, describe_request},
    list::list,
};
use crate::cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, is_denial};

/// The version without a transaction version, whose marker may have the epoch of the open transaction.
const WRITE_MARKERS_VERSION: i16 = 1;

/// A transaction that has records in a partition, and no marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub partition: i32,
    pub first_offset: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    leader: i32,
    coordinator_epoch: i32,
}

/// The transactional id whose coordinator will end an [`OpenTransaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    Id {
        id: String,
        state: String,
    },
    /// No coordinator has the partition in a transaction of this producer.
    Hanging,
    /// A coordinator is not available.
    Unknown,
}

/// The open transactions of a topic, or of one of its partitions, by partition and offset.
pub async fn open_in(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<Vec<(OpenTransaction, Owner)>, AttemptError> {
    let before = describe_producers(cluster, topic, partition).await?;
    if before.is_empty() {
        return Ok(Vec::new());
    }
    let producers = before.iter().map(|open| open.producer_id.into()).collect();
    let listed =
        list(cluster, &ListTransactionsRequest::default().with_producer_id_filters(producers)).await?;
    let mut owners = BTreeMap::new();
    for id in listed.ids.keys() {
        let described = describe(cluster, id).await?;
        let owner = Owner::Id { id: id.clone(), state: described.transaction_state.to_string() };
        let indexes = described
            .topics
            .iter()
            .filter(|added| added.topic.as_str() == topic)
            .flat_map(|added| &added.partitions);
        owners.extend(indexes.map(|index| ((described.producer_id.0, *index), owner.clone())));
    }
    // A transaction that has ended meanwhile has no owner either.
    let after = describe_producers(cluster, topic, partition).await?;
    let mut found = Vec::new();
    for open in before {
        match owners.remove(&(open.producer_id, open.partition)) {
            Some(owner) => found.push((open, owner)),
            None if after.contains(&open) => {
                check_all_ids_visible(cluster).await?;
                found.push((open, if listed.is_complete { Owner::Hanging } else { Owner::Unknown }));
            }
            None => {}
        }
    }
    Ok(found)
}

/// Writes an abort marker to one partition. This tears a transaction whose owner is not [`Owner::Hanging`].
pub async fn abort_hanging(
    cluster: &mut ClusterClient,
    topic: &str,
    open: &OpenTransaction,
) -> Result<(), AttemptError> {
    let marker = Marker {
        producer: ProducerId(open.producer_id),
        producer_epoch: open.producer_epoch,
        coordinator_epoch: open.coordinator_epoch.max(0),
        result: TransactionResult::Abort,
        version: TransactionVersion::V0,
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![(marker, vec![(text(topic), vec![open.partition])])],
        fence: None,
    };
    let client = cluster.broker(open.leader).await?;
    let response = client.write_txn_markers(&request, WRITE_MARKERS_VERSION, REQUEST_TIMEOUT).await;
    let topics = cluster.check_result(&client, response)?.markers.into_iter().flat_map(|(_, topics)| topics);
    let error = topics
        .flat_map(|(_, partitions)| partitions)
        .next()
        .map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, error)| error);
    AttemptError::check(error, &subject(topic, open.partition), None)
}

/// Brokers omit the ids that a client may not describe, so their transactions would look hanging. Only a client that may
/// describe all ids may describe a random one.
async fn check_all_ids_visible(cluster: &mut ClusterClient) -> Result<(), AttemptError> {
    cluster.existing_topics([&TRANSACTION_STATE.to_owned()]).await?;
    let request = describe_request(&format!("quorate-probe-{}", cluster.runtime.rng.uuid()));
    let described = cluster.send(&request).await?.transaction_states;
    let denial = described.iter().map(|state| ErrorCode(state.error_code)).find(|error| is_denial(*error));
    denial.map_or(Ok(()), |error| Err(AttemptError::new(error, "the list of all transactional ids", None)))
}

async fn describe_producers(
    cluster: &mut ClusterClient,
    topic: &str,
    only: Option<i32>,
) -> Result<Vec<OpenTransaction>, AttemptError> {
    let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for partition in cluster.topic(topic, false).await?.select(only).map_err(AttemptError::Fatal)? {
        let leader = partition
            .reachable_leader()
            .map_err(|error| AttemptError::new(error, &subject(topic, partition.index), None))?;
        led.entry(leader).or_default().push(partition.index);
    }
    let mut open = Vec::new();
    for (leader, indexes) in led {
        let requested = TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(indexes);
        let response = cluster
            .send_to(leader, &DescribeProducersRequest::default().with_topics(vec![requested]))
            .await?;
        for described in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let partition = described.partition_index;
            AttemptError::check(ErrorCode(described.error_code), &subject(topic, partition), None)?;
            let producers =
                described.active_producers.iter().filter(|producer| producer.current_txn_start_offset >= 0);
            open.extend(producers.map(|producer| OpenTransaction {
                partition,
                first_offset: producer.current_txn_start_offset,
                producer_id: producer.producer_id.0,
                producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(-1),
                leader,
                coordinator_epoch: producer.coordinator_epoch,
            }));
        }
    }
    open.sort_by_key(|open| (open.partition, open.first_offset));
    Ok(open)
}

fn subject(topic: &str, partition: i32) -> String {
    format!("partition {partition} of topic '{topic}'")
}
