//! ListLogs (key 32007) and AdoptTopics (key 32008): list this node's logs for another node, and adopt the topics of which the
//! brokers have logs.
//!
//! The plan of a recovery uses ListLogs, so it needs no controller, no metadata and no Hello.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    lost_topics::{AdoptTopicsRequest, AdoptTopicsResponse, ListLogsRequest, ListLogsResponse},
};

use super::{
    forwarding,
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{broker::controller::adopt_topics, metadata::lost_topics::StoredLog};

pub(super) const LIST_API: Declaration<Handler> = Declaration {
    key: ApiKey::LIST_LOGS,
    versions: 0..=0,
    listeners: ListenerPurposes::NODES,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Deferred(list), deny_list),
};

pub(super) const ADOPT_API: Declaration<Handler> =
    adopt_topics::API.with_handler(Handler::Guarded(&Handler::Deferred(adopt), deny_adoption));

fn list(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let ListLogsRequest { topics, .. } = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        // The semaphore is never closed.
        let _permit = handlers.large_responses.permits(ApiKey::LIST_LOGS).acquire_owned().await;
        request.respond(&match handlers.broker.stored_logs(topics).await {
            Ok(logs) => {
                let mut response = ListLogsResponse::default();
                response.node = handlers.broker.node();
                response.logs = StoredLog::encode_all(logs).into();
                response
            }
            Err(error) => ListLogsResponse::failed(error.code, error.message),
        })
    }))
}

fn adopt(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: AdoptTopicsRequest = request.decode()?;
    let (handlers, requester) = (handlers.clone(), forwarding::requester(handlers, context));
    Ok(PendingResponse::later(async move {
        let _permit = handlers.large_responses.permits(ApiKey::ADOPT_TOPICS).acquire_owned().await;
        let adopted = handlers.broker.adopt_topics(&requested, &requester).await;
        request
            .respond(&adopted.unwrap_or_else(|error| AdoptTopicsResponse::failed(error.code, error.message)))
    }))
}

fn deny_list(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&ListLogsResponse::failed(error, super::hello::NOT_A_NODE)))
}

fn deny_adoption(request: &Request) -> Result<Response, CloseReason> {
    let mut response = AdoptTopicsResponse::default();
    response.error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&response))
}
