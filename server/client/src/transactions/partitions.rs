//! The open transactions of partitions, and the abort of those that no coordinator ends (KIP-664).

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::ProducerId;
use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{
        DescribeProducersRequest, ListTransactionsRequest, describe_producers_request::TopicRequest,
        describe_producers_response::ProducerState, text, topic_name,
    },
    errors::ErrorCode,
    transaction::{Marker, TransactionResult, TransactionVersion},
    unfinished_transactions::UnfinishedQuery,
    write_txn_markers::WriteTxnMarkersRequest,
};

use super::coordinators::{coordinators, describe, list, missing_coordinator};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, subject},
    terminal::shell::quoted,
};

/// The version without a transaction version, whose marker may have the epoch of the open transaction.
const WRITE_MARKERS_VERSION: i16 = 1;

/// A transaction that has records in a partition, and no marker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// A coordinator has the transaction, under an id that the client may not describe.
    Hidden,
    /// No coordinator has the partition in a transaction of this producer.
    Hanging,
    /// A coordinator is not available.
    Unknown,
}

/// The open transactions of a topic, or of one of its partitions, by partition and offset. A client with a probe
/// timeout omits the partitions of a topic that have no leader, or an unresponsive one.
pub async fn open_in(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<Vec<(OpenTransaction, Owner)>, AttemptError> {
    let mut before = describe_producers(cluster, topic, partition).await?;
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
        let added = described.topics.iter().filter(|added| added.topic.as_str() == topic);
        let indexes = added.flat_map(|added| &added.partitions);
        owners.extend(indexes.map(|index| ((described.producer_id.0, *index), owner.clone())));
    }
    // The search needs a permission on the cluster, so it omits the transactions that have ended.
    let still_open = describe_producers(cluster, topic, partition).await?;
    let key = |open: &OpenTransaction| (open.producer_id, open.partition);
    before.retain(|open| still_open.binary_search(open).is_ok() || owners.contains_key(&key(open)));
    let unlisted = before.iter().filter(|open| !owners.contains_key(&key(open)));
    let unlisted: BTreeSet<_> = unlisted.map(|open| ProducerId(open.producer_id)).collect();
    let is_complete =
        unlisted.is_empty() || add_hidden_owners(cluster, topic, &unlisted, &mut owners).await?;
    // A transaction that has ended meanwhile has no owner either.
    let after = describe_producers(cluster, topic, partition).await?;
    let unowned = if is_complete { Owner::Hanging } else { Owner::Unknown };
    let found = before.into_iter().filter_map(|open| match owners.remove(&key(&open)) {
        Some(owner) => Some((open, owner)),
        None => after.binary_search(&open).is_ok().then(|| (open, unowned.clone())),
    });
    Ok(found.collect())
}

/// Aborts the hanging transactions of a topic or of one partition, reports each to `on_abort`, and returns their number. Fails
/// if transactions are open and none is hanging.
pub async fn abort_each_hanging(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
    mut on_abort: impl FnMut(&OpenTransaction),
) -> Result<usize, Error> {
    let mut aborted = 0;
    // Each attempt reads the open transactions again, because a repeated marker could end a later one.
    let first_owner = cluster.with_retries(async |cluster| {
        let mut first_owner = None;
        for (open, owner) in open_in(cluster, topic, partition).await? {
            match owner {
                Owner::Id { .. } | Owner::Hidden => first_owner = first_owner.or(Some(owner)),
                Owner::Unknown => return Err(AttemptError::Retriable(missing_coordinator())),
                Owner::Hanging => {
                    abort_hanging(cluster, topic, &open).await?;
                    aborted += 1;
                    on_abort(&open);
                }
            }
        }
        Ok(first_owner)
    });
    match first_owner.await?.filter(|_| aborted == 0) {
        None => Ok(aborted),
        Some(Owner::Id { id, .. }) => Err(format!(
            "no transaction is hanging; to abort the first open one in all its partitions: quorate transaction abort {}{}",
            if id.starts_with('-') { "-- " } else { "" },
            quoted(&id)
        ).into()),
        Some(_) => Err("no transaction is hanging; the first open one has an id that this user may not describe".into()),
    }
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
    let result = topics.flat_map(|(_, partitions)| partitions).next();
    let error = result.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, error)| error);
    AttemptError::check(error, &subject(topic, open.partition), None)
}

/// Requests the transactions of `producers` from each coordinator, as a leader does before it aborts one. Returns false if a
/// partition of `__transaction_state` has no coordinator.
async fn add_hidden_owners(
    cluster: &mut ClusterClient,
    topic: &str,
    producers: &BTreeSet<ProducerId>,
    owners: &mut BTreeMap<(i64, i32), Owner>,
) -> Result<bool, AttemptError> {
    let coordinators = coordinators(cluster).await?;
    for &(index, leader) in &coordinators {
        let Some(leader) = leader else { continue };
        let request = UnfinishedQuery { index, producers: producers.clone() }.request();
        let response = cluster.send_to(leader, &request).await;
        let Some(response) = cluster.unless_unresponsive(leader, response)? else { continue };
        let unfinished = UnfinishedQuery::partitions(&response).map_err(|error| {
            let subject = "the search for hanging transactions";
            if error.is_retriable() {
                AttemptError::Retriable(format!("{subject}: {TRANSACTION_STATE}-{index}: {error}"))
            } else {
                AttemptError::new(error, subject, None)
            }
        })?;
        for (producer, _, partition) in unfinished.into_iter().filter(|(_, name, _)| *name == topic) {
            owners.entry((producer.0, partition)).or_insert(Owner::Hidden);
        }
    }
    Ok(coordinators.iter().all(|(_, leader)| leader.is_some_and(|node| !cluster.is_unresponsive(node))))
}

async fn describe_producers(
    cluster: &mut ClusterClient,
    topic: &str,
    only: Option<i32>,
) -> Result<Vec<OpenTransaction>, AttemptError> {
    let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    let described = cluster.topic(topic, false).await?;
    for partition in described.select(only).map_err(AttemptError::Fatal)? {
        if only.is_none() && cluster.is_partial() && partition.leader < 0 {
            continue;
        }
        led.entry(described.leader(partition.index)?).or_default().push(partition.index);
    }
    let mut open = Vec::new();
    for (leader, indexes) in led {
        let producers = producers_at(cluster, topic, leader, indexes).await;
        for (partition, state) in cluster.unless_unresponsive(leader, producers)?.unwrap_or_default() {
            open.extend((state.current_txn_start_offset >= 0).then(|| OpenTransaction {
                partition,
                first_offset: state.current_txn_start_offset,
                producer_id: state.producer_id.0,
                producer_epoch: i16::try_from(state.producer_epoch).unwrap_or(-1),
                leader,
                coordinator_epoch: state.coordinator_epoch,
            }));
        }
    }
    open.sort();
    Ok(open)
}

/// A partition, and a producer there.
pub(crate) type DescribedProducer = (i32, ProducerState);

/// Returns the producers of partitions that have one leader.
pub(crate) async fn producers_at(
    cluster: &mut ClusterClient,
    topic: &str,
    leader: i32,
    indexes: Vec<i32>,
) -> Result<Vec<DescribedProducer>, AttemptError> {
    let requested = TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(indexes);
    let request = DescribeProducersRequest::default().with_topics(vec![requested]);
    let mut producers = Vec::new();
    for described in
        cluster.send_to(leader, &request).await?.topics.into_iter().flat_map(|topic| topic.partitions)
    {
        let partition = described.partition_index;
        AttemptError::check(ErrorCode(described.error_code), &subject(topic, partition), None)?;
        producers.extend(described.active_producers.into_iter().map(|state| (partition, state)));
    }
    Ok(producers)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_consensus::runtime::Runtime;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_silent_leader_is_not_taken_for_one_without_producers() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut cluster = ClusterClient::new("", Duration::from_secs(10), Runtime::real());
        cluster.endpoints.insert(2, silent.local_addr().unwrap().to_string());
        cluster.set_probe_timeout(Some(Duration::from_millis(10)));
        let described = producers_at(&mut cluster, "orders", 2, vec![0]).await;
        assert!(matches!(described, Err(AttemptError::Retriable(_))), "{described:?}");
    }
}
