//! The APIs of share coordinators (KIP-932), which brokers send: InitializeShareGroupState, ReadShareGroupState,
//! WriteShareGroupState, DeleteShareGroupState and ReadShareGroupStateSummary. They differ only in the fields of a partition.

use std::{ops::RangeInclusive, sync::Arc};

use futures_util::future::join_all;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
        ReadShareGroupStateSummaryRequest, ResponseBody, WriteShareGroupStateRequest,
    },
    errors::ErrorCode,
    share::SharePartitionId,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    broker::{
        Broker,
        inter_broker::batcher::join_without_stragglers,
        share_state::wire::{ByTopic, Served, StateApi},
    },
    coordinator::share::request::Operation,
    ids::PartitionId,
    security::authorizer::{self, Cluster, denial_message},
};

pub(super) const INITIALIZE_API: Declaration<Handler> =
    declare::<InitializeShareGroupStateRequest>(ApiKey::INITIALIZE_SHARE_GROUP_STATE, 0..=0);
pub(super) const READ_API: Declaration<Handler> =
    declare::<ReadShareGroupStateRequest>(ApiKey::READ_SHARE_GROUP_STATE, 0..=0);
pub(super) const WRITE_API: Declaration<Handler> =
    declare::<WriteShareGroupStateRequest>(ApiKey::WRITE_SHARE_GROUP_STATE, 0..=1);
pub(super) const DELETE_API: Declaration<Handler> =
    declare::<DeleteShareGroupStateRequest>(ApiKey::DELETE_SHARE_GROUP_STATE, 0..=0);
pub(super) const SUMMARY_API: Declaration<Handler> =
    declare::<ReadShareGroupStateSummaryRequest>(ApiKey::READ_SHARE_GROUP_STATE_SUMMARY, 0..=1);

const fn declare<A: StateApi<Response: ResponseBody>>(
    key: ApiKey,
    versions: RangeInclusive<i16>,
) -> Declaration<Handler> {
    Declaration {
        key,
        versions,
        listeners: ListenerPurposes::BROKER,
        permission: Permission::Resources("ClusterAction on the cluster"),
        pipelining: Pipelining::None,
        startup: StartupWait::None,
        handler: Handler::Deferred(begin::<A>),
    }
}

fn begin<A: StateApi<Response: ResponseBody>>(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let is_broker = context.is_multiplexed();
    let (group, topics) = request.decode::<A>()?.operations(is_broker);
    if let Err(error) = request.caller.check(authorizer::Operation::ClusterAction, Cluster) {
        return Ok(request.ready(&A::response(with_results(&topics, || failure(error)), false)));
    }
    // As in Kafka, such a request has no results.
    if group.is_empty() || topics.iter().any(|(_, partitions)| partitions.is_empty()) {
        return Ok(request.ready(&A::response(Vec::new(), false)));
    }
    let broker = handlers.broker.clone();
    Ok(PendingResponse::later(async move {
        let (group, mut running) = (Arc::<str>::from(group.as_str()), Vec::new());
        let shape = with_results(&topics, || ());
        for (topic, partitions) in topics {
            for (index, operation) in partitions {
                running.push(serve(
                    &broker,
                    SharePartitionId::new(group.clone(), PartitionId { topic, index }),
                    operation,
                ));
            }
        }
        let results = if is_broker {
            join_without_stragglers(&broker.runtime.clock, running).await
        } else {
            join_all(running).await.into_iter().map(Some).collect()
        };
        let mut results = results.into_iter();
        let next =
            || results.next().flatten().unwrap_or_else(|| failure(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        request.respond(&A::response(with_results(&shape, next), is_broker))
    }))
}

/// Gives each partition the next result.
fn with_results<T, R>(topics: &ByTopic<T>, mut next: impl FnMut() -> R) -> ByTopic<R> {
    let mut results =
        |partitions: &[(i32, T)]| partitions.iter().map(|(index, _)| (*index, next())).collect();
    topics.iter().map(|(topic, partitions)| (*topic, results(partitions))).collect()
}

async fn serve(broker: &Broker, id: SharePartitionId, operation: Option<Operation>) -> Served {
    let operation =
        operation.ok_or((ErrorCode::INVALID_REQUEST, "A state batch has an unknown delivery state."))?;
    let Some(coordinators) = broker.share_state() else {
        return failure(ErrorCode::COORDINATOR_NOT_AVAILABLE);
    };
    let invalid = operation.defect(&id).unwrap_or(match operation {
        Operation::Read { .. } => "Read operation on uninitialized share partition not allowed.",
        _ => "Write operation on uninitialized share partition not allowed.",
    });
    match coordinators.call_local(id, operation).await {
        Ok(response) => Ok(response),
        Err(ErrorCode::INVALID_REQUEST) => Err((ErrorCode::INVALID_REQUEST, invalid)),
        Err(error) => failure(error),
    }
}

/// Adds Kafka's message to an error.
fn failure(error: ErrorCode) -> Served {
    let message = match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "This server does not host this topic-partition.",
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => {
            "The coordinator is loading and hence can't process requests."
        }
        ErrorCode::COORDINATOR_NOT_AVAILABLE => "The coordinator is not available.",
        ErrorCode::NOT_COORDINATOR => "This is not the correct coordinator.",
        ErrorCode::FENCED_LEADER_EPOCH => {
            "The leader epoch in the request is older than the epoch on the broker."
        }
        ErrorCode::FENCED_STATE_EPOCH => {
            "The coordinator rejected the request because the state epoch did not match."
        }
        ErrorCode::POLICY_VIOLATION => "The share-partition would have too many state batches.",
        _ => denial_message(error),
    };
    Err((error, message))
}
