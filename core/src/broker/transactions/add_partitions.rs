//! Adds partitions to a transaction at its coordinator, or verifies them, on behalf of a producer.

use std::{slice, sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::{
        AddPartitionsToTxnRequest, TransactionalId,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        text, topic_name,
    },
    client::ClientError,
    errors::ErrorCode,
};

use super::{
    errors::is_retriable,
    local::{AddPartitions, LocalCoordinators},
};
use crate::{
    broker::{
        inter_broker::{
            batcher::{BatchedApi, Batchers, Entries, Results, by_topic},
            connections::Connections,
            leaders::Leader,
        },
        node::NodeContext,
        replication::Replication,
        storage::layout::checkpoints::PartitionName,
    },
    coordinator::transaction::partition_of_transaction,
    ids::NodeId,
    metadata::internal_topics::TRANSACTION_STATE,
};

/// No retry begins after this time, which covers the failover of a coordinator. Later ones are left to the client.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits all attempts together. Longer than a coordinator holds a request and waits for its commit.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct PartitionAdder {
    node: Arc<NodeContext>,
    local: Arc<dyn LocalCoordinators>,
    requests: Batchers<AddPartitionsToTxn>,
}

impl PartitionAdder {
    pub(super) fn new(replication: &Arc<Replication>, local: Arc<dyn LocalCoordinators>) -> Self {
        let node = replication.node.clone();
        let api = || AddPartitionsToTxn { connections: Connections::new(replication, "transactions") };
        Self { requests: Batchers::new(&node, api), node, local }
    }

    pub(super) async fn add(&self, request: AddPartitions) -> Vec<ErrorCode> {
        let errors = self.node.runtime.clock.timeout(REQUEST_TIMEOUT, self.add_with_retries(&request)).await;
        errors
            .ok()
            .flatten()
            .unwrap_or_else(|| vec![ErrorCode::COORDINATOR_NOT_AVAILABLE; request.partitions.len()])
    }

    /// `None` if `__transaction_state` does not exist.
    async fn add_with_retries(&self, request: &AddPartitions) -> Option<Vec<ErrorCode>> {
        let clock = &self.node.runtime.clock;
        let deadline = clock.now().plus(RETRY_TIMEOUT);
        let index = partition_of_transaction(&self.node.image(), &request.transactional_id)?.index;
        let state: PartitionName = (TRANSACTION_STATE.into(), index);
        let mut failures = 0;
        loop {
            let coordinator = Leader::of(&self.node.image(), &state)?;
            let sent = self.send(coordinator.broker, request, failures > 0);
            match coordinator.attempt(&self.node, slice::from_ref(&state), failures, sent).await {
                Some(errors) if errors.iter().copied().any(is_retriable) && clock.now() < deadline => {
                    failures += 1
                }
                Some(errors) => return Some(errors),
                None => failures = 0,
            }
        }
    }

    async fn send(&self, broker: NodeId, request: &AddPartitions, is_retry: bool) -> Vec<ErrorCode> {
        if broker == self.node.id() {
            return self.local.add_partitions(request.clone()).await;
        }
        let header = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(text(&*request.transactional_id).into())
            .with_producer_id(request.producer_id.0.into())
            .with_producer_epoch(request.producer_epoch)
            .with_verify_only(request.verify_only);
        self.requests.of(request.producer_id.0).send(broker, header, &request.partitions, is_retry).await
    }
}

struct AddPartitionsToTxn {
    connections: Connections,
}

impl BatchedApi for AddPartitionsToTxn {
    type Header = AddPartitionsToTxnTransaction;
    type Key = TransactionalId;
    type Lane = ();
    type Partition = PartitionName;
    type Outcome = ErrorCode;
    type Stamp = ();

    const LOST: ErrorCode = ErrorCode::NETWORK_EXCEPTION;

    fn lane(_: &Self::Header) {}

    fn key(header: &Self::Header) -> Self::Key {
        header.transactional_id.clone()
    }

    fn stamp(&self) {}

    async fn exchange(
        &self,
        broker: NodeId,
        (): &(),
        entries: Entries<Self::Header>,
    ) -> Result<Results<Self>, ClientError> {
        let transactions = entries.into_iter().map(|(header, partitions)| {
            let topics = by_topic(partitions).into_iter().map(|(topic, indexes)| {
                AddPartitionsToTxnTopic::default().with_name(topic_name(&*topic)).with_partitions(indexes)
            });
            header.with_topics(topics.collect())
        });
        let request = AddPartitionsToTxnRequest::default().with_transactions(transactions.collect());
        let sent = self.connections.request(broker, REQUEST_TIMEOUT, |client| async move {
            let response = client.call(&request, REQUEST_TIMEOUT).await?;
            match ErrorCode(response.error_code) {
                ErrorCode::NONE => Ok(response.results_by_transaction),
                error => {
                    Err(ClientError::Refused { endpoint: client.endpoint().to_owned(), error, message: None })
                }
            }
        });
        let mut results = Results::<Self>::new();
        for transaction in sent.await? {
            for topic in transaction.topic_results {
                let name: Arc<str> = topic.name.as_str().into();
                results.extend(topic.results_by_partition.iter().map(|result| {
                    let key = (transaction.transactional_id.clone(), (name.clone(), result.partition_index));
                    (key, ErrorCode(result.partition_error_code))
                }));
            }
        }
        Ok(results)
    }
}
