//! The client of the share coordinators, for partition leaders and group coordinators.
//!
//! A request to this broker needs no connection. Without share groups, there is no task and no connection.

#[cfg(test)]
mod client_test;
mod exchange;
pub(crate) mod wire;

use std::{slice, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_protocol::{
    errors::ErrorCode,
    share::{SharePartitionId, StateSummary, StateUpdate, StoredState},
};

use self::exchange::StateRequests;
pub(crate) use self::wire::Outcome;
use crate::{
    broker::{
        inter_broker::{batcher::Batchers, leaders::Leader},
        internal_topics,
        node::NodeContext,
        replication::Replication,
        topic_creation::{CreationError, create_topic},
    },
    coordinator::share::{
        partition_of_share,
        request::{Operation, Response},
    },
    ids::{LeaderEpoch, NodeId, Offset},
    metadata::{configs::keys, internal_topics::SHARE_GROUP_STATE, version::has_share_groups},
};

/// The pause between the attempts to create the state topic.
const CREATION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The share coordinators of this broker, which are a later part of the node. A request whose future is dropped may still take
/// effect.
pub(crate) trait LocalShareCoordinators: Send + Sync {
    /// Calls the coordinator of a partition of `__share_group_state`.
    fn call(&self, index: i32, id: SharePartitionId, operation: Operation) -> BoxFuture<'_, Outcome>;
}

/// Reaches the share coordinators of all brokers, including this one.
///
/// Retriable errors are retried for `share.coordinator.write.timeout.ms`, and then become COORDINATOR_NOT_AVAILABLE. After that
/// error, or if its future is dropped, a request may still take effect.
///
/// A call may open a connection on its thread, so it must not come from a disk thread.
pub(crate) struct ShareStateClient {
    node: Arc<NodeContext>,
    replication: Arc<Replication>,
    local: Arc<dyn LocalShareCoordinators>,
    requests: Batchers<StateRequests>,
    topic: Arc<str>,
    timeout: Duration,
    /// Limits the creations of the state topic to one at a time. It has the last failure, which is logged once.
    creation: tokio::sync::Mutex<String>,
}

impl ShareStateClient {
    pub(super) fn new(replication: &Arc<Replication>, local: Arc<dyn LocalShareCoordinators>) -> Arc<Self> {
        let node = replication.node.clone();
        let timeout = node.value(keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS);
        Arc::new(Self {
            requests: Batchers::new(&node, || StateRequests::new(replication, timeout)),
            node,
            replication: replication.clone(),
            local,
            topic: SHARE_GROUP_STATE.into(),
            timeout,
            creation: tokio::sync::Mutex::default(),
        })
    }

    /// Creates the state, or replaces one with a lower state epoch. With the stored epoch it changes nothing, and with a lower
    /// one it returns FENCED_STATE_EPOCH.
    pub(crate) async fn initialize(
        &self,
        id: &SharePartitionId,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ErrorCode> {
        self.change(id, Operation::Initialize { state_epoch, start_offset }).await
    }

    /// Fences the leaders of lower epochs. Returns INVALID_REQUEST if the share-partition has no state.
    pub(crate) async fn read(
        &self,
        id: &SharePartitionId,
        leader_epoch: LeaderEpoch,
    ) -> Result<StoredState, ErrorCode> {
        match self.call(id, Operation::Read { leader_epoch }).await? {
            Response::State(state) => Ok(state),
            _ => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    }

    /// Must follow a read with the same epochs. Returns INVALID_REQUEST if the share-partition has no state, and
    /// POLICY_VIOLATION if it would have too many ranges.
    pub(crate) async fn write(&self, id: &SharePartitionId, update: StateUpdate) -> Result<(), ErrorCode> {
        self.call(id, Operation::Write { update, requires_read: true }).await.map(drop)
    }

    /// A share-partition without a state has the state epoch 0 and an unresolved start offset.
    pub(crate) async fn summarize(&self, id: &SharePartitionId) -> Result<StateSummary, ErrorCode> {
        match self.call(id, Operation::Summarize).await? {
            Response::Summary(summary) => Ok(summary),
            _ => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    }

    /// Returns UNKNOWN_TOPIC_OR_PARTITION for a deleted topic, whose states the coordinators remove themselves.
    pub(crate) async fn delete(&self, id: &SharePartitionId) -> Result<(), ErrorCode> {
        self.change(id, Operation::Delete).await
    }

    /// Makes an initialization or a deletion that has no effect after a later one. The caller repeats one that is refused, once it
    /// knows that it still coordinates the group.
    async fn change(&self, id: &SharePartitionId, change: Operation) -> Result<(), ErrorCode> {
        let since = |log_end| Operation::IfUnchanged { log_end, change: change.clone().into() };
        // The first request only reads the log end. A coordinator of an earlier release makes the change at once.
        let Response::LogEnd(log_end) = self.call(id, since(Offset(-1))).await? else { return Ok(()) };
        match self.call(id, since(log_end)).await? {
            Response::Done => Ok(()),
            _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    /// Makes one attempt at a coordinator of this broker.
    pub(crate) async fn call_local(&self, id: SharePartitionId, operation: Operation) -> Outcome {
        let partition = partition_of_share(&self.node.image(), &id).ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.local.call(partition.index, id, operation).await
    }

    async fn call(&self, id: &SharePartitionId, operation: Operation) -> Outcome {
        let outcome =
            self.node.runtime.clock.timeout(self.timeout, self.call_with_retries(id, &operation)).await;
        outcome.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
    }

    async fn call_with_retries(&self, id: &SharePartitionId, operation: &Operation) -> Outcome {
        let mut failures = 0;
        loop {
            let Some((index, coordinator)) = self.find_coordinator(id) else {
                // Boxed, because it is rare and would make every future large.
                Box::pin(self.create_state_topic()).await?;
                continue;
            };
            let partition = (self.topic.clone(), index);
            let sent = self.send(coordinator.broker, index, (id, operation), failures > 0);
            match coordinator.attempt(&self.node, slice::from_ref(&partition), failures, sent).await {
                Some(Err(error)) if self.is_retriable(id, error) => failures += 1,
                Some(outcome) => return outcome,
                None => failures = 0,
            }
        }
    }

    fn find_coordinator(&self, id: &SharePartitionId) -> Option<(i32, Leader)> {
        let image = self.node.image();
        let index = partition_of_share(&image, id)?.index;
        Some((index, Leader::of(&image, &(self.topic.clone(), index))?))
    }

    async fn send(
        &self,
        broker: NodeId,
        index: i32,
        (id, operation): (&SharePartitionId, &Operation),
        is_retry: bool,
    ) -> Outcome {
        if broker == self.node.id() {
            return self.local.call(index, id.clone(), operation.clone()).await;
        }
        // The states of several reads could exceed the limits of one response.
        let is_alone = is_retry || matches!(operation, Operation::Read { .. });
        let entry = (id.clone(), operation.clone());
        let outcome = self.requests.of(index.into()).send(broker, entry, &[()], is_alone).await.pop();
        outcome.unwrap_or(Err(ErrorCode::NETWORK_EXCEPTION))
    }

    fn is_retriable(&self, id: &SharePartitionId, error: ErrorCode) -> bool {
        match error {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::NETWORK_EXCEPTION => true,
            // The images differ.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => self.node.image().partition(id.partition).is_some(),
            _ => false,
        }
    }

    /// Makes one attempt, and waits for the topic.
    async fn create_state_topic(&self) -> Result<(), ErrorCode> {
        if !has_share_groups(&self.node.image()) {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let mut last_failure = self.creation.lock().await;
        let exists = || self.node.image().topic(SHARE_GROUP_STATE).is_some();
        if exists() {
            return Ok(());
        }
        let topic = internal_topics::creation(&self.node, SHARE_GROUP_STATE);
        if let Err(error) = create_topic(&self.replication, topic).await
            && *last_failure != error.to_string()
        {
            *last_failure = error.to_string();
            let key = keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR.name;
            let remedy = match error {
                CreationError::Refused(_) => format!("; start more brokers, or set {key}"),
                CreationError::Lost | CreationError::Forward(_) => String::new(),
            };
            tracing::warn!(
                "share groups are not available, because {SHARE_GROUP_STATE} cannot be created: {error}{remedy}"
            );
        }
        let mut applied = self.node.applied();
        // The caller looks for the topic again.
        let _ =
            self.node.runtime.clock.timeout(CREATION_RETRY_INTERVAL, applied.wait_for(|_| exists())).await;
        Ok(())
    }
}
