//! EndTxn: commits or aborts a transaction. From version 5, the response has the epoch of the next one (KIP-890).

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{EndTxnRequest, EndTxnResponse},
    errors::ErrorCode,
    transaction::{TransactionResult, TransactionVersion},
};

use super::coordinator::{UNKNOWN_PRODUCER, error_code, producer};
use crate::{
    coordinator::transaction::request::{EndTransaction, Producer},
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::END_TXN,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Write on the transactional id"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: EndTxnRequest = request.decode()?;
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let result = end(&handlers, &request, &requested, &context).await;
        let Producer { id, epoch } = result.unwrap_or(UNKNOWN_PRODUCER);
        let response = EndTxnResponse::default().with_error_code(error_code(&request, &result));
        request.respond(&response.with_producer_id(id.0.into()).with_producer_epoch(epoch))
    }))
}

async fn end(
    handlers: &Handlers,
    request: &Request,
    requested: &EndTxnRequest,
    context: &ConnectionContext,
) -> Result<Producer, ErrorCode> {
    let id = request.caller.check(Operation::Write, &requested.transactional_id)?;
    let call = EndTransaction {
        transactional_id: id.as_str().into(),
        producer: producer(requested.producer_id, requested.producer_epoch),
        result: TransactionResult::from_committed(requested.committed),
        version: TransactionVersion::of_request(ApiKey::END_TXN, request.version),
        connection: Some(context.number),
    };
    handlers.call_transaction_from(context, id, call).await
}
