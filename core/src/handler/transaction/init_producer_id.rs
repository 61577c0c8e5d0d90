//! InitProducerId (KIP-98): assigns a producer id from this broker's block, or the next epoch of a transactional id.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{InitProducerIdRequest, InitProducerIdResponse},
    errors::ErrorCode,
};

use super::coordinator::{UNKNOWN_PRODUCER, error_code, producer};
use crate::{
    coordinator::transaction::request::{InitProducerId, Producer},
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Cluster, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::INIT_PRODUCER_ID,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources(
        "Write on the transactional id; without one, Write on any topic or IdempotentWrite on the cluster",
    ),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: InitProducerIdRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let result = init(&handlers, &request.caller, &requested).await;
        let Producer { id, epoch } = result.unwrap_or(UNKNOWN_PRODUCER);
        let response = InitProducerIdResponse::default().with_error_code(error_code(&request, &result));
        request.respond(&response.with_producer_id(id.0.into()).with_producer_epoch(epoch))
    }))
}

async fn init(
    handlers: &Handlers,
    caller: &Caller,
    requested: &InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    let id = requested.transactional_id.as_ref().map(|id| caller.check(Operation::Write, id)).transpose()?;
    if id.is_none() && !caller.may_write_any_topic() {
        caller.check(Operation::IdempotentWrite, Cluster)?;
    }
    // A producer has both an id and an epoch, or neither (KIP-360).
    let expected = match (requested.producer_id.0, requested.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::INVALID_REQUEST),
        (_, epoch) => Some(producer(requested.producer_id, epoch)),
    };
    if let Some(id) = id {
        let (transactional_id, timeout_ms) = (id.as_str().into(), requested.transaction_timeout_ms);
        return handlers
            .call_transaction(id, InitProducerId { transactional_id, timeout_ms, expected })
            .await;
    }
    // The broker has no block yet and may never get one, so the client should ask another.
    if !handlers.broker.was_unfenced() {
        return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    }
    Ok(Producer { id: handlers.broker.next_producer_id().await?, epoch: 0 })
}
