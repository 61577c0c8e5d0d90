//! The failures of a request to a source.

use quorate_protocol::{
    client::{Client, ClientError},
    errors::ErrorCode,
};
use thiserror::Error;

use crate::ids::NodeId;

/// Its text is one printable line without a secret.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum SourceError {
    /// This node has no valid definition of the source.
    #[error("{0}")]
    Definition(String),
    /// A connection, its handshake, its login or a request has failed.
    #[error("{0}")]
    Connection(String),
    #[error(
        "cluster {found} responds at {endpoint}, and the source is cluster {expected}: check bootstrap.servers in the \
         source's file, and advertised.listeners of its brokers"
    )]
    OtherCluster { endpoint: String, expected: String, found: String },
    /// The connection is closed.
    #[error("{endpoint} has sent a response of {bytes} bytes, which exceeds the limit")]
    Oversized { endpoint: String, bytes: usize },
    #[error("broker {0} of the source is not running, or lacks the listener in use")]
    UnknownBroker(NodeId),
    /// The error code in a response.
    #[error("the source responds with {0}")]
    Code(ErrorCode),
}

impl SourceError {
    /// Classifies the error of a request of `client`.
    pub(crate) fn of(client: &Client, error: ClientError) -> Self {
        let endpoint = client.endpoint().to_owned();
        match client.oversized_response() {
            Some(bytes) => Self::Oversized { endpoint, bytes },
            None => error.into(),
        }
    }
}

impl From<ClientError> for SourceError {
    fn from(error: ClientError) -> Self {
        Self::Connection(printable(&error.to_string()))
    }
}

/// Makes the text of a source fit for one line of a log or a terminal.
pub(crate) fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 500;
    text.chars().take(CHARS_MAX).map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' }).collect()
}
