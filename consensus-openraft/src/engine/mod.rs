//! The task that drives openraft: it triggers heartbeats and campaigns, announces the leader, and changes the voters. It does not
//! wait for openraft, which may wait for its disk.

mod campaign;
mod command;
mod state;
mod step_down;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, future::OptionFuture};
use openraft::{RaftMetrics, async_runtime::WatchReceiver as _};
use openraft_rt_tokio::TokioWatchReceiver;
use quorate_consensus::{
    Leader, LogId,
    ids::{DirectoryId, Epoch, LogIndex, NodeId},
    runtime::{Clock, Moment, Runtime},
};
use quorate_consensus_kit::{commands::Command, transport::Event};
use tokio::sync::{mpsc, oneshot};

use self::state::State;
use crate::{
    config::{EngineContext, Recovered, Shared, Timings, raft_config},
    election_timer::ElectionTimer,
    network::Network,
    node::{Node, Raft, RaftStatus},
    peers::Peers,
    scoped_runtime::run_in,
    state_machine::{EpochStart, StateMachine},
    storage::{Store, write_first_entry},
    types::{TypeConfig, entry_id_at, raft_id, to_kit_membership},
    write_buffer::WriteBuffer,
};

/// Events that are handled before the engine acts on them.
const EVENTS_PER_ROUND: usize = 256;

type Metrics = TokioWatchReceiver<RaftMetrics<TypeConfig>>;

pub(crate) struct Engine {
    me: NodeId,
    directory_id: DirectoryId,
    log_id: LogId,
    timings: Timings,
    runtime: Runtime,
    shared: Arc<Shared>,
    events: mpsc::Receiver<Event>,
    commands: mpsc::Receiver<Command>,
    node: Arc<Node>,
    metrics: Metrics,
    epoch_start: EpochStart,
    state: State,
}

impl Engine {
    /// Starts openraft on the recovered storage.
    pub(crate) async fn start(context: EngineContext, recovered: Recovered) -> Result<Self, String> {
        let EngineContext { shared, runtime, events, commands, directory_id, .. } = context;
        let Recovered { cluster, storage, hard_state } = recovered;
        let is_initial_voter =
            cluster.voters.get(&shared.me).is_some_and(|voter| voter.directory_id == directory_id);
        if is_initial_voter && storage.log.last().index == LogIndex(0) {
            let written = write_first_entry(&storage.log, &cluster.voters).await;
            written.map_err(|error| error.to_string())?;
        }
        let (at, membership) = storage.membership();
        shared.set_storage(storage.clone(), (at, &to_kit_membership(&membership)), hard_state.commit);
        let now = runtime.clock.now();
        let peers = Arc::new(Peers::new(shared.clone()));
        let buffer =
            WriteBuffer::start(shared.clone(), storage.log.clone(), hard_state.commit, &runtime.tasks);
        let store = Store::new(shared.clone(), storage.clone(), buffer.clone());
        let applied = storage.log.position(hard_state.commit).and_then(entry_id_at);
        let state_machine = StateMachine::new(shared.clone(), storage.clone(), buffer.clone(), applied);
        let epoch_start = state_machine.epoch_start();
        let config = Arc::new(raft_config(&shared.timings, shared.catch_up_entries)?);
        let network = Network { peers: peers.clone(), buffer: buffer.clone() };
        let starting = Raft::new(raft_id(shared.me), config, network, store, state_machine);
        let raft = run_in(&runtime.tasks, starting).await.map_err(|error| error.to_string())?;
        runtime.tasks.spawn(request_reports(raft.clone(), runtime.clock.clone(), shared.timings.heartbeat));
        let metrics = raft.metrics();
        let status = RaftStatus::of(&metrics.borrow_watched());
        let election_timer = ElectionTimer::new(shared.timings, runtime.rng.clone(), now);
        let node = Arc::new(Node::new(raft, storage, buffer, peers, election_timer, runtime.tasks.clone()));
        Ok(Self {
            me: shared.me,
            directory_id,
            log_id: cluster.log_id,
            timings: shared.timings,
            runtime,
            shared,
            events,
            commands,
            node,
            metrics,
            epoch_start,
            state: State::new(status, now),
        })
    }
    pub(crate) fn node(&self) -> Arc<Node> {
        self.node.clone()
    }

    /// Runs until the backend is shut down. Returns the request to do so.
    pub(crate) async fn run(mut self) -> Result<oneshot::Sender<()>, String> {
        self.expedite_first_election();
        let shut_down = loop {
            self.process_input().await;
            if let Some(failure) = self.state.raft.failure.take() {
                return Err(failure);
            }
            let now = self.runtime.clock.now();
            self.advance(now);
            let must_wait = self.is_leader() || self.is_ending_term();
            if let Some(shut_down) = self.state.commands.take_shutdown(must_wait, now) {
                break shut_down;
            }
        };
        // openraft may wait for a disk that hangs. The handle limits the time of a shutdown, and then kills this task.
        if let Err(error) = self.node.raft.shutdown().await {
            tracing::debug!(%error, "openraft has ended with an error");
        }
        Ok(shut_down)
    }

    /// Waits for the next input, and takes all that have arrived with it.
    async fn process_input(&mut self) {
        let wake_up = self.next_wake_up(self.runtime.clock.now());
        let mut has_changed = self.state.reported == self.state.started;
        tokio::select! { biased;
            () = self.runtime.clock.sleep_until(wake_up) => {}
            Some(granted) = OptionFuture::from(self.state.pre_vote.as_mut()) => {
                self.complete_pre_vote(granted == Ok(true), self.runtime.clock.now());
            }
            command = self.commands.recv() => match command {
                Some(command) => {
                    self.state.commands.add(command, self.runtime.clock.now(), &self.timings);
                }
                // The handle was dropped, which kills this task.
                None => std::future::pending::<()>().await,
            },
            Some(event) = self.events.recv() => self.node.handle_event(event),
            changed = self.metrics.changed() => match changed {
                Ok(()) => has_changed = true,
                Err(_) => {
                    let failure = "the Raft engine reached an impossible state and panicked";
                    self.state.raft.failure = Some(failure.to_owned());
                    return;
                }
            },
        }
        for _ in 0..EVENTS_PER_ROUND {
            let Ok(event) = self.events.try_recv() else { break };
            self.node.handle_event(event);
        }
        let now = self.runtime.clock.now();
        if has_changed || matches!(self.metrics.changed().now_or_never(), Some(Ok(()))) {
            // Copied at once: openraft cannot update the metrics while they are borrowed.
            self.state.raft = RaftStatus::of(&self.metrics.borrow_and_update());
            self.state.reported = now;
        }
        if now >= self.state.next_tick {
            self.state.next_tick = now.plus(self.timings.tick());
        }
    }

    fn advance(&mut self, now: Moment) {
        self.check_quorum(now);
        self.send_heartbeat(now);
        self.announce_leader(now);
        self.advance_campaign(now);
        self.advance_change(now);
        self.advance_step_down(now);
        self.update_status();
    }

    /// Returns whether the disk makes progress. While openraft waits for it, openraft does not report its state.
    fn is_responsive(&self, now: Moment) -> bool {
        let writing_since = self.node.buffer.writing_since().unwrap_or(now);
        now.since(self.state.reported.min(writing_since)) < self.timings.election_min
    }

    /// Pauses the replication of a leader that has lost its quorum. openraft would remain the leader, and its AppendEntries would keep
    /// followers that it can reach, but that cannot reach it, from electing another one. It first retries for most of another
    /// election timeout, and again after the time for two elections, in case that the others cannot elect a leader either.
    fn check_quorum(&mut self, now: Moment) {
        let has_quorum = self.quorum_contact_age(now).is_some_and(|age| age <= self.timings.election_min);
        // A leader that waits for its disk sends no requests, and cannot expect responses.
        let is_paused = if !self.is_leader() || has_quorum || !self.is_responsive(now) {
            self.state.quorum_lost = None;
            false
        } else {
            let lost = now.since(*self.state.quorum_lost.get_or_insert(now));
            let (retry, pause) = (self.timings.election_min * 3 / 4, self.timings.election_max * 2);
            lost.as_millis() % (retry + pause).as_millis().max(1) >= retry.as_millis()
        };
        self.node.peers.is_replication_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Returns the time since a quorum has responded to this node as leader; `None` if it never has.
    fn quorum_contact_age(&self, now: Moment) -> Option<Duration> {
        self.state.raft.quorum_contact_age.map(|age| age + now.since(self.state.reported))
    }

    fn send_heartbeat(&mut self, now: Moment) {
        if self.is_leader() && now >= self.state.next_heartbeat && self.is_responsive(now) {
            self.state.next_heartbeat = now.plus(self.timings.heartbeat);
            let raft = self.node.raft.clone();
            self.runtime.tasks.spawn(async move {
                // The metrics report an openraft that has ended.
                let _ended = raft.trigger().heartbeat().await;
            });
        }
    }

    fn announce_leader(&self, now: Moment) {
        let epoch = Epoch(self.state.raft.term);
        let has_leader = self.node.election_timer.lock().has_leader(now);
        let leader = match self.state.raft.leader {
            _ if self.is_leader() => self.own_leadership(epoch, now),
            Some(leader) if leader != self.me && has_leader => Leader::Other(leader),
            _ => Leader::Unknown,
        };
        self.shared.announcer.announce(epoch, leader);
    }

    /// Returns whether this node may act as the leader of an epoch: it has applied the first entry of the epoch, and its disk and
    /// a quorum have responded within the least election timeout.
    fn own_leadership(&self, epoch: Epoch, now: Moment) -> Leader {
        let age = self.quorum_contact_age(now);
        let has_quorum = age.is_some_and(|age| age + self.timings.tick() <= self.timings.election_min);
        match *self.epoch_start.lock() {
            Some((started, opened_at)) if started == epoch && has_quorum && self.is_responsive(now) => {
                Leader::Me { opened_at }
            }
            _ => Leader::Unknown,
        }
    }

    fn is_leader(&self) -> bool {
        self.state.raft.is_leader
    }

    fn update_status(&self) {
        let raft = &self.state.raft;
        let membership = self.node.membership();
        let change = self.state.commands.change.as_ref().map(|change| {
            let matched = raft.matched.get(&change.node()).copied();
            change.describe(&membership, matched, raft.last)
        });
        let leader = match self.node.leader() {
            Leader::Me { .. } => Some(self.me),
            Leader::Other(leader) => Some(leader),
            Leader::Unknown => None,
        };
        let mut status = self.shared.engine.lock();
        status.epoch = Epoch(raft.term);
        status.leader = leader;
        status.matched = if raft.is_leader { raft.matched.clone() } else { BTreeMap::new() };
        status.membership = membership;
        status.change = change;
    }
}

/// Wakes openraft at intervals until it ends, because it reports its state only after an input. Without reports an idle node would
/// look like one that waits for its disk, and would not campaign (see [`Engine::is_responsive`]).
async fn request_reports(raft: Raft, clock: Clock, interval: Duration) {
    while raft.with_raft_state(|_| ()).await.is_ok() {
        clock.sleep(interval).await;
    }
}
