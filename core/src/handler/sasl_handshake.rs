//! SaslHandshake (KIP-43) on a connection that has no login to begin or renew. `login` serves the others.

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{SaslHandshakeRequest, SaslHandshakeResponse},
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SASL_HANDSHAKE,
    versions: 0..=1,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Open,
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

fn handle(_: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    request.decode::<SaslHandshakeRequest>()?;
    Ok(request.respond(&SaslHandshakeResponse::default().with_error_code(ErrorCode::ILLEGAL_SASL_STATE.0)))
}
