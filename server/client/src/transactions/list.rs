//! Lists the transactional ids of all coordinators.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{ListTransactionsRequest, metadata_response::MetadataResponsePartition},
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, ClusterClient, topics_request};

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
    /// False if a partition of `__transaction_state` had no leader, or has moved between the requests. True also if the client
    /// may not describe that topic.
    pub is_complete: bool,
}

/// Sends the request to every broker.
pub async fn list(
    cluster: &mut ClusterClient,
    request: &ListTransactionsRequest,
) -> Result<TransactionList, AttemptError> {
    let (mut ids, mut listed_partitions, mut partition_count) = (BTreeMap::new(), BTreeSet::new(), 0);
    for node in cluster.brokers().await? {
        let before = state_partitions(cluster, node).await?;
        let response = cluster.send_to(node, request).await?;
        AttemptError::check(
            ErrorCode(response.error_code),
            &format!("the transactions of broker {node}"),
            None,
        )?;
        let after = state_partitions(cluster, node).await?;
        partition_count = partition_count.max(after.len());
        let led =
            after.iter().filter(|partition| partition.leader_id.0 == node && before.contains(partition));
        listed_partitions.extend(led.map(|partition| partition.partition_index));
        ids.extend(response.transaction_states.into_iter().map(|listed| {
            let (state, producer_id) = (listed.transaction_state.to_string(), listed.producer_id.0);
            (listed.transactional_id.to_string(), ListedTransaction { state, producer_id, coordinator: node })
        }));
    }
    Ok(TransactionList { ids, is_complete: listed_partitions.len() == partition_count })
}

/// The partitions of `__transaction_state` in the metadata of one broker, which selects the ids that this broker lists.
async fn state_partitions(
    cluster: &mut ClusterClient,
    node: i32,
) -> Result<Vec<MetadataResponsePartition>, AttemptError> {
    let response = cluster.send_to(node, &topics_request(Some(vec![TRANSACTION_STATE.to_owned()]))).await?;
    Ok(response.topics.into_iter().flat_map(|topic| topic.partitions).collect())
}
