//! The failure of a request.

use axum::http::StatusCode;
use quorate_client::terminal::escape::escaped;
use tokio::task::JoinError;

/// A status with a sentence for the user, which may contain text of other clients.
#[derive(Debug)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// The user's input is wrong.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The same request may succeed later.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(crate) fn internal() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "the console has failed: see the node's log")
    }

    /// The message for a response in plain text: one line of limited length.
    pub(crate) fn line(&self) -> String {
        const CHARS_MAX: usize = 1000;
        let mut chars = self.message.chars();
        let beginning = escaped(chars.by_ref().take(CHARS_MAX).collect::<String>());
        if chars.next().is_some() { beginning + "… (cut)" } else { beginning }
    }
}

/// The errors of the client library: the cluster has rejected a request, or has not responded.
impl From<String> for Error {
    fn from(message: String) -> Self {
        // Proxies replace the body of a 502, and count it as a failure of the node.
        Self::new(StatusCode::FAILED_DEPENDENCY, message)
    }
}

/// A task has panicked.
impl From<JoinError> for Error {
    fn from(_: JoinError) -> Self {
        Self::internal()
    }
}
