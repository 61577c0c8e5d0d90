//! Deletes the objects that no manifest will refer to again, after `quorate.tiered.delete.delay.ms` and the pause of the cleanup.
//!
//! The delay lets reads of an expired segment complete, and a PUT of a failed upload arrive. The queue outlives a leadership,
//! but not the process: the next leader's sweep finds the rest.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::status::UploadCounters;
use crate::{
    broker::{bucket::Bucket, node::NodeContext},
    metadata::{configs::keys, settings::is_cleanup_paused},
    runtime::{Backoff, Moment},
    tiered::{
        manifest::{ObjectName, Owner},
        store::StoreError,
    },
};

/// About 25 MB. Further objects are left to a sweep.
const QUEUED_MAX: usize = 100_000;
const IN_FLIGHT_MAX: usize = 8;
/// A changed delay takes effect within this time.
const DELAY_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));
/// The bucket has reported an outage before so many rounds have failed.
const FAILURES_BEFORE_WARNING: u32 = 9;

pub(super) struct Deletions {
    node: Arc<NodeContext>,
    bucket: Arc<Bucket>,
    counters: Arc<UploadCounters>,
    queue: Mutex<Queue>,
    added: Notify,
}

#[derive(Default)]
struct Queue {
    garbage: VecDeque<Garbage>,
    /// The keys of the queued objects, which a sweep may find again.
    keys: BTreeSet<Arc<str>>,
}

enum Garbage {
    Object { key: Arc<str>, since: Moment },
    Multipart { key: String, id: String },
}

impl Garbage {
    fn due_at(&self, delay: Duration) -> Moment {
        match self {
            Self::Object { since, .. } => since.plus(delay),
            Self::Multipart { .. } => Moment::default(),
        }
    }

    async fn delete(&self, bucket: &Bucket) -> Result<(), StoreError> {
        match self {
            Self::Object { key, .. } => bucket.delete(key).await,
            Self::Multipart { key, id } => bucket.abort_upload(key, id).await,
        }
    }
}

impl Deletions {
    pub(super) fn new(node: &Arc<NodeContext>, bucket: &Arc<Bucket>, counters: &Arc<UploadCounters>) -> Self {
        let (node, bucket, counters) = (node.clone(), bucket.clone(), counters.clone());
        Self { node, bucket, counters, queue: Mutex::default(), added: Notify::new() }
    }

    /// Returns false if the queue had no room for all.
    pub(super) fn add(&self, owner: Owner, mut names: impl Iterator<Item = ObjectName>) -> bool {
        let (mut queue, since) = (self.queue.lock(), self.node.runtime.clock.now());
        let room = QUEUED_MAX.saturating_sub(queue.garbage.len());
        for name in names.by_ref().take(room) {
            let key: Arc<str> = name.key(owner).into();
            if queue.keys.insert(key.clone()) {
                queue.garbage.push_back(Garbage::Object { key, since });
                self.added.notify_one();
            }
        }
        self.counters.count_deletions(|counts| counts.pending_deletions = queue.keys.len());
        names.next().is_none()
    }

    /// Aborts a multipart upload without a delay. Listings do not show its parts, so it has room in a queue that objects fill.
    pub(super) fn abort(&self, key: String, id: String) {
        let mut queue = self.queue.lock();
        if queue.garbage.len() < 2 * QUEUED_MAX {
            queue.garbage.push_front(Garbage::Multipart { key, id });
            self.added.notify_one();
        }
    }

    /// Never returns.
    pub(super) async fn run(&self) {
        let mut failures = 0;
        loop {
            self.wait_until_due().await;
            // The sender is a field of the node, so that the channel stays open.
            let _ = self.node.applied().wait_for(|_| !is_cleanup_paused(&self.node.image())).await;
            self.bucket.available().await;
            let Some(error) = self.delete_due().await else {
                failures = 0;
                continue;
            };
            if failures == FAILURES_BEFORE_WARNING && self.bucket.problem().is_none() {
                tracing::warn!(
                    "expired segments stay in {}: {error}. Permit the credentials to delete objects and to abort uploads",
                    self.bucket.location()
                );
            }
            self.node.runtime.clock.sleep(BACKOFF.after(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Tries once to abort the multipart uploads that a shutdown has cancelled.
    pub(super) async fn abort_remaining(&self) {
        let mut garbage = std::mem::take(&mut self.queue.lock().garbage);
        garbage.retain(|garbage| matches!(garbage, Garbage::Multipart { .. }));
        let aborts: Vec<_> = garbage.iter().map(|garbage| garbage.delete(&self.bucket)).collect();
        join_all(aborts).await;
    }

    async fn wait_until_due(&self) {
        let clock = &self.node.runtime.clock;
        loop {
            let delay = self.node.value(keys::QUORATE_TIERED_DELETE_DELAY_MS);
            let left = self.queue.lock().garbage.front().map(|first| first.due_at(delay).since(clock.now()));
            match left {
                Some(Duration::ZERO) => return,
                Some(left) => {
                    let _ = clock.timeout(left.min(DELAY_CHECK_INTERVAL), self.added.notified()).await;
                }
                None => self.added.notified().await,
            }
        }
    }

    /// Returns an error if all requests have failed. Failed ones go to the end of the queue, so that they block no others.
    async fn delete_due(&self) -> Option<StoreError> {
        let (delay, now) =
            (self.node.value(keys::QUORATE_TIERED_DELETE_DELAY_MS), self.node.runtime.clock.now());
        let due: Vec<_> = {
            let garbage = &mut self.queue.lock().garbage;
            let count = garbage.iter().take(IN_FLIGHT_MAX).take_while(|one| one.due_at(delay) <= now).count();
            garbage.drain(..count).collect()
        };
        let requests: Vec<_> = due.iter().map(|garbage| garbage.delete(&self.bucket)).collect();
        let results = join_all(requests).await;
        let (mut queue, mut deleted, mut failed) = (self.queue.lock(), 0, 0);
        for (garbage, result) in due.into_iter().zip(&results) {
            match (garbage, result) {
                (Garbage::Object { key, .. }, Ok(())) => deleted += u64::from(queue.keys.remove(&key)),
                (Garbage::Multipart { .. }, Ok(())) => {}
                (garbage, Err(_)) => {
                    failed += 1;
                    queue.garbage.push_back(garbage);
                }
            }
        }
        self.counters.count_deletions(|counts| {
            counts.deleted_objects += deleted;
            counts.delete_errors += failed;
            counts.pending_deletions = queue.keys.len();
        });
        let have_all_failed = results.iter().all(Result::is_err);
        results.into_iter().find_map(Result::err).filter(|_| have_all_failed)
    }
}
