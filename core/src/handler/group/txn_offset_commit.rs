//! TxnOffsetCommit: stores the positions of a group's consumers as part of a producer's transaction.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    offset_commit::OffsetCommitResponse,
    transaction::error_for_version,
    txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
};

use super::{
    coordinator::Group,
    offset_commit::{denied, select_offsets, set_results},
};
use crate::{
    broker::TransactionalOffsets,
    coordinator::transaction::request::Producer,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::TXN_OFFSET_COMMIT,
    versions: 0..=6,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Write on the transactional id, Read on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version whose clients retry COORDINATOR_LOAD_IN_PROGRESS.
const LOAD_IN_PROGRESS: i16 = 2;
/// The first version with errors for unknown groups and stale member epochs (KIP-1319).
const GROUP_ID_NOT_FOUND: i16 = 6;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = TxnOffsetCommitRequest::decode(&request.body, request.version)?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let response =
            TxnOffsetCommitResponse { topics: commit(&handlers, &request, requested).await.topics };
        request.respond_raw(&response, |buffer| response.encode(buffer, request.version))
    }))
}

async fn commit(
    handlers: &Handlers,
    request: &Request,
    requested: TxnOffsetCommitRequest,
) -> OffsetCommitResponse {
    let (caller, version) = (&request.caller, request.version);
    let allowed = caller
        .check(Operation::Write, (ResourceType::TransactionalId, &*requested.transactional_id))
        .and_then(|_| caller.check(Operation::Read, Group::new(&requested.commit.group)));
    let group = match allowed {
        Ok(group) => group,
        Err(error) => return denied(requested.commit, error),
    };
    let (commit, mut response) =
        select_offsets(handlers, caller, &group, requested.commit, version >= GROUP_ID_NOT_FOUND);
    let count = commit.offsets.len();
    if count == 0 {
        return response;
    }
    let offsets = TransactionalOffsets {
        transactional_id: (*requested.transactional_id).into(),
        producer: Producer { id: requested.producer, epoch: requested.producer_epoch },
        request_version: version,
        commit,
    };
    let clock = &handlers.broker.runtime.clock;
    let received = clock.now();
    let results = match handlers.commit_transactional_offsets(&group, offsets).await {
        Ok(results) => {
            handlers.broker.group_counters().offsets_committed(count, clock.now().since(received));
            results
        }
        Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) if version < LOAD_IN_PROGRESS => {
            vec![ErrorCode::COORDINATOR_NOT_AVAILABLE; count]
        }
        Err(error) => vec![error_for_version(error, ApiKey::TXN_OFFSET_COMMIT, version); count],
    };
    set_results(&mut response, results);
    response
}
