//! The responses of a login. After a handshake of version 0, the messages of the mechanism are frames without a request.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::{
    bodies::{SaslAuthenticateResponse, SaslHandshakeResponse, text},
    errors::ErrorCode,
    outgoing::OutgoingFrame,
};

use crate::{
    handler::request::{ConnectionContext, Request, Response},
    security::sasl::{Mechanism, oauth},
};

/// Clients convert the lifetime to nanoseconds, or pass it to timers that have 32 bits.
const ANNOUNCED_LIFETIME_MS_MAX: i32 = i32::MAX;

pub(super) fn handshake(
    request: &Request,
    enabled: impl Iterator<Item = &'static str>,
    error: ErrorCode,
) -> Response {
    let mechanisms = enabled.map(text).collect();
    request.respond(&SaslHandshakeResponse::default().with_error_code(error.0).with_mechanisms(mechanisms))
}

/// A message of the mechanism. The last one has the lifetime of the session, if that is limited.
pub(super) fn message(
    request: Option<Request>,
    message: impl AsRef<[u8]>,
    lifetime: Option<Duration>,
) -> Response {
    let Some(request) = request else {
        let mut frame = OutgoingFrame::new();
        frame.buffer().extend_from_slice(message.as_ref());
        return Response::Frame(frame);
    };
    let lifetime = lifetime.filter(|_| request.version >= 1).unwrap_or_default();
    let lifetime_ms = i32::try_from(lifetime.as_millis()).unwrap_or(ANNOUNCED_LIFETIME_MS_MAX);
    let response = SaslAuthenticateResponse::default()
        .with_auth_bytes(Bytes::copy_from_slice(message.as_ref()))
        .with_session_lifetime_ms(lifetime_ms.into());
    request.respond(&response)
}

/// The same response for every cause. Applications match Kafka's texts.
pub(super) fn failure(request: Option<Request>, mechanism: &str, context: &ConnectionContext) -> Response {
    let phase = if context.first_session.get().is_some() { "re-authentication" } else { "authentication" };
    let message = match mechanism.parse() {
        Ok(Mechanism::Plain) => "Authentication failed: Invalid username or password".to_owned(),
        Ok(Mechanism::OAuthBearer) => oauth::ERROR_CHALLENGE.to_owned(),
        _ => {
            format!(
                "Authentication failed during {phase} due to invalid credentials with SASL mechanism {mechanism}"
            )
        }
    };
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SASL_AUTHENTICATION_FAILED.0)
        .with_error_message(Some(text(message)));
    request.map_or(Response::Nothing, |request| request.respond(&response))
}
