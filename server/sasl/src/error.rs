//! The failures of a login. Texts of the server are escaped.

use std::io;

use quorate_protocol::{frame::FrameError, primitives::Malformed};
use quorate_security::sasl::{Mechanism, scram::InvalidServer};

#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// Also the result at a node that is not ready to decide, so the login may be retried.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the listener does not use SASL: check security.protocol")]
    NotSasl,
    #[error("the listener does not enable the SASL mechanism {mechanism}, only {}", .enabled.join(", "))]
    UnsupportedMechanism { mechanism: Mechanism, enabled: Vec<String> },
    #[error("login rejected: {0}")]
    Rejected(String),
    #[error("invalid response to the login: {0}")]
    InvalidResponse(String),
    #[error("no token from sasl.oauthbearer.token.endpoint.url: {0}")]
    Token(String),
}

impl From<LoginError> for io::Error {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Io(error) => error,
            other => Self::new(io::ErrorKind::PermissionDenied, other),
        }
    }
}

impl From<FrameError> for LoginError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => Self::Io(error),
            FrameError::Length { .. } => {
                Self::InvalidResponse("not a Kafka frame: check the port and security.protocol".to_owned())
            }
            _ => Self::Io(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "connection closed during the SASL login",
            )),
        }
    }
}

impl From<Malformed> for LoginError {
    fn from(error: Malformed) -> Self {
        Self::InvalidResponse(error.to_string())
    }
}

impl From<InvalidServer> for LoginError {
    fn from(error: InvalidServer) -> Self {
        Self::InvalidResponse(error.to_string())
    }
}

/// Makes a server's text fit for one line of a log or a terminal.
pub(crate) fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 255;
    text.chars().take(CHARS_MAX).map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' }).collect()
}
