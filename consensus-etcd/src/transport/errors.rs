//! Conversion of the etcd client's errors: messages for the operator, and the retry rules of etcd's Go client.

use std::error::Error as _;

use etcd_client::Error;
use tonic::{Code, Status};

use crate::storage::{Rejection, StoreError};

/// The gRPC codes of responses in which etcd rejects a request.
const INVALID_ARGUMENT: i32 = 3;
const NOT_FOUND: i32 = 5;
const PERMISSION_DENIED: i32 = 7;
const RESOURCE_EXHAUSTED: i32 = 8;
const FAILED_PRECONDITION: i32 = 9;
const OUT_OF_RANGE: i32 = 11;
const UNIMPLEMENTED: i32 = 12;
const UNAUTHENTICATED: i32 = 16;

pub(super) const LEASE_EXPIRED: &str = "the lease has expired or was revoked";

/// etcd's response to credentials while authentication is disabled.
pub(super) const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
/// The error of a request that was not sent, because its client's connection had ended.
pub(super) const CONNECTION_CLOSED: &str = "the connection was closed";
pub(super) const LEARNER: &str =
    "this member is a learner: it serves no requests until 'etcdctl member promote'";

/// A failed attempt.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) error: StoreError,
    pub(super) retry: Retry,
}

/// The way in which a failed request may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// Every member would reject it.
    Never,
    /// It was not carried out, and needs a new connection, which authenticates again.
    Reconnect,
    /// It was not carried out, and another member may serve it.
    NextEndpoint,
    /// It may have been carried out: another member may get it unless it is a write.
    NextEndpointIfRepeatable,
}

impl Failure {
    /// `has_user` is true if credentials are configured.
    pub(super) fn of(error: &Error, has_user: bool) -> Self {
        let message = if let Error::GRpcStatus(status) = error { status.message() } else { "" };
        let error = classify(error);
        let retry = match (message, &error) {
            ("etcdserver: user name is empty", _) if has_user => Retry::Reconnect,
            (
                "etcdserver: invalid auth token"
                | "etcdserver: revision of auth store is old"
                | AUTH_NOT_ENABLED,
                _,
            ) => Retry::Reconnect,
            (_, StoreError::Unknown(why)) if why == CONNECTION_CLOSED => Retry::Reconnect,
            (_, StoreError::Unknown(_)) => Retry::NextEndpointIfRepeatable,
            (_, StoreError::Rejected(Rejection::Member, _)) => Retry::NextEndpoint,
            (_, StoreError::Rejected(..)) => Retry::Never,
        };
        Self { error, retry }
    }

    /// A failure to connect.
    pub(super) fn not_sent(why: String) -> Self {
        Self { error: StoreError::Unknown(why), retry: Retry::NextEndpoint }
    }
}

/// The error for a watch that etcd has not created. `reason` is the text of a gRPC status.
pub(super) fn of_cancelled_watch(reason: &str) -> Error {
    let message = reason.split_once("desc = ").map_or(reason, |(_, message)| message);
    let code = if message == "etcdserver: permission denied" {
        Code::PermissionDenied
    } else {
        Code::InvalidArgument
    };
    Error::GRpcStatus(Status::new(code, message))
}

/// Converts an error of the client: rejected by etcd, or unknown whether the request was carried out.
pub(crate) fn classify(error: &Error) -> StoreError {
    match error {
        Error::GRpcStatus(status) => of_status(status.code().into(), status.message())
            .unwrap_or_else(|| StoreError::Unknown(root_cause(error))),
        Error::LeaseKeepAliveError(reason) if reason == "lease not found" => {
            StoreError::Rejected(Rejection::LeaseNotFound, LEASE_EXPIRED.to_owned())
        }
        _ => StoreError::Unknown(root_cause(error)),
    }
}

/// `None` if the status does not show whether the request was carried out.
fn of_status(code: i32, message: &str) -> Option<StoreError> {
    let rejected = |rejection, reason: String| Some(StoreError::Rejected(rejection, reason));
    let reason = message.strip_prefix("etcdserver: ").unwrap_or(message);
    match (code, reason) {
        (RESOURCE_EXHAUSTED, "mvcc: database space exceeded") => rejected(Rejection::NoSpace, no_space()),
        (INVALID_ARGUMENT, "request is too large") => rejected(Rejection::RequestTooLarge, reason.to_owned()),
        (INVALID_ARGUMENT, "too many operations in txn request") => {
            rejected(Rejection::TooManyOperations, reason.to_owned())
        }
        (NOT_FOUND, "requested lease not found") => {
            rejected(Rejection::LeaseNotFound, LEASE_EXPIRED.to_owned())
        }
        (OUT_OF_RANGE, "mvcc: required revision has been compacted") => {
            rejected(Rejection::Compacted, reason.to_owned())
        }
        (OUT_OF_RANGE, _) if reason.contains("message length too large") => {
            rejected(Rejection::ResponseTooLarge, reason.to_owned())
        }
        (INVALID_ARGUMENT, "authentication failed, invalid user ID or password") => rejected(
            Rejection::Credentials,
            "wrong user or password: correct consensus.etcd.username and consensus.etcd.password".to_owned(),
        ),
        (INVALID_ARGUMENT, "user name is empty") => rejected(
            Rejection::Credentials,
            "etcd requires authentication: set consensus.etcd.username and consensus.etcd.password"
                .to_owned(),
        ),
        (PERMISSION_DENIED, _) => rejected(
            Rejection::Credentials,
            "permission denied: grant this user 'readwrite' on consensus.etcd.prefix in etcd".to_owned(),
        ),
        (UNAUTHENTICATED, _) => {
            rejected(Rejection::Credentials, format!("etcd rejected the credentials: {reason}"))
        }
        (UNIMPLEMENTED, _) => {
            rejected(Rejection::Member, format!("this is not etcd's client port (response: {message})"))
        }
        // The code is Unavailable before etcd 3.6.
        (_, "rpc not supported for learner") => rejected(Rejection::Member, LEARNER.to_owned()),
        // The Go client leaves such a member because it sends each request to another one.
        (RESOURCE_EXHAUSTED, "too many requests") | (FAILED_PRECONDITION, "not capable" | "not leader") => {
            rejected(Rejection::Member, format!("etcd rejected the request: {reason}"))
        }
        (INVALID_ARGUMENT | NOT_FOUND | RESOURCE_EXHAUSTED | FAILED_PRECONDITION | OUT_OF_RANGE, _)
            if message.starts_with("etcdserver: ") =>
        {
            rejected(Rejection::Other, format!("etcd rejected the request: {reason}"))
        }
        _ => None,
    }
}

/// The message for a member whose database has exceeded its quota.
pub(crate) fn no_space() -> String {
    "etcd is full (NOSPACE): compact and defragment it, raise --quota-backend-bytes, then 'etcdctl alarm disarm'"
        .to_owned()
}

/// The message of the innermost error, which an operator can act on.
fn root_cause(error: &Error) -> String {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = match error {
        Error::GRpcStatus(status) => status.source(),
        Error::TransportError(transport) => transport.source(),
        _ => None,
    };
    let mut message = match error {
        Error::GRpcStatus(status) => status.message().to_owned(),
        other => other.to_string(),
    };
    while let Some(inner) = cause {
        message = inner.to_string();
        cause = inner.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_status_that_excludes_the_request_is_a_rejection() {
        let kind = |code, message| match of_status(code, message) {
            Some(StoreError::Rejected(rejection, _)) => Some(rejection),
            _ => None,
        };
        assert_eq!(kind(8, "etcdserver: mvcc: database space exceeded"), Some(Rejection::NoSpace));
        assert_eq!(kind(3, "etcdserver: request is too large"), Some(Rejection::RequestTooLarge));
        assert_eq!(kind(5, "etcdserver: requested lease not found"), Some(Rejection::LeaseNotFound));
        assert_eq!(kind(7, "etcdserver: permission denied"), Some(Rejection::Credentials));
        assert_eq!(kind(8, "etcdserver: too many requests"), Some(Rejection::Member));
        for (code, message) in [
            (14, "etcdserver: request timed out"),
            (14, "etcdserver: leader changed"),
            (4, "context deadline exceeded"),
            (2, "transport error"),
            (8, "enhance your calm"),
            (13, "h2 protocol error"),
        ] {
            assert_eq!(kind(code, message), None, "{message}");
        }
    }

    #[test]
    fn a_request_is_repeated_where_the_go_client_repeats_it() {
        for (code, reason, retry) in [
            (Code::InvalidArgument, "user name is empty", Retry::Reconnect),
            (Code::Unauthenticated, "invalid auth token", Retry::Reconnect),
            (Code::InvalidArgument, "revision of auth store is old", Retry::Reconnect),
            (Code::FailedPrecondition, "authentication is not enabled", Retry::Reconnect),
            (Code::FailedPrecondition, "rpc not supported for learner", Retry::NextEndpoint),
            (Code::Unavailable, "rpc not supported for learner", Retry::NextEndpoint),
            (Code::ResourceExhausted, "too many requests", Retry::NextEndpoint),
            (Code::FailedPrecondition, "not capable", Retry::NextEndpoint),
            (Code::Unavailable, "no leader", Retry::NextEndpointIfRepeatable),
            (Code::DeadlineExceeded, "context deadline exceeded", Retry::NextEndpointIfRepeatable),
            (Code::DataLoss, "corrupt cluster", Retry::NextEndpointIfRepeatable),
            (Code::PermissionDenied, "permission denied", Retry::Never),
            (Code::InvalidArgument, "request is too large", Retry::Never),
            (Code::ResourceExhausted, "mvcc: database space exceeded", Retry::Never),
        ] {
            let error = Error::GRpcStatus(Status::new(code, format!("etcdserver: {reason}")));
            assert_eq!(Failure::of(&error, true).retry, retry, "{reason}");
        }
        let anonymous = Error::GRpcStatus(Status::invalid_argument("etcdserver: user name is empty"));
        assert_eq!(Failure::of(&anonymous, false).retry, Retry::Never);
        let watch =
            of_cancelled_watch("rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
        assert_eq!(Failure::of(&watch, true).retry, Retry::Reconnect);
    }
}
