//! Sends the operations of one group and API to another broker in one request.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
        ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    },
    client::ClientError,
    errors::ErrorCode,
    share::SharePartitionId,
};

use super::wire::{Outcome, StateApi};
use crate::{
    broker::{
        inter_broker::{
            batcher::{BatchedApi, Entries, Results},
            connections::Connections,
        },
        replication::Replication,
    },
    coordinator::share::request::Operation,
    ids::{NodeId, PartitionId},
};

/// A request may take this much longer than the coordinator waits, so that only a broken connection is replaced.
const RESPONSE_DELAY_MAX: Duration = Duration::from_secs(5);

pub(super) struct StateRequests {
    connections: Connections,
    timeout: Duration,
}

impl StateRequests {
    pub(super) fn new(replication: &Arc<Replication>, write_timeout: Duration) -> Self {
        Self {
            connections: Connections::new(replication, "share-state"),
            timeout: write_timeout + RESPONSE_DELAY_MAX,
        }
    }

    async fn call<A: StateApi>(
        &self,
        broker: NodeId,
        group: &str,
        operations: Vec<(PartitionId, Operation)>,
    ) -> Result<Results<Self>, ClientError> {
        let (request, timeout) = (A::request(group, operations), self.timeout);
        let sent = self
            .connections
            .request(broker, timeout, |client| async move { client.call(&request, timeout).await });
        Ok(A::outcomes(sent.await?)
            .into_iter()
            .map(|(partition, outcome)| ((partition, ()), outcome))
            .collect())
    }
}

fn api_of(operation: &Operation) -> ApiKey {
    match operation {
        Operation::Initialize { .. } => ApiKey::INITIALIZE_SHARE_GROUP_STATE,
        Operation::Read { .. } => ApiKey::READ_SHARE_GROUP_STATE,
        Operation::Write { .. } => ApiKey::WRITE_SHARE_GROUP_STATE,
        Operation::Delete => ApiKey::DELETE_SHARE_GROUP_STATE,
        Operation::IfUnchanged { change, .. } => api_of(change),
        _ => ApiKey::READ_SHARE_GROUP_STATE_SUMMARY,
    }
}

impl BatchedApi for StateRequests {
    type Header = (SharePartitionId, Operation);
    type Key = PartitionId;
    type Lane = (Arc<str>, ApiKey);
    /// An entry has one partition, which is its key.
    type Partition = ();
    type Outcome = Outcome;
    type Stamp = ();

    const LOST: Outcome = Err(ErrorCode::NETWORK_EXCEPTION);

    fn key((id, _): &Self::Header) -> PartitionId {
        id.partition
    }

    fn lane((id, operation): &Self::Header) -> Self::Lane {
        (id.group.clone(), api_of(operation))
    }

    /// Two writes of one leader become one, with the result that the coordinator would merge them to.
    fn merge((_, operation): &mut Self::Header, (_, added): &Self::Header) -> bool {
        let (update, added) = match (operation, added) {
            (Operation::Write { update, .. }, Operation::Write { update: added, .. }) => (update, added),
            (operation, added) => return operation == added,
        };
        if (update.state_epoch, update.leader_epoch) != (added.state_epoch, added.leader_epoch)
            || update.replaces
            || added.replaces
        {
            return false;
        }
        (update.start_offset, update.delivery_complete_count) =
            (update.start_offset, update.delivery_complete_count)
                .max((added.start_offset, added.delivery_complete_count));
        update.batches.extend_from_slice(&added.batches);
        true
    }

    fn elements((_, operation): &Self::Header) -> usize {
        if let Operation::Write { update, .. } = operation { update.batches.len() } else { 0 }
    }

    fn stamp(&self) {}

    async fn exchange(
        &self,
        broker: NodeId,
        (): &(),
        entries: Entries<Self::Header, ()>,
    ) -> Result<Results<Self>, ClientError> {
        let Some((group, api)) = entries.first().map(|(header, _)| Self::lane(header)) else {
            return Ok(Results::<Self>::new());
        };
        let operations = entries.into_iter().map(|((id, operation), _)| (id.partition, operation)).collect();
        match api {
            ApiKey::INITIALIZE_SHARE_GROUP_STATE => {
                self.call::<InitializeShareGroupStateRequest>(broker, &group, operations).await
            }
            ApiKey::READ_SHARE_GROUP_STATE => {
                self.call::<ReadShareGroupStateRequest>(broker, &group, operations).await
            }
            ApiKey::WRITE_SHARE_GROUP_STATE => {
                self.call::<WriteShareGroupStateRequest>(broker, &group, operations).await
            }
            ApiKey::DELETE_SHARE_GROUP_STATE => {
                self.call::<DeleteShareGroupStateRequest>(broker, &group, operations).await
            }
            _ => self.call::<ReadShareGroupStateSummaryRequest>(broker, &group, operations).await,
        }
    }
}
