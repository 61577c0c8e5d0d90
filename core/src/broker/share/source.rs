//! One partition of a ShareFetch in progress: its replica, its share-partition, and its place among the waiters.

use std::{ops::Range, sync::Arc};

use quorate_protocol::{errors::ErrorCode, outgoing::TransferableRecords};

use super::{load::Subscription, partition::SharePartition, read::ShareRead};
use crate::partition::{
    replica::{FetchWatch, Progress, Replica},
    share::{AcquiredRange, Demand, Member, ShareRules},
    wakeups,
    work_queue::WorkQueue,
};

/// Limits the reads of one attempt. Each further one follows aborted or removed records, or those that another member took.
const READS_MAX: usize = 8;

pub(super) struct Source {
    pub(super) replica: Arc<Replica>,
    pub(super) subscription: Subscription,
    /// Set while the request waits.
    ticket: Option<u64>,
    watch: Option<FetchWatch>,
}

/// The state of a share-partition for a request.
pub(super) enum Supply {
    /// It is being loaded or checked.
    Loading,
    /// No record is available, and a limit excludes new ones.
    Full,
    /// The log has no further record.
    Empty,
    /// The next records are on their way from the bucket.
    Downloading,
    Offsets(Range<i64>, Progress),
}

/// The result of an attempt to acquire records.
pub(super) enum Attempt {
    Without(Supply),
    Acquired(Delivery),
    /// The next attempt may succeed at once.
    Unfinished,
}

/// Acquired records. They are available again, with their previous delivery count, unless they are taken for a response.
pub(super) struct Delivery {
    pub(super) partition: Arc<SharePartition>,
    member: Member,
    pub(super) acquired: Vec<AcquiredRange>,
    pub(super) records: TransferableRecords,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if !self.acquired.is_empty() {
            self.partition.update(|records| records.revert(&self.member, &self.acquired));
        }
    }
}

impl Source {
    pub(super) fn new(replica: Arc<Replica>, subscription: Subscription) -> Self {
        Self { replica, subscription, ticket: None, watch: None }
    }

    /// Adds `place` to `woken` at the next change after which an attempt may succeed. Called before each attempt.
    pub(super) fn wait(&mut self, woken: &Arc<WorkQueue<usize>>, place: usize, bytes_min: usize) {
        let is_first = {
            let waiters = &mut self.subscription.partition.lock().waiters;
            let ticket = *self.ticket.get_or_insert_with(|| waiters.add((woken.clone(), place), bytes_min));
            waiters.rearm(ticket)
        };
        self.watch = is_first.then(|| self.replica.watch_for_fetch(false, woken, place));
    }

    pub(super) fn stop_waiting(&mut self) {
        self.watch = None;
        if let Some(ticket) = self.ticket.take() {
            self.subscription.partition.wake(|waiters| waiters.remove(ticket));
        }
    }

    /// Leaves the available records to a request that needs fewer than `bytes_min`.
    pub(super) fn pass_on(&self, bytes_min: usize) {
        if let Some(ticket) = self.ticket {
            self.subscription.partition.wake(|waiters| waiters.pass_on(ticket, bytes_min));
        }
    }

    pub(super) fn supply(
        &self,
        read: &ShareRead<'_>,
        demand: Demand,
        rules: &ShareRules,
    ) -> Result<Supply, ErrorCode> {
        let (partition, _wakeups) = (&self.subscription.partition, wakeups::defer());
        let progress = partition.progress_of(&self.replica)?;
        partition.update(|records| records.follow_log_start(progress.log_start.0));
        let mut state = partition.lock();
        state.closed.map_or(Ok(()), Err)?;
        let Some(records) =
            state.records.as_ref().filter(|_| state.completed_checks >= self.subscription.check)
        else {
            self.ticket.inspect(|ticket| state.waiters.pass_on(*ticket, usize::MAX));
            return Ok(Supply::Loading);
        };
        let Some(offsets) = records.next_offsets(demand, rules) else {
            state.is_full = true;
            return Ok(Supply::Full);
        };
        let visible_end = read.isolation.end(progress.high_watermark, progress.last_stable);
        Ok(if offsets.start < visible_end.0 { Supply::Offsets(offsets, progress) } else { Supply::Empty })
    }

    pub(super) async fn acquire(
        &self,
        read: ShareRead<'_>,
        (member, demand): (&Member, Demand),
        rules: &ShareRules,
    ) -> Result<Attempt, ErrorCode> {
        let partition = &self.subscription.partition;
        for _ in 0..READS_MAX {
            let (offsets, progress) = match self.supply(&read, demand, rules)? {
                Supply::Offsets(offsets, progress) => (offsets, progress),
                other => return Ok(Attempt::Without(other)),
            };
            let found = partition.find_batches(read, &offsets).await?;
            if found.is_downloading {
                return Ok(Attempt::Without(Supply::Downloading));
            }
            if found.batches.is_empty() {
                // The log cleaner has removed the last records. Only at the log end is it certain that no batch spans the end.
                let end = read.isolation.end(progress.high_watermark, progress.last_stable);
                if !found.has_more && end == progress.log_end {
                    partition.update(|records| records.skip(offsets.start..end.0));
                }
                if offsets.start < self.replica.progress().log_start.0 {
                    continue;
                }
                return Ok(Attempt::Without(Supply::Empty));
            }
            let (batches, now) = ((offsets.start, found.batches.as_slice()), partition.now());
            let acquired = partition.update(|records| records.acquire((member, demand), batches, rules, now));
            if let Some(acquired) = acquired.filter(|acquired| !acquired.is_empty()) {
                let (partition, member, records) =
                    (partition.clone(), member.clone(), found.records_of(&acquired));
                return Ok(Attempt::Acquired(Delivery { partition, member, acquired, records }));
            }
            tokio::task::yield_now().await;
        }
        Ok(Attempt::Unfinished)
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.stop_waiting();
    }
}
