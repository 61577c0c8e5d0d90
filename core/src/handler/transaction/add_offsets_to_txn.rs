//! AddOffsetsToTxn: adds a group's partition of `__consumer_offsets` to a transaction, for clients before KIP-890.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse},
    errors::ErrorCode,
    transaction::TransactionVersion,
};

use super::coordinator::{error_code, producer};
use crate::{
    coordinator::{group::partition_of_group, transaction::request::AddPartitions},
    handler::{
        handlers::{Handler, Handlers},
        internal_topic::InternalTopic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::internal_topics::CONSUMER_OFFSETS,
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::ADD_OFFSETS_TO_TXN,
    versions: 0..=4,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Write on the transactional id, and Read on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: AddOffsetsToTxnRequest = request.decode()?;
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let result = add(&handlers, &context, &request.caller, &requested).await;
        request.respond(&AddOffsetsToTxnResponse::default().with_error_code(error_code(&request, &result)))
    }))
}

async fn add(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    caller: &Caller,
    requested: &AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    let id = caller.check(Operation::Write, &requested.transactional_id)?;
    let group = caller.check(Operation::Read, &requested.group_id)?;
    // Clients look up the group's coordinator only afterwards, so the topic may be missing.
    let image = handlers.image_with(InternalTopic::Offsets, context).await;
    let partition = partition_of_group(&image, &group).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    let call = AddPartitions {
        transactional_id: id.as_str().into(),
        producer: producer(requested.producer_id, requested.producer_epoch),
        partitions: vec![(CONSUMER_OFFSETS.into(), partition.index)],
        version: TransactionVersion::V0,
        connection: Some(context.number),
    };
    handlers.call_transaction_from(context, id, call).await
}
