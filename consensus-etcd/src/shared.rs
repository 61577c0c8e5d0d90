//! The state that the tasks of one backend share.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    Chain, Epoch, Leader, LeaderAnnouncer, LogId, LogIndex, NodeId, Peer, ProposeError, Resume,
    runtime::{Moment, Runtime, watch},
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    config::EtcdConfig,
    log_state::{KnownTail, LogCheckError, LogState, check_log, check_voters},
    ownership,
    proposal::LeaderTerm,
    queue::ProposalQueue,
    storage::{
        Compare, Store, StoreError,
        keys::Keys,
        records::{CandidateRecord, LeaderRecord, Tail, Voters},
    },
};

pub(crate) struct Shared {
    pub(crate) node: NodeId,
    /// The candidate record that this node writes.
    pub(crate) candidate: CandidateRecord,
    /// `controller.quorum.voters` of this node.
    pub(crate) voters: Voters,
    pub(crate) ttl: Duration,
    pub(crate) catch_up_entries: u64,
    pub(crate) chunk_bytes: usize,
    pub(crate) resume: Resume,
    pub(crate) keys: Keys,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) runtime: Runtime,
    pub(crate) announcer: LeaderAnnouncer,
    pub(crate) queue: ProposalQueue,
    /// The newest log state. On the leader the tail may be newer than the rest, since it knows what it has committed.
    pub(crate) log_state: watch::Sender<Option<Arc<LogState>>>,
    /// The fence of this node's leadership; `None` once the node has stepped down and revoked its lease.
    pub(crate) fence: watch::Sender<Option<Fence>>,
    /// The newest epoch whose leadership is to be resigned.
    pub(crate) resigned: watch::Sender<Epoch>,
    /// Makes the watcher read the log state.
    pub(crate) refresh: Notify,
    /// Cancelled when the backend has stopped or failed.
    pub(crate) stopped: CancellationToken,
    /// Set once the log has the warning that etcd's leases are longer than configured.
    pub(crate) has_logged_ttl: AtomicBool,
    /// Set while this node has no state and its cluster is in a later generation.
    pub(crate) continued: Mutex<Option<Peer>>,
    known: Mutex<KnownTail>,
    contact: Mutex<Option<Moment>>,
    duplicate_node: Mutex<Option<Peer>>,
    /// The leader key's value of a process that has ended.
    dead_leader: Mutex<Option<Bytes>>,
    fatal: Mutex<Option<String>>,
}

/// The condition of every transaction of the current leadership.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Fence {
    pub(crate) epoch: Epoch,
    pub(crate) compare: Compare,
    pub(crate) token: Uuid,
}

impl Shared {
    pub(crate) fn new(
        config: &EtcdConfig,
        resume: Resume,
        store: Arc<dyn Store>,
        announcer: LeaderAnnouncer,
    ) -> Self {
        Self {
            node: config.node,
            candidate: CandidateRecord {
                endpoint: config.advertised.clone(),
                directory_id: config.directory_id,
            },
            voters: Voters(config.voters.clone()),
            ttl: config.lease_ttl,
            catch_up_entries: config.catch_up_entries,
            chunk_bytes: config.chunk_bytes,
            resume,
            keys: Keys::new(&config.prefix, config.generation),
            store,
            runtime: config.runtime.clone(),
            announcer,
            queue: ProposalQueue::default(),
            log_state: watch::Sender::default(),
            fence: watch::Sender::default(),
            resigned: watch::Sender::default(),
            refresh: Notify::new(),
            stopped: CancellationToken::new(),
            has_logged_ttl: AtomicBool::new(false),
            continued: Mutex::new(None),
            known: Mutex::new(KnownTail { log: resume.log_id, index: resume.applied, chain: resume.chain }),
            contact: Mutex::new(None),
            duplicate_node: Mutex::new(None),
            dead_leader: Mutex::new(None),
            fatal: Mutex::new(None),
        }
    }

    /// Time without contact to etcd after which a leader steps down and a follower no longer announces the leader. It
    /// is shorter than the lease, so that a leader has stepped down when its key expires.
    pub(crate) fn step_down_timeout(&self) -> Duration {
        self.ttl * 2 / 3
    }

    pub(crate) fn log_state(&self) -> Option<Arc<LogState>> {
        self.log_state.borrow().clone()
    }

    /// Records that the process with this value in the leader key has ended, so that a candidate may replace it before
    /// its lease expires.
    pub(crate) fn note_dead_leader(&self, held: Bytes) {
        *self.dead_leader.lock() = Some(held);
        // Wakes the session, which campaigns.
        self.log_state.send_modify(|_| {});
    }

    pub(crate) fn dead_leader(&self) -> Option<Bytes> {
        self.dead_leader.lock().clone()
    }

    /// Reads the log state and checks it against the entries that were known before the request.
    pub(crate) async fn read_log_state(&self) -> Result<Result<LogState, LogCheckError>, StoreError> {
        let known = self.known();
        let response = self.store.txn(&LogState::request(&self.keys)).await?;
        self.note_contact();
        let state = match LogState::of(&self.keys, &response) {
            Ok(state) => state,
            Err(damaged) => return Ok(Err(damaged.into())),
        };
        if known.log.is_none()
            && let Err(error) = ownership::check_new_node(&self.keys, &self.voters, &state)
        {
            return Ok(Err(error));
        }
        let checked = check_log(&self.keys, &known, &state).and_then(|()| match known.log {
            None => check_voters(&self.keys, &self.voters, &state),
            Some(_) => Ok(()),
        });
        Ok(checked.map(|()| state))
    }

    pub(crate) fn publish(&self, mut state: LogState) {
        if let Some(log) = state.id {
            self.known.lock().log.get_or_insert(log);
        }
        self.log_state.send_modify(|newest| {
            if let Some(old) = newest.as_ref().filter(|old| old.tail.index > state.tail.index) {
                (state.tail, state.tail_revision) = (old.tail, old.tail_revision);
            }
            *newest = Some(Arc::new(state));
        });
    }

    /// Publishes this node's new leadership.
    pub(crate) fn leadership_won(&self, log: LogId, term: &LeaderTerm, record: LeaderRecord) {
        self.known.lock().log.get_or_insert(log);
        self.log_state.send_modify(|newest| {
            let state = Arc::make_mut(newest.get_or_insert_default());
            state.id = Some(log);
            state.epoch = term.epoch;
            state.leader = Some((record, term.leader.clone()));
        });
        self.committed(term);
    }

    /// Publishes the tail that this node has committed as the leader.
    pub(crate) fn committed(&self, term: &LeaderTerm) {
        let Tail { index, chain, .. } = term.tail;
        self.verified(index, chain);
        self.log_state.send_modify(|newest| {
            let state = Arc::make_mut(newest.get_or_insert_default());
            if state.tail.index < index {
                (state.tail, state.tail_revision) = (term.tail, term.tail_revision);
            }
            state.first = state.first.max(LogIndex(1));
        });
    }

    /// Records that this node has read or written the log up to `index`.
    pub(crate) fn verified(&self, index: LogIndex, chain: Chain) {
        let mut known = self.known.lock();
        if index > known.index {
            (known.index, known.chain) = (index, chain);
        }
    }

    /// Returns true if this node has no state and has not found a log yet.
    pub(crate) fn is_new(&self) -> bool {
        self.known() == KnownTail::default()
    }

    pub(crate) fn known(&self) -> KnownTail {
        *self.known.lock()
    }

    /// Records that etcd has responded now.
    pub(crate) fn note_contact(&self) {
        *self.contact.lock() = Some(self.runtime.clock.now());
    }

    /// Time since etcd's last response; `None` before the first one.
    pub(crate) fn contact_age(&self) -> Option<Duration> {
        self.contact.lock().map(|contact| self.runtime.clock.now().since(contact))
    }

    /// The leader, if it is another node.
    pub(crate) fn other_leader(&self) -> Option<NodeId> {
        match self.announcer.last()?.leader {
            Leader::Other(node) => Some(node),
            Leader::Unknown | Leader::Me { .. } => None,
        }
    }

    /// Stops the backend because of an error that only an operator can correct. The process must exit.
    pub(crate) fn fail(&self, reason: &str) {
        {
            let mut fatal = self.fatal.lock();
            if fatal.is_some() {
                return;
            }
            *fatal = Some(reason.to_owned());
        }
        tracing::error!(node = %self.node, "{reason}");
        self.stop();
    }

    /// Completes every pending call and ends the streams.
    pub(crate) fn stop(&self) {
        self.queue.close(ProposeError::Stopped);
        self.announcer.stop();
        self.stopped.cancel();
    }

    pub(crate) fn fatal(&self) -> Option<String> {
        self.fatal.lock().clone()
    }

    /// Resolves when the backend stops, after a failure or at a shutdown.
    pub(crate) async fn stopping(&self) {
        tokio::select! { biased;
            () = self.stopped.cancelled() => {}
            () = self.runtime.tasks.stopping() => {}
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopped.is_cancelled() || self.runtime.tasks.is_stopping()
    }

    /// The value of the leader key if this node's previous process has written it. `state` is the first one that this
    /// process has read.
    pub(crate) fn previous_leader(&self, state: &LogState) -> Option<Bytes> {
        let (record, value) = state.leader.as_ref()?;
        let candidate = state.candidates.get(&self.node);
        let is_duplicate = candidate.is_some_and(|found| !found.is_same(&self.candidate));
        (record.node == self.node && !is_duplicate).then(|| value.clone())
    }

    /// Records that another process runs under this node's id, or that none does. Logs a change.
    pub(crate) fn note_duplicate_node(&self, found: Option<CandidateRecord>) {
        let problem = found.map(|found| {
            let problem = format!(
                "node {} is registered by a process at {} with another log directory: two clusters have the same \
                 consensus.etcd.prefix ({}), or two nodes the same node.id; give each its own (if this node's log \
                 directory was replaced, it waits until the lease of its previous process has expired)",
                self.node,
                found.endpoint,
                self.keys.root()
            );
            Peer { node: Some(self.node), endpoint: found.endpoint, problem: Some(problem), ..Peer::default() }
        });
        let mut duplicate = self.duplicate_node.lock();
        if *duplicate != problem
            && let Some(Peer { problem: Some(problem), .. }) = &problem
        {
            tracing::error!(node = %self.node, "this node does not campaign: {problem}");
        }
        *duplicate = problem;
    }

    /// The other process that runs under this node's id.
    pub(crate) fn duplicate_node(&self) -> Option<Peer> {
        self.duplicate_node.lock().clone()
    }
}
