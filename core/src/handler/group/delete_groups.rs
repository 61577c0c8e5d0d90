//! DeleteGroups (KIP-229): deletes empty groups with their offsets.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{DeleteGroupsRequest, DeleteGroupsResponse, delete_groups_response::DeletableGroupResult},
    newer_bodies,
};

use super::coordinator::Group;
use crate::{
    controller::distinct,
    coordinator::group::request::DeleteGroup,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DELETE_GROUPS,
    versions: 0..=3,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Delete on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The newest version of the generated codec. Version 3 changed the response only.
const GENERATED_MAX: i16 = 2;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DeleteGroupsRequest = request.decode_up_to(GENERATED_MAX)?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut results = Vec::with_capacity(requested.groups_names.len());
        for id in distinct(requested.groups_names, Clone::clone) {
            let deleted = match request.caller.check(Operation::Delete, Group::new(&id)) {
                Ok(group) => handlers.call_group(&group, DeleteGroup { group: group.id() }).await,
                Err(error) => Err(error),
            };
            let error = deleted.err().map_or(0, |error| error.0);
            results.push(DeletableGroupResult::default().with_group_id(id).with_error_code(error));
        }
        let response = DeleteGroupsResponse::default().with_results(results);
        if request.version <= GENERATED_MAX {
            return request.respond(&response);
        }
        request.respond_raw(&response, |buffer| newer_bodies::encode_delete_groups_v3(buffer, &response))
    }))
}
