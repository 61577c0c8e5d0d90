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
    security::authorizer::{Operation, denial_message},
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
    let group = Group::new(&requested.group_id);
    let (error, message) =
        match check_enabled(handlers).and_then(|()| request.caller.check(Operation::Read, group)) {
            Ok(_) => (
                ErrorCode::UNSUPPORTED_VERSION,
                "The broker has no streams group topology description plugin configured.",
            ),
            Err(error) => (error, denial_message(error)),
        };
    let response = StreamsGroupTopologyDescriptionUpdateResponse::default().with_error_code(error.0);
    Ok(request.respond(&response.with_error_message(Some(text(message)))))
}
