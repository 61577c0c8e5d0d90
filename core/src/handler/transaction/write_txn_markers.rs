//! WriteTxnMarkers: ends transactions in partitions that this broker leads. Coordinators send it, and operators who abort a
//! hanging transaction (KIP-664).

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    write_txn_markers::WriteTxnMarkersRequest,
};

use crate::{
    broker::transactions::marker_response,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Cluster, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::WRITE_TXN_MARKERS,
    versions: 1..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("ClusterAction or Alter on the cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = WriteTxnMarkersRequest::decode(&request.body, request.version)?;
    let transactions = authorize(&request.caller).and_then(|()| {
        handlers.broker.transaction_client().cloned().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    });
    let sender = context.hello.get().filter(|_| context.is_multiplexed()).map(|hello| hello.node);
    Ok(PendingResponse::later(async move {
        let response = match transactions {
            Ok(transactions) => transactions.write_markers(requested, sender).await,
            Err(error) => marker_response(&requested, |_, _, _| Some(error)),
        };
        request.respond_raw(&response, |buffer| response.encode(buffer, request.version))
    }))
}

fn authorize(caller: &Caller) -> Result<(), ErrorCode> {
    // Only the operation that decides is in the audit log.
    let is_operator = !caller.may(Operation::ClusterAction, Cluster) && caller.may(Operation::Alter, Cluster);
    caller.check(if is_operator { Operation::Alter } else { Operation::ClusterAction }, Cluster)?;
    Ok(())
}
