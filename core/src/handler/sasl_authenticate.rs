//! SaslAuthenticate (KIP-152) without a preceding handshake. `login` serves the others.

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{SaslAuthenticateRequest, SaslAuthenticateResponse, text},
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SASL_AUTHENTICATE,
    versions: 0..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Open,
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

fn handle(_: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    request.decode::<SaslAuthenticateRequest>()?;
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::ILLEGAL_SASL_STATE.0)
        .with_error_message(Some(text("SaslAuthenticate request received after successful authentication")));
    Ok(request.respond(&response))
}
