//! Keeps a link close to the followers and the disk, as a producer with `acks=all` is.
//!
//! A follower stays in the ISR only if it reaches the log end from time to time, so the link also pauses until all is committed.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt as _;

use super::partition::LedPartition;
use crate::{
    partition::replica::{Acks, AppendedBatch, Replica},
    runtime::{Clock, Moment},
};

/// After this time without a commit, the partitions that lack theirs no longer delay the others.
const STALL_TIME: Duration = Duration::from_secs(2);
/// The pauses within `replica.lag.time.max.ms`.
const PAUSES_PER_LAG_TIME: u32 = 6;

pub(super) struct Append {
    pub(super) partition: Arc<LedPartition>,
    pub(super) replica: Arc<Replica>,
    pub(super) written: AppendedBatch,
    pub(super) bytes: usize,
}

pub(super) struct Uncommitted {
    /// Oldest first.
    appends: VecDeque<(Moment, Append)>,
    bytes: usize,
    /// The last time without an uncommitted append.
    empty_at: Moment,
    committed_at: Moment,
    pause_interval: Duration,
}

impl Append {
    /// Also ends with the leadership.
    async fn committed(&self) {
        _ = self.replica.acknowledged(&self.written, Acks::All).await;
    }
}

impl Uncommitted {
    pub(super) fn new(lag_max: Duration) -> Self {
        let (empty_at, committed_at) = Default::default();
        Self {
            appends: VecDeque::new(),
            bytes: 0,
            empty_at,
            committed_at,
            pause_interval: lag_max / PAUSES_PER_LAG_TIME,
        }
    }

    pub(super) fn push(&mut self, append: Append, now: Moment) {
        if self.appends.is_empty() {
            self.empty_at = now;
        }
        self.bytes += append.bytes;
        self.appends.push_back((now, append));
    }

    /// Removes the committed appends. Returns the partitions that have stalled, whose appends are removed too.
    pub(super) fn update(&mut self, now: Moment) -> Vec<Arc<LedPartition>> {
        let is_committed = |append: &Append| append.committed().now_or_never().is_some();
        while let Some(bytes) =
            self.appends.front().filter(|(_, first)| is_committed(first)).map(|(_, first)| first.bytes)
        {
            self.appends.pop_front();
            (self.bytes, self.committed_at) = (self.bytes - bytes, now);
        }
        if self.stalls_at().is_none_or(|at| now < at) {
            return Vec::new();
        }
        self.appends.retain(|(_, append)| !is_committed(append));
        let old = self.appends.iter().filter(|(at, _)| now.since(*at) >= STALL_TIME);
        let stalled: BTreeMap<_, _> =
            old.map(|(_, append)| (append.partition.id, append.partition.clone())).collect();
        self.appends.retain(|(_, append)| !stalled.contains_key(&append.partition.id));
        self.bytes = self.appends.iter().map(|(_, append)| append.bytes).sum();
        stalled.into_values().collect()
    }

    /// Returns whether the next request has to wait.
    pub(super) fn is_full(&self, bytes_max: usize, now: Moment) -> bool {
        self.bytes > bytes_max
            || (!self.appends.is_empty() && now.since(self.empty_at) >= self.pause_interval)
    }

    /// Waits until [`Self::update`] has something to remove.
    pub(super) async fn changed(&self, clock: &Clock) {
        let Some(((_, first), at)) = self.appends.front().zip(self.stalls_at()) else { return };
        _ = clock.timeout(at.since(clock.now()), first.committed()).await;
    }

    fn stalls_at(&self) -> Option<Moment> {
        self.appends.front().map(|(at, _)| self.committed_at.max(*at).plus(STALL_TIME))
    }
}
