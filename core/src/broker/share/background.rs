//! The tasks of a share-partition: the lock timer, the write of changes that no request waits for, and dead letters. Each ends
//! when it has no work, and keeps the share-partition in the cache until then.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::partition::{SharePartition, State};
use crate::{
    broker::dead_letters::{DeadLetter, DeadLetterCause},
    partition::share::{ArchivingRange, InFlightRecords},
    runtime::Moment,
};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Limits the dead letters of one attempt, and so their duplicates after a failure.
const DEAD_LETTERS_MAX: i64 = 500;

impl SharePartition {
    /// Starts the tasks that the records need.
    pub(super) fn start_tasks(self: &Arc<Self>, state: &mut State) {
        let Some(records) = &state.records else { return };
        if let Some(deadline) = records.next_deadline()
            && state.timer.is_none_or(|timer| deadline < timer)
        {
            match state.timer.replace(deadline) {
                Some(_) => self.timer_changed.notify_one(),
                None => self.spawn(self.clone().expire_locks()),
            }
        }
        // The timer's task is larger than an idle share-partition, so it ends with the last lock.
        if state.timer.is_some() && records.next_deadline().is_none() {
            self.timer_changed.notify_one();
        }
        if !state.is_storing && records.has_unstored() {
            state.is_storing = true;
            self.spawn(self.clone().store());
        }
        if !state.is_producing && !records.dead_letters(1).is_empty() {
            state.is_producing = true;
            self.spawn(self.clone().produce_dead_letters());
        }
    }

    async fn expire_locks(self: Arc<Self>) {
        while let Some(deadline) = self.set_timer() {
            tokio::select! { biased;
                () = self.timer_changed.notified() => continue,
                () = self.context.node.runtime.clock.sleep_until(deadline) => {}
            }
            let (rules, now) = (self.rules(), self.now());
            let expired = self.update(|records| records.expire(&rules, now));
            self.context.counters.lock_timeouts.fetch_add(expired.unwrap_or(0), Relaxed);
        }
    }

    fn set_timer(&self) -> Option<Moment> {
        let mut state = self.lock();
        state.timer = state.records.as_ref().and_then(InFlightRecords::next_deadline);
        state.timer
    }

    async fn store(self: Arc<Self>) {
        let begin = |state: &mut State| {
            let update = state.records.as_mut().and_then(InFlightRecords::begin_store);
            state.is_storing = update.is_some();
            update
        };
        let mut backoff = Backoff::default();
        loop {
            let Some(update) = begin(&mut self.lock()) else { return };
            let is_stored = self.write(update.clone()).await.is_ok();
            if self.update(|records| records.finish_store(&update, is_stored)).is_some() {
                backoff.wait_unless(is_stored, &self).await;
            }
        }
    }

    async fn produce_dead_letters(self: Arc<Self>) {
        let begin = |state: &mut State| {
            let due = state.records.as_ref().map(|records| records.dead_letters(DEAD_LETTERS_MAX));
            let due = due.filter(|due| !due.is_empty());
            state.is_producing = due.is_some();
            due
        };
        let mut backoff = Backoff::default();
        loop {
            let Some(due) = begin(&mut self.lock()) else { return };
            let is_done = self.produce(&due).await;
            if is_done {
                self.update(|records| records.archive(&due));
            }
            backoff.wait_unless(is_done, &self).await;
        }
    }

    /// Returns whether the records may be archived.
    async fn produce(&self, due: &[ArchivingRange]) -> bool {
        let (group, partition) = (&self.id.group, self.id.partition);
        let records: u64 = due.iter().map(|range| range.offsets.end.abs_diff(range.offsets.start)).sum();
        if !self.rules().has_dead_letters {
            tracing::warn!(
                ?group,
                "{records} records of partition {partition} are archived without dead letters, because \
                 errors.deadletterqueue.topic.name is no longer set"
            );
            return true;
        }
        let letter = |range: &ArchivingRange| DeadLetter {
            first_offset: range.offsets.start,
            last_offset: range.offsets.end - 1,
            delivery_count: range.delivery_count,
            cause: if range.is_rejected { DeadLetterCause::Rejected } else { DeadLetterCause::DeliveryLimit },
        };
        let letters: Vec<_> = due.iter().map(letter).collect();
        let produced = self.context.dead_letters.produce(&self.id, &letters).await;
        match &produced {
            Ok(()) => _ = self.context.counters.dead_letters.fetch_add(records, Relaxed),
            Err(error) => tracing::warn!(?group, "dead letters cannot be written, and are retried: {error}"),
        }
        produced.is_ok()
    }
}

/// The last pause between the attempts of a task.
#[derive(Default)]
struct Backoff(Duration);

impl Backoff {
    async fn wait_unless(&mut self, has_succeeded: bool, partition: &SharePartition) {
        self.0 = if has_succeeded { Duration::ZERO } else { (self.0 * 2).clamp(BACKOFF_MIN, BACKOFF_MAX) };
        if !has_succeeded {
            partition.context.node.runtime.clock.sleep(self.0).await;
        }
    }
}
