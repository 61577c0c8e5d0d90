//! StreamsGroupTopologyDescriptionUpdate (KIP-1331). Like Kafka without a plugin, Quorate stores no descriptions of topologies.
//! No heartbeat requests one, so Kafka Streams does not send this request.

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse, text,
    },
    errors::ErrorCode,
};

use super::check_enabled;
use crate::{
    handler::{
        group::coordinator::Group,
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, Request, Response},
    },
    security::authorizer::Operation,
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(respond),
};

fn respond(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: StreamsGroupTopologyDescriptionUpdateRequest = request.decode()?;
    let authorize = |()| request.caller.check(Operation::Read, Group::new(&requested.group_id));
    let response = StreamsGroupTopologyDescriptionUpdateResponse::default();
    Ok(request.respond(&match check_enabled(handlers).and_then(authorize) {
        Ok(_) => {
            let message = text("The broker has no streams group topology description plugin configured.");
            response.with_error_code(ErrorCode::UNSUPPORTED_VERSION.0).with_error_message(Some(message))
        }
        Err(error) => response.with_error_code(error.0),
    }))
}
