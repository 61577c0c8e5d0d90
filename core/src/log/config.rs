//! Topic configs that apply to the files of a partition. `partition::settings` reads them, and their defaults.

/// Configs of one log. [`super::Log::reconfigure`] replaces them; the new values apply from the next append on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: an append that would exceed it rolls the segment. 1 to 2³¹−1.
    pub segment_bytes: u32,
    /// `segment.ms`: an append to an older segment rolls it.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: subtracts up to this from `segment.ms`, by another amount for each segment.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: bytes of batches between two index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: the maximum size of an index; a full index rolls the segment.
    pub index_bytes_max: u32,
    /// `retention.ms`: segments with older records are deleted. `None` keeps them, as Kafka's -1.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`: the oldest segments are deleted while the log is larger. `None` sets no limit, as Kafka's -1.
    pub retention_bytes: Option<u64>,
    /// True if `cleanup.policy` contains `delete`; retention deletes nothing without it.
    pub deletes: bool,
    /// Set if `cleanup.policy` contains `compact`: the log cleaner removes records whose key has a newer one.
    pub compaction: Option<CompactionConfig>,
}

/// Configs of log compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`: the share of dirty bytes from which a log is cleaned.
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`: newer records are not cleaned.
    pub lag_ms_min: i64,
    /// `max.compaction.lag.ms`: a log with an older dirty record is cleaned whatever its dirty ratio is.
    pub lag_ms_max: i64,
    /// `delete.retention.ms`: the time from the first cleaning of a tombstone to its removal.
    pub delete_retention_ms: i64,
}
