//! etcd's operations as the backend uses them, independent of a client: transactions, range reads, leases and watches.
//! [`crate::transport`] implements them with the etcd client.

pub(crate) mod keys;
pub(crate) mod records;

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_consensus::{Peer, StoreSpace};
use thiserror::Error;

/// The revision of etcd's store. A restore from a backup sets it back.
pub(crate) type Revision = i64;
/// The id of a lease.
pub(crate) type Lease = i64;

/// Carries out `success` if every condition in `compare` holds, else `failure`, in one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Txn {
    pub(crate) compare: Vec<Compare>,
    pub(crate) success: Vec<Op>,
    pub(crate) failure: Vec<Op>,
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Compare {
    /// The key's `mod_revision` is this one; 0 if it does not exist.
    ModRevision(String, Revision),
    /// The key exists and has this value.
    Value(String, Bytes),
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Op {
    Put {
        key: String,
        value: Bytes,
        lease: Option<Lease>,
    },
    Get(Range),
    /// Deletes the keys in `from..to`.
    Delete {
        from: String,
        to: String,
    },
}

/// The keys in `from..to`, or `from` alone, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Range {
    pub(crate) from: String,
    pub(crate) to: Option<String>,
    /// 0 for no limit.
    pub(crate) limit: i64,
    pub(crate) keys_only: bool,
    /// 0 for the newest revision.
    pub(crate) revision: Revision,
}

/// A key and its value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeyValue {
    pub(crate) key: String,
    pub(crate) value: Bytes,
    /// The revision of the last change.
    pub(crate) mod_revision: Revision,
}

/// The response to a transaction; `gets` has an item for each [`Op::Get`] of the branch that was carried out.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TxnResponse {
    pub(crate) succeeded: bool,
    pub(crate) revision: Revision,
    pub(crate) gets: Vec<Vec<KeyValue>>,
}

/// The response to a range read.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RangeResponse {
    pub(crate) kvs: Vec<KeyValue>,
    /// The store's revision at the time of the read.
    pub(crate) revision: Revision,
}

/// A request without a successful response.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum StoreError {
    /// No response: the request may have been carried out, or may still be.
    #[error("{0}")]
    Unknown(String),
    /// etcd has rejected the request: it was not carried out and will not be.
    #[error("{1}")]
    Rejected(Rejection, String),
}

/// The reason why etcd rejected a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The database exceeds its quota (the NOSPACE alarm).
    NoSpace,
    /// The request exceeds `--max-request-bytes`.
    RequestTooLarge,
    /// The transaction exceeds `--max-txn-ops`.
    TooManyOperations,
    /// The response exceeds this client's limit.
    ResponseTooLarge,
    /// The lease has expired or was revoked.
    LeaseNotFound,
    /// The requested revision was compacted.
    Compacted,
    /// Wrong or missing credentials, or a missing permission.
    Credentials,
    /// This member cannot serve the request, and another one may: for example a learner, or an overloaded one.
    Member,
    /// Any other reason.
    Other,
}

/// An etcd cluster. Every call has a timeout and carries out a write at most once; the caller decides about retries.
#[async_trait]
pub(crate) trait Store: Send + Sync + 'static {
    /// Carries out a transaction. Linearizable, even if it only reads.
    async fn txn(&self, txn: &Txn) -> Result<TxnResponse, StoreError>;
    /// Reads keys. Linearizable.
    async fn range(&self, range: &Range) -> Result<RangeResponse, StoreError>;
    /// Grants a lease that expires `ttl_s` seconds after its last keep-alive; returns it with the TTL that etcd
    /// granted.
    async fn grant(&self, ttl_s: i64) -> Result<(Lease, i64), StoreError>;
    /// Revokes a lease and deletes the keys attached to it.
    async fn revoke(&self, lease: Lease) -> Result<(), StoreError>;
    /// Renews a lease.
    async fn keep_alive(&self, lease: Lease) -> Result<(), StoreError>;
    /// The time since a lease was renewed, rounded down to seconds. From the memory of etcd's leader: not linearizable.
    async fn lease_age(&self, lease: Lease) -> Result<Duration, StoreError>;
    /// Watches the ranges for changes after the revision `after`.
    async fn watch(&self, ranges: &[Range], after: Revision) -> Result<Box<dyn Watch>, StoreError>;
    /// The configured endpoints and their health.
    fn peers(&self) -> Vec<Peer>;
    /// The quota usage of the member that is closest to its quota.
    fn space(&self) -> Option<StoreSpace>;
}

/// A watch. It only triggers a read of the log state, so events may be lost, repeated or delayed.
#[async_trait]
pub(crate) trait Watch: Send {
    /// Returns when the watched keys may have changed. Cancel safe.
    async fn changed(&mut self) -> Result<(), StoreError>;
}

impl Txn {
    /// Returns true if the transaction may write.
    pub(crate) fn is_write(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| !matches!(op, Op::Get(_)))
    }
}
