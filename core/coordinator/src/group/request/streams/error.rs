//! The errors of heartbeats.

use quorate_protocol::{
    bodies::{StreamsGroupHeartbeatResponse, text},
    errors::ErrorCode,
};

/// The reason why a heartbeat is refused. Most of them end the client, which logs the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsError {
    code: ErrorCode,
    message: Option<String>,
}

impl StreamsError {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }

    pub(in crate::group) fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::INVALID_REQUEST, message)
    }

    pub(in crate::group) fn invalid_topology(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message)
    }

    #[must_use]
    pub fn into_response(self) -> StreamsGroupHeartbeatResponse {
        StreamsGroupHeartbeatResponse::default()
            .with_error_code(self.code.0)
            .with_error_message(self.message.map(text))
            .with_status(Some(Vec::new()))
    }
}

impl From<ErrorCode> for StreamsError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}
