//! The port's two halves: [`Etcd`] before the start, [`Handle`] while the backend runs.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Epoch, Leader, LeaderEvents, LogIndex,
    MembershipChange, MembershipError, ProposeError, Resume, Snapshot, StartError, Status, Unavailable,
    catch_panic, leader_channel, runtime::TaskScope,
};
use tokio::sync::oneshot;

use crate::{
    compaction,
    config::{ConfigError, EtcdConfig},
    leader_probe,
    ownership::{Claim, Continuation},
    proposal::BATCH_BYTES_MAX,
    queue::Proposal,
    reader::LogReader,
    session,
    shared::{Fence, Shared},
    storage::{
        Store,
        keys::Keys,
        records::{Tail, Voters},
    },
    transport::{Connection, probe},
    watcher,
};

/// Attempts to read the tail for a read barrier.
const BARRIER_ATTEMPTS: u32 = 3;

/// A configured backend.
#[derive(Debug)]
pub struct Etcd {
    config: EtcdConfig,
    continuation: Option<Continuation>,
}

impl Etcd {
    /// Validates the configuration, without access to disk or network.
    ///
    /// # Errors
    /// [`ConfigError`] with the configuration key.
    pub fn new(config: EtcdConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(Self { config, continuation: None })
    }

    /// As [`Etcd::new`], for a log that continues a cluster. It fails after its start if another cluster uses the prefix.
    ///
    /// # Errors
    /// [`ConfigError`] with the configuration key.
    pub fn continuing(config: EtcdConfig, continuation: Continuation) -> Result<Self, ConfigError> {
        Ok(Self { continuation: Some(continuation), ..Self::new(config)? })
    }
}

#[async_trait]
impl Consensus for Etcd {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let mut config = self.config;
        config.runtime.tasks = config.runtime.tasks.child();
        let connection = Arc::new(Connection::new(&config).map_err(StartError::Config)?);
        let handle = start(&config, self.continuation, resume, connection.clone());
        let shared = handle.shared.clone();
        spawn(&handle.shared, async move {
            tokio::select! { biased;
                () = shared.stopping() => {}
                unusable = probe(connection) => shared.fail(&unusable),
            }
        });
        Ok(Arc::new(handle))
    }
}

/// Spawns the tasks of a backend on any store.
pub(crate) fn start(
    config: &EtcdConfig,
    continuation: Option<Continuation>,
    resume: Resume,
    store: Arc<dyn Store>,
) -> Handle {
    let claim = continuation.map(|log| Claim::new(&config.prefix, &log, Voters(config.voters.clone())));
    let prefix = continuation.map_or_else(|| config.prefix.clone(), |log| log.prefix(&config.prefix));
    let config = &EtcdConfig { prefix, ..config.clone() };
    let (announcer, _) = leader_channel();
    let shared = Arc::new(Shared::new(config, resume, store, announcer));
    spawn(&shared, watcher::run(shared.clone(), claim));
    if config.campaigns {
        spawn(&shared, session::run(shared.clone()));
        spawn(&shared, leader_probe::run(shared.clone()));
    }
    Handle { shared, compacting: tokio::sync::Mutex::new(()) }
}

/// Spawns a task whose panic is a failure of the backend.
fn spawn(shared: &Arc<Shared>, task: impl Future<Output = ()> + Send + 'static) {
    let failing = shared.clone();
    shared.runtime.tasks.spawn(catch_panic(task, move |reason| failing.fail(&reason)));
}

/// A running backend.
pub(crate) struct Handle {
    shared: Arc<Shared>,
    /// Held during a compaction: there is one at a time.
    compacting: tokio::sync::Mutex<()>,
}

impl Handle {
    fn tasks(&self) -> &TaskScope {
        &self.shared.runtime.tasks
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.stop();
        self.tasks().kill();
    }
}

#[async_trait]
impl ConsensusHandle for Handle {
    fn leader_events(&self) -> LeaderEvents {
        self.shared.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let reader = LogReader::new(self.shared.clone(), after);
        stream::unfold(reader, |mut reader| async move { reader.next().await.map(|item| (item, reader)) })
            .boxed()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        if self.shared.is_stopping() {
            return Err(ProposeError::Stopped);
        }
        if entry.is_empty() || entry.len() > BATCH_BYTES_MAX {
            return Err(ProposeError::TooLarge);
        }
        let (result, receiver) = oneshot::channel();
        let queued_at = self.shared.runtime.clock.now();
        let proposal = Proposal { data: entry, queued_at, result };
        self.shared.queue.push(epoch, proposal, self.shared.other_leader())?;
        receiver.await.unwrap_or(Err(ProposeError::Unknown))
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        let shared = &self.shared;
        let known = shared.known();
        let range = Keys::one(shared.keys.tail());
        let mut last_error = None;
        for _ in 0..BARRIER_ATTEMPTS {
            if shared.is_stopping() {
                return Err(Unavailable("the backend has stopped".to_owned()));
            }
            match shared.store.range(&range).await {
                Ok(response) => {
                    shared.note_contact();
                    let tail = response.kvs.first().map(Tail::read).transpose();
                    let tail = tail.map_err(|damaged| Unavailable(damaged.to_string()))?.unwrap_or_default();
                    if tail.index < known.index || tail.index == LogIndex(0) {
                        shared.refresh.notify_one();
                        return Err(Unavailable(format!("the log in etcd ends at entry {}", tail.index)));
                    }
                    return Ok(tail.index);
                }
                Err(error) => last_error = Some(error),
            }
        }
        Err(Unavailable(last_error.map_or_else(String::new, |error| error.to_string())))
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        let _compacting = self.compacting.lock().await;
        if self.shared.is_stopping() {
            return Err(CompactError::Unavailable("the backend has stopped".to_owned()));
        }
        tokio::select! { biased;
            () = self.shared.stopping() => Err(CompactError::Unavailable("the backend has stopped".to_owned())),
            compacted = compaction::compact(&self.shared, snapshot) => compacted,
        }
    }

    async fn change_membership(&self, _change: MembershipChange) -> Result<(), MembershipError> {
        Err(MembershipError::Unsupported)
    }

    async fn resign(&self, epoch: Epoch) {
        let is_led = |fence: &Option<Fence>| fence.as_ref().is_some_and(|fence| fence.epoch == epoch);
        let mut fence = self.shared.fence.subscribe();
        if !is_led(&fence.borrow()) {
            return;
        }
        self.shared.resigned.send_modify(|resigned| *resigned = (*resigned).max(epoch));
        tokio::select! { biased;
            () = self.shared.stopped.cancelled() => {}
            _ = fence.wait_for(|fence| !is_led(fence)) => {}
        }
    }

    fn status(&self) -> Status {
        let shared = &self.shared;
        let last = shared.announcer.last();
        let mut status = Status {
            backend: "etcd",
            log_id: shared.known().log,
            epoch: last.map_or(Epoch(0), |event| event.epoch),
            quorum_contact_age: shared.contact_age(),
            peers: shared.store.peers().into_iter().chain(shared.duplicate_node()).collect(),
            max_entry_bytes: BATCH_BYTES_MAX,
            store: shared.store.space(),
            fatal: shared.fatal(),
            ..Status::default()
        };
        status.peers.extend(shared.continued.lock().clone());
        if let Some(state) = shared.log_state() {
            status.epoch = status.epoch.max(state.epoch);
            status.committed = state.tail.index;
            status.first = state.first;
            status.snapshot = state.snapshot.map_or(LogIndex(0), |snapshot| snapshot.index);
            let candidates = state.candidates.iter();
            status.voters = candidates.map(|(node, found)| (*node, found.endpoint.clone())).collect();
            if let Some((leader, _)) = &state.leader {
                status.voters.insert(leader.node, leader.endpoint.clone());
            }
        }
        if matches!(last.map(|event| event.leader), Some(Leader::Me { .. })) {
            status.voters.insert(shared.node, shared.candidate.endpoint.clone());
        }
        status
    }

    async fn shutdown(&self) {
        self.tasks().stop().await;
        self.shared.stop();
    }
}
