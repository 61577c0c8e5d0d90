//! The object store of a node, with timeouts, retries, limits and counters, and the verification that it is this cluster's.
//!
//! - The *claim* is a random id in the image and in the bucket. A node uses a bucket only if both are equal. A new cluster
//!   with the same `cluster.id` has another claim.
//! - A restore, or a copy of the disks, has the claim of its original. Such clusters are *rivals*, and only one of them, the
//!   *owner*, may write. So a node writes only while the object `owner` has a *token* of its own image. A cluster that starts
//!   at none of the owner's addresses gets one only from its operator, or after a recovery.
//! - A *challenge* tests whether the owner still runs. A *takeover* is a change to an owner with other records. It keeps the
//!   replaced manifests, and each cluster reads and continues only its own.
//! - A *drill* is a restore that only reads the bucket.

pub(super) mod addresses;
pub(super) mod backups;
mod finding;
pub(super) mod gaps;
pub mod inspection;
pub(crate) mod load;
mod metrics;
pub(crate) mod ownership;
mod probe;
mod requests;
mod stored_segments;
mod verification;

#[cfg(test)]
mod bucket_test;
#[cfg(test)]
mod inspection_test;
#[cfg(test)]
mod ownership_test;

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;

pub(super) use finding::missing_url;
pub use metrics::{BucketMetrics, OperationMetrics};
pub(super) use verification::VerifyingNode;

use self::{
    requests::{Lane, Operation, Request, Requests},
    verification::Verification,
};
use crate::{
    runtime::Runtime,
    tiered::{
        keys,
        store::{Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version},
    },
};

/// Limits the memory of a listing to some hundred megabytes. A partition with a segment for each minute of a year has fewer.
const LISTED_NAMES_MAX: usize = 2_000_000;
/// Ends a listing whose pages are empty or repeat.
const LISTED_PAGES_MAX: usize = 20_000;

/// A bucket. Its methods are those of [`ObjectStore`], and return its errors. They send a request up to three times, except
/// for a conditional write whose outcome is unknown. A timeout is [`StoreErrorKind::Unavailable`].
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    requests: Requests,
    verification: Verification,
    /// Set once the store has passed the probe.
    probed: tokio::sync::OnceCell<()>,
    /// The probe has found that `If-Match` needs an ETag without its quotes.
    needs_bare_versions: AtomicBool,
    duties: backups::Duties,
}

impl Bucket {
    /// A bucket that [`Self::verify`] has to accept.
    pub(super) fn new(store: Arc<dyn ObjectStore>, runtime: &Runtime) -> Self {
        Self {
            store,
            requests: Requests::new(runtime),
            verification: Verification::pending(),
            probed: tokio::sync::OnceCell::new(),
            needs_bare_versions: AtomicBool::new(false),
            duties: backups::Duties::default(),
        }
    }

    /// A bucket for the commands of a stopped node. [`Self::check`] always succeeds.
    #[must_use]
    pub fn standalone(store: Arc<dyn ObjectStore>, runtime: &Runtime) -> Self {
        Self { verification: Verification::skipped(), ..Self::new(store, runtime) }
    }

    /// The URL, for messages.
    #[must_use]
    pub fn location(&self) -> &str {
        self.store.location()
    }

    /// The counters since the start.
    #[must_use]
    pub fn metrics(&self) -> BucketMetrics {
        self.requests.metrics()
    }

    /// Reads a whole object of at most `bytes_max`.
    pub async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        let request = Request::new(Operation::Get, lane(key, Lane::Read), key).of_at_most(bytes_max);
        let object = self.send(request, || self.store.get(key, bytes_max)).await?;
        self.requests.count_read(object.bytes.len());
        Ok(object)
    }

    /// Reads exactly the bytes of a range that is not empty.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let request = Request::new(Operation::Get, Lane::Read, key).of(range.end.saturating_sub(range.start));
        let read = self.send(request, || self.store.get_range(key, range.clone())).await;
        // A volume that was unmounted looks like this.
        if read.as_ref().is_err_and(|error| error.kind == StoreErrorKind::NotFound) {
            self.verification.suspect();
        }
        read.inspect(|bytes| self.requests.count_read(bytes.len()))
    }

    /// Writes an object. A conditional write that may have succeeded is not repeated, because it would fail on its own success.
    pub async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        let condition = match condition {
            Condition::Matches(version) if self.needs_bare_versions.load(Relaxed) => {
                Condition::Matches(version.trim_matches('"').to_owned())
            }
            condition => condition,
        };
        let request = match condition {
            Condition::None => Request::new(Operation::Put, lane(key, Lane::Upload), key),
            _ => Request::new(Operation::Put, lane(key, Lane::Commit), key).once(),
        };
        let put = || self.store.put(key, bytes.clone(), condition.clone());
        let written = self.send(request.of(bytes.len() as u64), put).await;
        written.inspect(|_| self.requests.count_written(bytes.len()))
    }

    /// Begins a multipart upload, and returns its id.
    pub async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        self.send(Request::new(Operation::Put, Lane::Upload, key), || self.store.begin_upload(key)).await
    }

    /// Writes the part with an index from 0, and returns its tag.
    pub async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        let request = Request::new(Operation::Put, Lane::Upload, key).of(bytes.len() as u64);
        let written = self.send(request, || self.store.put_part(key, upload, index, bytes.clone())).await;
        written.inspect(|_| self.requests.count_written(bytes.len()))
    }

    /// Creates the object from its parts. No other upload may ever have this key.
    pub async fn complete_upload(
        &self,
        key: &str,
        upload: &str,
        parts: Vec<String>,
    ) -> Result<(), StoreError> {
        // Some stores copy the parts. This gives them 4 s for each.
        let request = Request::new(Operation::Put, Lane::Upload, key).of((parts.len() as u64) << 20);
        match self.send(request, || self.store.complete_upload(key, upload, parts.clone())).await {
            // An attempt whose response was lost may have ended the upload.
            Err(error) if error.kind == StoreErrorKind::NotFound => {
                self.get_range(key, 0..1).await.map(drop).map_err(|_| error)
            }
            completed => completed,
        }
    }

    /// Discards the parts of an upload. A missing one is no error.
    pub async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError> {
        let request = Request::new(Operation::Delete, Lane::Cleanup, key);
        match self.send(request, || self.store.abort_upload(key, upload)).await {
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(()),
            aborted => aborted,
        }
    }

    /// Deletes an object. A missing one is no error.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.send(Request::new(Operation::Delete, Lane::Cleanup, key), || self.store.delete(key)).await
    }

    /// Lists one page of the names below `prefix`.
    pub async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        let request = Request::new(Operation::List, Lane::Cleanup, prefix);
        self.send(request, || self.store.list(prefix, depth, token)).await
    }

    /// Lists all names below `prefix`. More than two million are [`StoreErrorKind::Invalid`].
    pub async fn list_all(&self, prefix: &str, depth: Depth) -> Result<Listing, StoreError> {
        let mut all = Listing::default();
        for _ in 0..LISTED_PAGES_MAX {
            let page = self.list(prefix, depth, all.next.as_deref()).await?;
            all.keys.extend(page.keys);
            all.prefixes.extend(page.prefixes);
            all.next = page.next;
            if all.next.is_none() {
                return Ok(all);
            }
            if all.keys.len() + all.prefixes.len() >= LISTED_NAMES_MAX {
                break;
            }
        }
        Err(StoreError::new(StoreErrorKind::Invalid, format!("the listing of '{prefix}' is too long")))
    }

    /// Sends a request. Its failure starts a verification, which alone reports outages.
    async fn send<T, F>(&self, request: Request<'_>, attempt: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        self.requests.send(request, attempt, || self.verification.suspect()).await
    }
}

fn lane(key: &str, usual: Lane) -> Lane {
    if [keys::OWNER, keys::CHALLENGE].contains(&key) { Lane::Ownership } else { usual }
}
