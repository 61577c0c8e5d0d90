//! The errors of an attempt and of an operation. Classifies Kafka's error codes, and describes them for the user.

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::errors::ErrorCode;

pub(crate) const LACKS_LISTENER: &str = "has no listener with the name of the one that this command uses";
pub(crate) const ADD_LISTENER: &str =
    "add that name to listeners and advertised.listeners of every broker, or use another listener";

/// The error of one attempt, with the message for the user.
#[derive(Clone, Debug)]
pub enum AttemptError {
    /// Another attempt may succeed.
    Retriable(String),
    Fatal(String),
    /// The client lacks a permission.
    Denied(String),
}

impl AttemptError {
    /// As [`AttemptError::new`], for a code that may be a success.
    pub fn check(code: ErrorCode, subject: &str, message: Option<&str>) -> Result<(), Self> {
        if code.is_none() { Ok(()) } else { Err(Self::new(code, subject, message)) }
    }

    pub(crate) fn retriable(error: impl ToString) -> Self {
        Self::Retriable(error.to_string())
    }

    pub(crate) fn no_controller(reason: &str) -> Self {
        Self::Retriable(format!("no active controller: {reason}"))
    }

    /// Classifies an error code about `subject` as Kafka's clients do.
    pub fn new(error: ErrorCode, subject: &str, message: Option<&str>) -> Self {
        let text = error_text(error, subject, message);
        if is_denial(error) {
            Self::Denied(text)
        } else if error.is_retriable() {
            Self::Retriable(text)
        } else {
            Self::Fatal(text)
        }
    }
}

/// The error of all functions that use a cluster, after their retries: a sentence for the user, with a kind for the caller. It
/// may contain text of other clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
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

/// The kind of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause {
    /// The client lacks a permission.
    Denied,
    /// A broker, a leader or the active controller was not available until the timeout.
    Unavailable,
    /// A repetition would fail in the same way.
    Rejected,
    /// The logs of two clusters differ, so that records cannot be copied to the same offsets.
    Diverged,
    /// The standard output takes nothing more.
    OutputClosed,
}

pub(crate) fn is_denial(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
    )
}

/// Describes an error about `subject`, such as a topic or a group, with the remedy if there is one. `message` is the one in the
/// broker's response.
pub(crate) fn error_text(error: ErrorCode, subject: &str, message: Option<&str>) -> String {
    let message = message.filter(|message| !message.is_empty());
    let known = match error {
        _ if is_denial(error) => return format!("{subject}: permission denied ({error})"),
        ErrorCode::SECURITY_DISABLED => {
            return format!(
                "{subject}: the cluster has no authorizer: set authorizer.class.name on all nodes"
            );
        }
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => {
            format!("unknown {subject}; 'quorate topic list' lists all topics")
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => format!("{subject} already exists"),
        ErrorCode::INVALID_TOPIC_EXCEPTION if message.is_none() => format!(
            "{subject}: invalid topic name: use 1 to 249 letters, digits, '.', '_' or '-', but not '.' or '..'"
        ),
        ErrorCode::LEADER_NOT_AVAILABLE | ErrorCode::NOT_LEADER_OR_FOLLOWER => {
            format!("{subject} has no leader: check that enough brokers are running")
        }
        ErrorCode::LISTENER_NOT_FOUND => format!("the leader of {subject} {LACKS_LISTENER}: {ADD_LISTENER}"),
        ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND => format!(
            "{subject}: fewer in-sync replicas than min.insync.replicas: check that all brokers are running and have \
             free disk space; 'quorate doctor' names the cause"
        ),
        ErrorCode::KAFKA_STORAGE_ERROR => {
            format!("{subject}: the leader's disk is full or has failed; 'quorate doctor' names it")
        }
        ErrorCode::REQUEST_TIMED_OUT => format!("{subject}: the request timed out"),
        ErrorCode::NOT_CONTROLLER if message.is_none() => {
            format!("{subject}: no active controller: check that a majority of the controllers is running")
        }
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            return format!("{subject}: the quota controller_mutation_rate is exceeded");
        }
        ErrorCode::OFFSET_OUT_OF_RANGE => format!("{subject}: offset out of range"),
        ErrorCode::GROUP_ID_NOT_FOUND => format!("unknown {subject}; 'quorate group list' lists all groups"),
        ErrorCode::NON_EMPTY_GROUP => {
            format!("{subject} has members: stop them first; 'quorate group describe' lists them")
        }
        ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => {
            no_coordinator(subject, CONSUMER_OFFSETS)
        }
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {
            format!("unknown {subject}; 'quorate transaction list' lists all ids")
        }
        ErrorCode::UNSTABLE_OFFSET_COMMIT => {
            format!("{subject} has offsets in an open transaction; see 'quorate transaction list --open'")
        }
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => format!(
            "{subject}: its coordinator is loading; if that lasts, check that enough brokers are running for min.insync.replicas"
        ),
        ErrorCode::INVALID_GROUP_ID => format!("{subject}: the group id is empty"),
        ErrorCode::MESSAGE_TOO_LARGE => format!("{subject}: a record exceeds max.message.bytes"),
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER => format!(
            "{subject} does not end with the last acknowledged record, for example after an unclean election: check with \
             'quorate consume' which records it has"
        ),
        _ => String::new(),
    };
    match (known.is_empty(), message) {
        (true, Some(message)) => format!("{subject}: {message}"),
        (true, None) => format!("{subject}: {error}"),
        (false, Some(message)) => format!("{known} ({message})"),
        (false, None) => known,
    }
}

pub(crate) fn earlier_release() -> AttemptError {
    AttemptError::Fatal(
        "the cluster has nodes of an earlier release, which lack this command: upgrade all nodes".to_owned(),
    )
}

pub(crate) fn no_coordinator(subject: &str, topic: &str) -> String {
    format!(
        "{subject} has no coordinator: check that enough brokers are running for the partitions of {topic}, and that \
         they have the listener in use"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_contains_the_subject_and_the_message_of_the_broker() {
        let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        assert!(error_text(unknown, "topic 'x'", None).starts_with("unknown topic 'x';"));
        let invalid = ErrorCode::INVALID_REPLICATION_FACTOR;
        assert_eq!(error_text(invalid, "topic 'x'", Some("3 of 1")), "topic 'x': 3 of 1");
        assert_eq!(error_text(ErrorCode::NOT_CONTROLLER, "topic 'x'", Some("cause")), "topic 'x': cause");
        assert!(error_text(ErrorCode(-77), "topic 'x'", None).contains("-77"));
    }
}
