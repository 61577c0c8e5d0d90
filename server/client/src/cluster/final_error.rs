//! The error of all functions that use a cluster, after their retries.

use std::fmt;

use crate::{AttemptError, FailureCause};

/// A sentence for the user, with a kind for the caller. It may contain text of other clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    pub kind: FailureCause,
    pub message: String,
}

impl Error {
    pub(crate) fn new(kind: FailureCause, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Adds context to the message, and keeps the kind.
    #[must_use]
    pub fn map(self, change: impl FnOnce(String) -> String) -> Self {
        Self { message: change(self.message), ..self }
    }
}

/// The errors of parsers and of checks are rejections.
impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::new(FailureCause::Rejected, message)
    }
}

impl From<&str> for Error {
    fn from(message: &str) -> Self {
        Self::new(FailureCause::Rejected, message)
    }
}

impl From<AttemptError> for Error {
    fn from(error: AttemptError) -> Self {
        match error {
            AttemptError::Denied(message) => Self::new(FailureCause::Denied, message),
            AttemptError::Retriable(message) => Self::new(FailureCause::Unavailable, message),
            AttemptError::Fatal(message) => message.into(),
        }
    }
}

/// An operation that has retried is not repeated by an outer one.
impl From<Error> for AttemptError {
    fn from(error: Error) -> Self {
        Self::Fatal(error.message)
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.message
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(formatter)
    }
}

impl std::error::Error for Error {}
