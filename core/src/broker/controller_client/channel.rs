//! The connection from this broker to the active controller.

use parking_lot::Mutex;
use quorate_protocol::{bodies, client::Client, errors::ErrorCode, primitives::Malformed};
use thiserror::Error;

use crate::ids::Epoch;

/// A request to the controller has no response.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ForwardError {
    /// The request was not sent.
    #[error("no active controller was found in time; check that a majority of the controllers is running")]
    NoController,
    /// The request was not sent, because it needs an unfenced broker.
    #[error(
        "this broker has not joined the cluster since its start; its /readyz and its log name what it waits for"
    )]
    StillFenced,
    /// The request was sent: it may or may not have been applied.
    #[error("no response from the active controller: {0}")]
    Unknown(String),
    /// The request or its response cannot be encoded or decoded.
    #[error("the request cannot be forwarded: {0}")]
    Codec(String),
}

impl ForwardError {
    /// The error code for the client.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoController | Self::StillFenced => ErrorCode::NOT_CONTROLLER,
            Self::Unknown(_) => ErrorCode::REQUEST_TIMED_OUT,
            Self::Codec(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl From<Malformed> for ForwardError {
    fn from(error: Malformed) -> Self {
        Self::Codec(error.to_string())
    }
}

impl From<bodies::EncodeError> for ForwardError {
    fn from(error: bodies::EncodeError) -> Self {
        Self::Codec(error.to_string())
    }
}

/// A connection to the active controller. It is opened on demand and kept for the controller's epoch.
#[derive(Debug, Default)]
pub(crate) struct ControllerChannel(Mutex<Option<(Epoch, Client)>>);

impl ControllerChannel {
    pub(super) fn get(&self, epoch: Epoch) -> Option<Client> {
        let kept = self.0.lock().clone();
        kept.filter(|(kept, client)| *kept == epoch && !client.is_closed()).map(|(_, client)| client)
    }

    pub(super) fn set(&self, epoch: Epoch, client: Client) {
        *self.0.lock() = Some((epoch, client));
    }

    /// Drops `client` if it is still the current connection. A newer one to the same node is kept.
    pub(super) fn remove(&self, client: &Client) {
        let mut kept = self.0.lock();
        if kept.as_ref().is_some_and(|(_, kept)| kept.is_same_connection(client)) {
            *kept = None;
        }
    }
}
