//! The counters of a bucket.

/// The traffic of a node with its bucket since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketMetrics {
    /// One for each of `get`, `put`, `delete` and `list`. The requests of a multipart upload count as `put`.
    pub operations: Vec<OperationMetrics>,
    /// The bytes of successful reads.
    pub bytes_read: u64,
    /// The bytes of successful writes.
    pub bytes_written: u64,
}

/// The requests of one kind. Each retry counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OperationMetrics {
    /// `get`, `put`, `delete` or `list`.
    pub name: &'static str,
    /// All that were sent.
    pub requests: u64,
    /// Those that have failed. A missing object and a false condition are no failures.
    pub errors: u64,
}
