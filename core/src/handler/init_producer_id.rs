//! InitProducerId (KIP-98): assigns a producer id from this broker's block.

use std::sync::Arc;

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    ids::ProducerId,
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        bodies::{InitProducerIdRequest, InitProducerIdResponse},
        errors::ErrorCode,
    },
    security::authorizer::{Caller, Cluster, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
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
        let id = handlers.producer_id(&request.caller, &requested).await;
        let response = match id {
            Ok(id) => InitProducerIdResponse::default().with_producer_id(id.0.into()).with_producer_epoch(0),
            Err(error) => InitProducerIdResponse::default()
                .with_error_code(error.0)
                .with_producer_id((-1).into())
                .with_producer_epoch(-1),
        };
        request.respond(&response)
    }))
}

impl Handlers {
    async fn producer_id(
        &self,
        caller: &Caller,
        requested: &InitProducerIdRequest,
    ) -> Result<ProducerId, ErrorCode> {
        if let Some(id) = &requested.transactional_id {
            caller.check(Operation::Write, id)?;
        } else if !caller.may_write_any_topic() {
            caller.check(Operation::IdempotentWrite, Cluster)?;
        }
        match &requested.transactional_id {
            // A producer has both an id and an epoch, or neither (KIP-360).
            _ if (requested.producer_id.0 == -1) != (requested.producer_epoch == -1) => {
                Err(ErrorCode::INVALID_REQUEST)
            }
            Some(id) if id.is_empty() => Err(ErrorCode::INVALID_REQUEST),
            // There is no transaction coordinator yet. The error is retriable, and clients log it.
            Some(_) => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            None => self.next_producer_id().await,
        }
    }

    async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        // The broker has no block yet and may never get one, so the client should ask another.
        if !self.broker.was_unfenced() {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        self.broker.next_producer_id().await
    }
}
