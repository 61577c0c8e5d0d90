//! The state that the tasks of one leader epoch share, and the context of all these tasks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::{deletions::Deletions, limits::Limits, problem::Problem, status::UploadCounters};
use crate::{
    broker::{bucket::Bucket, node::NodeContext, storage::Storage},
    ids::LeaderEpoch,
    partition::replica::{Replica, Tiers},
    runtime::Backoff,
    tiered::manifest::Owner,
};

/// The context of the tasks of all partitions.
pub(super) struct Context {
    pub(super) node: Arc<NodeContext>,
    pub(super) storage: Arc<Storage>,
    pub(super) bucket: Arc<Bucket>,
    pub(super) limits: Limits,
    pub(super) deletions: Deletions,
    pub(super) counters: Arc<UploadCounters>,
    /// Failing requests were logged for some partition, and no commit has succeeded since.
    pub(super) is_failure_logged: AtomicBool,
}

impl Context {
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        self.node.runtime.tasks.run_blocking(work).await.ok_or(Problem::Ended)
    }

    /// Waits after a failure that follows `failures` others.
    pub(super) async fn back_off(&self, first: Duration, max: Duration, failures: u32) {
        let backoff = Backoff::new(first, max).with_jitter(self.node.runtime.rng.clone());
        self.node.runtime.clock.sleep(backoff.after(failures)).await;
    }
}

/// A replica that leads a tiered partition, in one leader epoch.
pub(super) struct Leadership {
    pub(super) replica: Arc<Replica>,
    pub(super) owner: Owner,
    pub(super) epoch: LeaderEpoch,
    problem: Mutex<Option<String>>,
    pub(super) is_reload_requested: AtomicBool,
    /// The queue of deletions had no room for some objects, so the next sweep must not wait for a day.
    pub(super) has_orphans: AtomicBool,
}

impl Leadership {
    pub(super) fn new(replica: Arc<Replica>, owner: Owner, epoch: LeaderEpoch) -> Self {
        let (is_reload_requested, has_orphans) = Default::default();
        Self { replica, owner, epoch, problem: Mutex::default(), is_reload_requested, has_orphans }
    }

    pub(super) fn matches(&self, tiers: &Tiers) -> bool {
        tiers.leader_epoch == Some(self.epoch) && tiers.tiered_epoch == self.owner.tiered_epoch
    }

    /// Returns `None` once the leadership has ended.
    pub(super) fn tiers(&self) -> Option<Tiers> {
        self.replica.tiering().describe().filter(|tiers| self.matches(tiers))
    }

    pub(super) fn request_reload(&self) {
        self.is_reload_requested.store(true, Relaxed);
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Publishes a problem. Only the first of consecutive ones is logged, and failing requests only for one partition.
    pub(super) fn report(&self, context: &Context, problem: &Problem) {
        if self.problem.lock().replace(problem.to_string()).is_some() && !problem.is_final() {
            return;
        }
        let (topic, index) = (&self.replica.topic, self.replica.partition.index);
        match problem {
            Problem::Store(_) if context.is_failure_logged.swap(true, Relaxed) => {}
            // The new leader may be faster than the metadata.
            Problem::Deposed(_) => {
                tracing::info!("{topic}-{index}: tiering stops: {problem}")
            }
            _ if problem.is_final() => {
                tracing::error!("{topic}-{index}: tiering stops: {problem}")
            }
            _ => tracing::warn!("{topic}-{index}: tiering is paused: {problem}"),
        }
    }

    pub(super) fn clear_problem(&self) {
        self.problem.lock().take();
    }
}
