//! The numbers of transaction coordinators for metrics.

use std::{sync::atomic::AtomicU64, time::Duration};

use quorate_metrics::Histogram;

/// The events of all shards of a node since its start.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Counters {
    pub committed: AtomicU64,
    /// Includes the transactions that timed out or were fenced.
    pub aborted: AtomicU64,
    pub timed_out: AtomicU64,
    /// New transactional ids above `quorate.transaction.state.max.bytes`.
    pub rejected_ids: AtomicU64,
    /// The time from the decision to commit or abort until all markers are written.
    pub end_latency: Histogram,
}

/// The present numbers of one shard, or of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardMetrics {
    pub transactional_ids: usize,
    /// Transactions that are ongoing or wait for their markers.
    pub open: usize,
    /// The age of the oldest of them.
    pub oldest_age: Duration,
    /// Records of `__transaction_state` that could not be read.
    pub skipped_records: u64,
}

impl ShardMetrics {
    /// Adds the numbers of another shard.
    pub fn add(&mut self, other: &Self) {
        self.transactional_ids += other.transactional_ids;
        self.open += other.open;
        self.oldest_age = self.oldest_age.max(other.oldest_age);
        self.skipped_records += other.skipped_records;
    }
}
