//! Requests to the transaction coordinators: list and describe transactional ids, and abort their transactions.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{
        DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest, TransactionalId,
        describe_transactions_response::TransactionState, text,
    },
    errors::ErrorCode,
};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, CoordinatorKey},
};

/// The states of a transaction that is ongoing or waits for its markers.
pub const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    pub state: String,
    pub producer_id: i64,
    pub coordinator: i32,
}

#[derive(Clone, Debug)]
pub struct TransactionList {
    /// The ids that the client may describe.
    pub ids: BTreeMap<String, ListedTransaction>,
    /// False if a partition of `__transaction_state` has no leader. True also if the client may not describe that topic.
    pub is_complete: bool,
}

/// Sends the request to every broker.
pub async fn list(
    cluster: &mut ClusterClient,
    request: &ListTransactionsRequest,
) -> Result<TransactionList, AttemptError> {
    let mut ids = BTreeMap::new();
    let is_complete = match coordinators(cluster).await {
        // There are no ids, and brokers of an earlier release would close the connection.
        Ok(coordinators) if coordinators.is_empty() => return Ok(TransactionList { ids, is_complete: true }),
        Err(AttemptError::Denied(_)) => true,
        coordinators => coordinators?.iter().all(|(_, leader)| leader.is_some()),
    };
    for node in cluster.brokers().await? {
        let response = cluster.send_to(node, request).await;
        let Some(response) = cluster.unless_unresponsive(node, response)? else { continue };
        let subject = format!("the transactions of broker {node}");
        AttemptError::check(ErrorCode(response.error_code), &subject, None)?;
        ids.extend(response.transaction_states.into_iter().map(|listed| {
            let (state, producer_id) = (listed.transaction_state.to_string(), listed.producer_id.0);
            (listed.transactional_id.to_string(), ListedTransaction { state, producer_id, coordinator: node })
        }));
    }
    Ok(TransactionList { ids, is_complete })
}

/// As [`list`], for the ids in one of `states`, or for all ids if that is empty.
pub async fn list_in_states(
    cluster: &mut ClusterClient,
    states: &[&str],
) -> Result<TransactionList, AttemptError> {
    let states = states.iter().copied().map(text).collect();
    list(cluster, &ListTransactionsRequest::default().with_state_filters(states)).await
}

/// Describes ids with one request to each coordinator. Omits those that have expired or moved since they were listed.
pub async fn describe_listed(
    cluster: &mut ClusterClient,
    listed: &[(String, ListedTransaction)],
) -> Result<Vec<TransactionState>, AttemptError> {
    let mut described = Vec::new();
    for node in BTreeSet::from_iter(listed.iter().map(|(_, listed)| listed.coordinator)) {
        let ids = listed.iter().filter(|(_, listed)| listed.coordinator == node);
        let request = describe_request(ids.map(|(id, _)| id.as_str()));
        let response = cluster.send_to(node, &request).await;
        described.extend(cluster.unless_unresponsive(node, response)?.unwrap_or_default().transaction_states);
    }
    described.retain(|state| ErrorCode(state.error_code).is_none());
    Ok(described)
}

/// Explains a list that is not complete, and an owner that is unknown.
pub fn missing_coordinator() -> String {
    format!("a partition of {TRANSACTION_STATE} has no leader; run 'quorate doctor'")
}

/// The partitions of `__transaction_state` with their reachable leaders.
pub(super) async fn coordinators(
    cluster: &mut ClusterClient,
) -> Result<Vec<(i32, Option<i32>)>, AttemptError> {
    let topics = cluster.existing_topics([&TRANSACTION_STATE.to_owned()]).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|partition| (partition.index, partition.reachable_leader().ok())).collect())
}

/// Describes the ongoing or last transaction of an id. An unknown id is an error.
pub async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<TransactionState, AttemptError> {
    let key = CoordinatorKey::Transaction(id);
    let described = key.call(cluster, &describe_request([id])).await?.transaction_states.pop();
    let described =
        described.ok_or_else(|| AttemptError::Fatal(format!("{key}: missing in the response")))?;
    key.check(ErrorCode(described.error_code), None)?;
    Ok(described)
}

/// Aborts the ongoing transaction of an id in all its partitions, and fences its producer, as the start of another one does.
/// After a timeout or an EndTxn, the producer could continue with its next transaction.
pub async fn try_abort(cluster: &mut ClusterClient, id: &str) -> Result<(), Error> {
    let key = CoordinatorKey::Transaction(id);
    let described = cluster.with_retries(async |cluster| describe(cluster, id).await).await?;
    match described.transaction_state.as_str() {
        "Ongoing" => {}
        state @ ("PrepareCommit" | "PrepareAbort") => {
            return Err(format!(
                "{key} is in the state {state}, and ends when all its partitions accept records; 'quorate doctor' checks them"
            ).into());
        }
        state => return Err(format!("{key} has no ongoing transaction: its state is {state}").into()),
    }
    let mut request = InitProducerIdRequest::default()
        .with_transactional_id(Some(described.transactional_id))
        .with_transaction_timeout_ms(described.transaction_timeout_ms);
    let fenced = cluster.with_retries(async |cluster| {
        let error = ErrorCode(key.call(cluster, &request).await?.error_code);
        match error {
            // `transaction.max.timeout.ms` was lowered. No transaction will use this timeout.
            ErrorCode::INVALID_TRANSACTION_TIMEOUT => {
                request.transaction_timeout_ms = 1;
                Err(AttemptError::Retriable(format!("{key}: {error}")))
            }
            // The coordinator waits for markers.
            ErrorCode::CONCURRENT_TRANSACTIONS => {
                match describe(cluster, id).await?.transaction_state.as_str() {
                    "PrepareAbort" => Ok(()),
                    "PrepareCommit" | "CompleteCommit" => {
                        Err(AttemptError::Fatal(format!("{key}: the transaction has ended meanwhile")))
                    }
                    _ => Err(AttemptError::Retriable(format!("{key}: {error}"))),
                }
            }
            _ => key.check(error, None),
        }
    });
    fenced.await
}

fn describe_request<'a>(ids: impl IntoIterator<Item = &'a str>) -> DescribeTransactionsRequest {
    let ids = ids.into_iter().map(|id| TransactionalId(text(id)));
    DescribeTransactionsRequest::default().with_transactional_ids(ids.collect())
}
