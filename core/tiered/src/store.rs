//! The port of object stores. An adapter sends each request once: the broker owns timeouts and retries.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use thiserror::Error;

/// A bucket, or a prefix in one. Keys are relative to it, with `/` between their parts.
///
/// A completed write is durable, and every later `get` sees it. A listing may be stale. A request that has failed with
/// [`StoreErrorKind::Unavailable`], or whose future was dropped, may still take effect at any later time. The futures run on any
/// thread, and must not block it.
#[async_trait]
pub trait ObjectStore: Send + Sync + 'static {
    /// The URL for messages, without a secret.
    fn location(&self) -> &str;

    /// Reads a whole object. One of more than `bytes_max` is [`StoreErrorKind::Invalid`].
    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError>;

    /// Reads exactly the bytes of a range that is not empty. A shorter object is [`StoreErrorKind::Invalid`].
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError>;

    /// Writes an object atomically, if the condition holds at that moment.
    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError>;

    /// Begins a multipart upload, and returns its id.
    async fn begin_upload(&self, key: &str) -> Result<String, StoreError>;

    /// Writes the part with an index from 0, and returns its tag. All parts but the last have the same size, of at least 5 MiB.
    async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError>;

    /// Creates the object from the parts with these tags, in order of their index.
    async fn complete_upload(&self, key: &str, upload: &str, parts: Vec<String>) -> Result<(), StoreError>;

    /// Discards the parts of an upload.
    async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError>;

    /// Deletes an object. A missing one is no error.
    async fn delete(&self, key: &str) -> Result<(), StoreError>;

    /// Lists up to 1,000 names below `prefix`, which is empty or ends with `/`. `token` is that of the previous page.
    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError>;
}

/// The version of an object: S3's ETag. Objects with equal bytes may have equal versions.
pub type Version = String;

/// The condition of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    None,
    /// `If-None-Match: *`.
    Absent,
    /// `If-Match`. It fails for a missing object.
    Matches(Version),
}

/// The objects that a listing includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Depth {
    All,
    /// Only those without a further `/`. The others are grouped into [`Listing::prefixes`].
    Children,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Object {
    pub bytes: Bytes,
    pub version: Version,
}

impl Object {
    #[must_use]
    pub fn new(bytes: Bytes, version: Version) -> Self {
        Self { bytes, version }
    }
}

/// One page of a listing. It may be empty although another one follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// Whole keys.
    pub keys: Vec<String>,
    /// Whole prefixes, each with its final `/`.
    pub prefixes: Vec<String>,
    /// `None` on the last page.
    pub next: Option<String>,
}

/// A request has failed. The message has no secret.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{message}")]
#[non_exhaustive]
pub struct StoreError {
    pub kind: StoreErrorKind,
    pub message: String,
}

impl StoreError {
    #[must_use]
    pub fn new(kind: StoreErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreErrorKind {
    /// The bucket exists, and lacks the object or the upload.
    NotFound,
    /// The condition is false (412), or another write of the key was in progress (409).
    ConditionFailed,
    /// The store asks for fewer requests.
    Throttled,
    /// No response, or an error of the server. The outcome of a write is unknown.
    Unavailable,
    /// The store refuses until an operator acts: the credentials, the permissions, the bucket or the region are wrong.
    Rejected,
    /// The object does not have the expected size.
    Invalid,
}
