//! The value of an offset commit, which requests, records and the state share.

/// A committed offset with what the client stores beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record; -1 if it is unknown (KIP-320).
    pub leader_epoch: i32,
    pub metadata: Box<str>,
    /// In ms since the Unix epoch.
    pub commit_time_ms: i64,
    /// Set by clients that request a retention time, which only old versions of OffsetCommit have.
    pub expire_time_ms: Option<i64>,
}
