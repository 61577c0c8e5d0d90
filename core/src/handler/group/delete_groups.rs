//! DeleteGroups (KIP-229): deletes empty groups with their offsets.

use std::sync::Arc;

use crate::{
    coordinator::group::request::DeleteGroup,
    handler::{
        Handlers,
        request::{CloseReason, PendingResponse, Request},
    },
    protocol::bodies::{
        DeleteGroupsRequest, DeleteGroupsResponse, delete_groups_response::DeletableGroupResult,
    },
};

pub(in crate::handler) fn begin(
    handlers: &Arc<Handlers>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DeleteGroupsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut results = Vec::with_capacity(requested.groups_names.len());
        for id in requested.groups_names {
            let deleted = handlers.broker.call_group(&id, DeleteGroup { group: (**id).into() }).await;
            let error = deleted.err().map_or(0, |error| error.0);
            results.push(DeletableGroupResult::default().with_group_id(id).with_error_code(error));
        }
        request.respond(&DeleteGroupsResponse::default().with_results(results))
    }))
}
