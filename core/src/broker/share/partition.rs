//! A share-partition in memory: its records in flight and its waiting requests, under one mutex.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

use parking_lot::{Mutex, MutexGuard};
use quorate_protocol::{
    errors::ErrorCode,
    share::{SharePartitionId, StateUpdate},
};
use tokio::{runtime::Handle, sync::Notify};

use super::{config::ShareConfig, metrics::ShareCounters, waiters::Waiters};
use crate::{
    broker::{
        dead_letters::DeadLetterProducer, node::NodeContext, remote_reads::RemoteReads,
        replication::Replication, share_state::ShareStateClient,
    },
    ids::LeaderEpoch,
    partition::{
        share::{Counts, InFlightRecords, ShareRules},
        wakeups,
        work_queue::WorkQueue,
    },
    runtime::Moment,
};

/// The reason of a share-partition's end if its state was reset or deleted. Requests load it again.
pub(super) const REPLACED: ErrorCode = ErrorCode::FENCED_STATE_EPOCH;

/// The parts of the node that all share-partitions use.
pub(super) struct ShareContext {
    pub(super) node: Arc<NodeContext>,
    pub(super) replication: Arc<Replication>,
    pub(super) remote_reads: Arc<RemoteReads>,
    pub(super) share_state: Arc<ShareStateClient>,
    pub(super) dead_letters: Arc<DeadLetterProducer>,
    pub(super) counters: ShareCounters,
    /// The share-partitions that the cache must remove.
    pub(super) closed: WorkQueue<SharePartitionId>,
}

pub(super) struct SharePartition {
    pub(super) id: SharePartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) context: Arc<ShareContext>,
    /// The network thread of the first request. The tasks run there, because they may lock a replica.
    runtime: Handle,
    /// The size of the last response's batches, from which the next read estimates its own.
    pub(super) read_bytes: AtomicU32,
    /// Wakes the lock timer for an earlier deadline.
    pub(super) timer_changed: Notify,
    /// Cancels the writes of a replaced state. That of a group which is created again may have the same epochs.
    replaced: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// `None` while the state is loaded, and after the end.
    pub(super) records: Option<InFlightRecords>,
    /// The error of all further requests.
    pub(super) closed: Option<ErrorCode>,
    pub(super) waiters: Waiters,
    /// A limit has kept a request from acquiring records.
    pub(super) is_full: bool,
    /// The checks of the stored state that sessions have requested, and those that are complete.
    pub(super) requested_checks: u64,
    pub(super) completed_checks: u64,
    /// The last time at which the share coordinator has confirmed the state.
    pub(super) confirmed: Moment,
    /// The state epoch and the start offset of the load.
    pub(super) loaded: (i32, i64),
    /// The share coordinator has a leader's write, and loses it only in a reset or a deletion.
    pub(super) is_written: bool,
    /// The time for which the lock timer is set, if it runs.
    pub(super) timer: Option<Moment>,
    pub(super) is_storing: bool,
    pub(super) is_producing: bool,
    /// No session has used it since the last sweep of the cache.
    pub(super) is_idle: bool,
}

impl SharePartition {
    pub(super) fn new(
        id: SharePartitionId,
        leader_epoch: LeaderEpoch,
        context: &Arc<ShareContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            leader_epoch,
            context: context.clone(),
            runtime: Handle::current(),
            read_bytes: AtomicU32::new(0),
            timer_changed: Notify::new(),
            replaced: Notify::new(),
            state: Mutex::default(),
        })
    }

    /// For changes of the records, use [`SharePartition::update`].
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Runs `wake`, and wakes the requests after the unlock.
    pub(super) fn wake(&self, wake: impl FnOnce(&mut Waiters)) {
        let _wakeups = wakeups::defer();
        wake(&mut self.lock().waiters);
    }

    pub(super) fn closed(&self) -> Option<ErrorCode> {
        self.lock().closed
    }

    pub(super) fn counts(&self) -> Counts {
        self.lock().records.as_ref().map(InFlightRecords::counts).unwrap_or_default()
    }

    pub(super) fn rules(&self) -> ShareRules {
        ShareConfig::of(&self.context.node, &self.id.group).rules
    }

    pub(super) fn now(&self) -> Moment {
        self.context.node.runtime.clock.now()
    }

    /// Changes the records, and starts the tasks and wakes the request that the change needs. `None` while they are loaded, and
    /// after the end.
    pub(super) fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut InFlightRecords) -> T) -> Option<T> {
        let _wakeups = wakeups::defer();
        let mut guard = self.lock();
        let state = &mut *guard;
        let records = state.records.as_mut()?;
        let (before, result, after) = (records.counts(), change(records), records.counts());
        let has_more_room = after.deliverable() < before.deliverable()
            || after.archiving < before.archiving
            || after.completing < before.completing
            || after.complete < before.complete;
        if after.available > before.available || (state.is_full && has_more_room) {
            state.is_full = false;
            state.waiters.wake_first();
        }
        self.start_tasks(state);
        Some(result)
    }

    /// Ends the share-partition. Its locks are lost.
    pub(super) fn close(&self, reason: ErrorCode) {
        let _wakeups = wakeups::defer();
        let mut state = self.lock();
        if state.closed.is_none() {
            tracing::debug!(group = ?self.id.group, "share-partition {} is dropped: {reason}", self.id.partition);
            let archiving = state.records.take().map_or(0, |records| records.counts().archiving);
            if reason == REPLACED && archiving > 0 {
                tracing::warn!(
                    group = ?self.id.group,
                    "the state of partition {} was reset or deleted while {archiving} records waited for their dead letters",
                    self.id.partition
                );
            }
            state.closed = Some(reason);
            state.waiters.wake_all();
            self.timer_changed.notify_one();
            if reason == REPLACED {
                self.replaced.notify_waiters();
            }
            self.context.closed.push(self.id.clone());
        }
    }

    /// Writes to the share coordinator. Returns the error for a client, and ends the share-partition if it is fenced.
    pub(super) async fn write(&self, update: StateUpdate) -> Result<(), ErrorCode> {
        let replaced = self.replaced.notified();
        if self.closed() == Some(REPLACED) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let written = tokio::select! { biased;
            () = replaced => Err(REPLACED),
            written = self.context.share_state.write(&self.id, update) => written,
        };
        let Err(error) = written else {
            let mut state = self.lock();
            (state.is_written, state.confirmed) = (true, self.now());
            return Ok(());
        };
        self.context.counters.failed_writes.fetch_add(1, Relaxed);
        let error = match error {
            // The latter is the error for a state that does not exist.
            ErrorCode::FENCED_STATE_EPOCH | ErrorCode::INVALID_REQUEST => {
                self.close(REPLACED);
                return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
            error => client_error(error),
        };
        if !matches!(error, ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::UNKNOWN_SERVER_ERROR) {
            self.close(error);
        }
        Err(error)
    }

    /// Runs a task until the node stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let tasks = self.context.node.runtime.tasks.on(self.runtime.clone());
        tasks.clone().spawn(async move {
            tokio::select! { biased;
                () = tasks.stopping() => {}
                () = task => {}
            }
        });
    }
}

/// Converts the error of a share coordinator.
pub(super) fn client_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => error,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_idle_share_partition_is_small() {
        assert!(size_of::<super::SharePartition>() < 512);
    }
}
