//! Lists the transactional ids of all coordinators.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{
        DescribeTransactionsRequest, ListTransactionsRequest, TransactionalId,
        describe_transactions_response::TransactionState, text,
    },
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, ClusterClient};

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
        AttemptError::check(
            ErrorCode(response.error_code),
            &format!("the transactions of broker {node}"),
            None,
        )?;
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
        let ids = ids.map(|(id, _)| TransactionalId(text(id))).collect();
        let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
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
