//! The task that owns the Raft node. It passes messages, requests and ticks to the node, and then does what the node
//! reports as ready, in the order on which safety depends (see `ready`).

mod command;
mod ready;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_consensus::{
    Leader, LogId,
    ids::{DirectoryId, Epoch, LogIndex, NodeId},
    runtime::{Moment, Runtime},
};
use quorate_consensus_kit::{
    commands::{Command, PendingCommands},
    log::HardState,
    snapshot::StagedSnapshot,
    transport::Event,
};
use tokio::sync::{mpsc, oneshot};

pub(crate) use command::Request;

use crate::{
    config::{EngineContext, Recovered, Shared, Timings, VoterStorage},
    node::{EngineError, Node},
    proposals::Proposals,
    reads::Reads,
    storage::Store,
    transport::{decode, is_response},
};

/// Inputs that are installed before the node's output is processed. One sync serves them all.
const INPUTS_PER_ROUND: usize = 256;

/// Time that a proposal or a read waits for a quorum, in longest election timeouts.
const QUORUM_TIMEOUT_ELECTIONS: u32 = 4;

pub(crate) struct Engine {
    me: NodeId,
    directory_id: DirectoryId,
    log_id: LogId,
    timings: Timings,
    runtime: Runtime,
    shared: Arc<Shared>,
    events: mpsc::Receiver<Event>,
    commands: mpsc::Receiver<Command>,
    requests: mpsc::Receiver<Request>,
    node: Node,
    storage: VoterStorage,
    state: State,
}

/// The state that the Raft node does not keep.
struct State {
    proposals: Proposals,
    reads: Reads,
    commands: PendingCommands,
    /// The newest durable hard state.
    hard_state: HardState,
    /// The last entry that is committed, durable on this node, and visible to readers.
    applied: LogIndex,
    /// The newest epoch that this node has led, and the entry that opened it.
    opened: Option<(Epoch, LogIndex)>,
    contacts: BTreeMap<NodeId, Moment>,
    received: Option<ReceivedSnapshot>,
    /// Peers to which messages were lost. The node is informed when it can take input again.
    unreachable: Vec<NodeId>,
    next_tick: Moment,
}

/// A snapshot that has arrived and that Raft has not accepted yet.
struct ReceivedSnapshot {
    staged: StagedSnapshot,
    membership: bytes::Bytes,
}

impl Engine {
    pub(crate) fn new(
        context: EngineContext,
        recovered: Recovered,
        requests: mpsc::Receiver<Request>,
    ) -> Result<Self, EngineError> {
        let EngineContext { shared, runtime, events, commands, directory_id, .. } = context;
        let Recovered { cluster, storage, hard_state } = recovered;
        let store = Store { storage: storage.clone(), hard_state, error: Arc::default() };
        let node = Node::new(shared.me, store, &shared.timings, runtime.rng.next_u64())?;
        let (at, membership) = storage.membership();
        shared.set_storage(storage.clone(), (at, &membership), hard_state.commit);
        let state = State {
            proposals: Proposals::default(),
            reads: Reads::new(runtime.rng.next_u64()),
            commands: PendingCommands::default(),
            hard_state,
            applied: hard_state.commit,
            opened: None,
            contacts: BTreeMap::new(),
            received: None,
            unreachable: Vec::new(),
            next_tick: runtime.clock.now(),
        };
        Ok(Self {
            me: shared.me,
            directory_id,
            log_id: cluster.log_id,
            timings: shared.timings,
            runtime,
            shared,
            events,
            commands,
            requests,
            node,
            storage,
            state,
        })
    }

    /// Runs until the backend is shut down. Returns the request to do so.
    pub(crate) async fn run(mut self) -> Result<oneshot::Sender<()>, EngineError> {
        let (_, membership) = self.storage.membership();
        // Neither the only voter nor the first one of a new cluster has a leader to wait for.
        let is_first = self.node.term().0 == 0 && membership.voters.keys().next() == Some(&self.me);
        if (is_first || membership.voters.len() == 1) && membership.is_voter(self.me, self.directory_id) {
            self.node.campaign()?;
        }
        loop {
            self.process_output().await?;
            let now = self.runtime.clock.now();
            if let Some(shut_down) = self.state.commands.take_shutdown(self.node.is_leader(), now) {
                return Ok(shut_down);
            }
            self.process_input().await?;
        }
    }

    /// Waits for the next input, and takes all that have arrived with it.
    async fn process_input(&mut self) -> Result<(), EngineError> {
        let next_tick = self.state.next_tick;
        tokio::select! { biased;
            () = self.runtime.clock.sleep_until(next_tick) => {}
            command = self.commands.recv() => match command {
                Some(command) => self.add_command(command),
                // The handle was dropped, which kills this task.
                None => std::future::pending::<()>().await,
            },
            Some(request) = self.requests.recv() => self.handle_request(request)?,
            Some(event) = self.events.recv() => self.handle_event(event).await?,
        }
        for _ in 0..INPUTS_PER_ROUND {
            let Ok(event) = self.events.try_recv() else { break };
            self.handle_event(event).await?;
        }
        for _ in 0..INPUTS_PER_ROUND {
            let Ok(request) = self.requests.try_recv() else { break };
            self.handle_request(request)?;
        }
        // With a slow disk every round ends by a tick: a command must not wait for one that does not.
        while let Ok(command) = self.commands.try_recv() {
            self.add_command(command);
        }
        self.tick()
    }

    fn add_command(&mut self, command: Command) {
        self.state.commands.add(command, self.runtime.clock.now(), &self.timings);
    }

    fn tick(&mut self) -> Result<(), EngineError> {
        let now = self.runtime.clock.now();
        if now < self.state.next_tick {
            return Ok(());
        }
        // Ticks that were missed during a pause are skipped: messages of the leader may wait in the queue.
        let tick = self.timings.tick();
        let next = self.state.next_tick.plus(tick);
        self.state.next_tick = if next > now { next } else { now.plus(tick) };
        let (_, membership) = self.storage.membership();
        self.node.tick(membership.is_voter(self.me, self.directory_id))
    }

    async fn handle_event(&mut self, event: Event) -> Result<(), EngineError> {
        match event {
            Event::Message { from, body } => self.handle_message(from, body),
            Event::Snapshot { from, body, membership, staged, installed } => {
                self.handle_snapshot(from, body, ReceivedSnapshot { staged, membership }, installed).await
            }
            Event::Unreachable(node) => self.node.unreachable(node),
            Event::ConnectionRefused(node) => self.handle_refused_connection(node),
            Event::SnapshotSent { to, installed } => self.node.snapshot_sent(to, installed),
        }
    }

    /// Campaigns before the election timeout if the leader's process has ended: it refuses connections, and has sent no
    /// heartbeat either. With Pre-Vote, a node that is wrong about it disturbs no leader, because a majority must have lost
    /// contact to the leader as well.
    fn handle_refused_connection(&mut self, node: NodeId) -> Result<(), EngineError> {
        let now = self.runtime.clock.now();
        let last_contact = self.state.contacts.get(&node);
        let is_silent = last_contact.is_none_or(|contact| now.since(*contact) >= self.timings.heartbeat);
        if self.node.leader() != Some(node) || !is_silent {
            return Ok(());
        }
        let (_, membership) = self.storage.membership();
        let before = membership.voters.keys().filter(|voter| **voter != node && **voter < self.me);
        self.node.forget_leader(before.count())
    }

    fn handle_message(&mut self, from: NodeId, body: bytes::Bytes) -> Result<(), EngineError> {
        let message = match decode(body, from, self.me) {
            Ok(message) if message.snapshot.is_none() => message,
            Ok(_) => return Ok(()),
            Err(problem) => {
                // This includes a read request that a former leader forwards in the name of its sender, which repeats it.
                tracing::debug!(node = from.0, problem, "discarded a message");
                return Ok(());
            }
        };
        self.state.contacts.insert(from, self.runtime.clock.now());
        if is_response(&message) {
            self.shared.transport.count_response();
        }
        self.node.step(message)
    }

    /// Passes a snapshot to Raft, which installs it at once if it needs it. `installed` gets the result.
    async fn handle_snapshot(
        &mut self,
        from: NodeId,
        body: bytes::Bytes,
        received: ReceivedSnapshot,
        installed: oneshot::Sender<bool>,
    ) -> Result<(), EngineError> {
        let meta = received.staged.meta();
        let message = decode(body, from, self.me).ok().filter(|message| {
            let of = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
            of.is_some_and(|of| (of.index, of.term) == (meta.index.0, meta.epoch.0))
        });
        if let Some(message) = message {
            self.state.contacts.insert(from, self.runtime.clock.now());
            self.state.received = Some(received);
            self.node.step(message)?;
            self.process_output().await?;
            self.state.received = None;
        }
        // The sender may have stopped waiting.
        let _gone = installed.send(self.state.applied >= meta.index);
        Ok(())
    }

    /// Processes the node's output and the pending requests until nothing is left to do.
    async fn process_output(&mut self) -> Result<(), EngineError> {
        loop {
            self.process_ready().await?;
            for node in std::mem::take(&mut self.state.unreachable) {
                self.node.unreachable(node)?;
            }
            if !self.advance_requests()? {
                break;
            }
        }
        self.announce_leader();
        self.update_status();
        Ok(())
    }

    /// Takes the next step of each pending request. Returns whether the node has new output.
    fn advance_requests(&mut self) -> Result<bool, EngineError> {
        let now = self.runtime.clock.now();
        let leading = self.node.is_leader().then(|| self.node.term());
        self.state.proposals.set_deadline_unless_leading(leading, now.plus(self.timings.election_max * 2));
        self.state.proposals.expire(now);
        let waiting_for = || self.shared.status().waiting_for();
        self.state.reads.expire(now, waiting_for);
        let mut busy = false;
        // Without a known leader the request would be dropped.
        if self.node.leader().is_some()
            && let Some(context) = self.state.reads.next(now, self.timings.heartbeat * 2)
        {
            self.node.read_index(context)?;
            busy = true;
        }
        busy |= self.advance_change(now)?;
        busy |= self.advance_step_down(now)?;
        Ok(busy)
    }

    fn announce_leader(&mut self) {
        let epoch = self.node.term();
        let leader = match self.node.leader() {
            Some(leader) if leader == self.me => match self.state.opened {
                Some((opened, opened_at)) if opened == epoch && self.node.is_leader() => {
                    Leader::Me { opened_at }
                }
                _ => Leader::Unknown,
            },
            Some(leader) => Leader::Other(leader),
            None => Leader::Unknown,
        };
        self.shared.announcer.announce(epoch, leader);
    }

    fn update_status(&self) {
        let (_, membership) = self.storage.membership();
        let leads = self.node.is_leader();
        let matched = |(node, _)| Some((node, self.node.progress(node)?.0));
        let matched =
            if leads { membership.members().filter_map(matched).collect() } else { BTreeMap::new() };
        let change = self.state.commands.change.as_ref().map(|change| {
            let matched = self.node.progress(change.node()).map(|(matched, ..)| matched);
            change.describe(&membership, matched, self.state.applied)
        });
        let mut status = self.shared.engine.lock();
        status.change = change;
        status.epoch = self.node.term();
        status.leader = self.node.leader();
        status.contacts.clone_from(&self.state.contacts);
        status.matched = matched;
        status.membership = membership;
    }

    fn quorum_timeout(&self) -> Duration {
        self.timings.election_max * QUORUM_TIMEOUT_ELECTIONS
    }

    /// Returns the reachable voter with the longest log, to which leadership can be transferred.
    fn successor(&self) -> Option<NodeId> {
        let (_, membership) = self.storage.membership();
        let others = membership.voters.keys().copied().filter(|node| *node != self.me);
        let fit = others.filter_map(|node| {
            let (matched, active, snapshot) = self.node.progress(node)?;
            (active && !snapshot).then_some((matched, node))
        });
        fit.max().map(|(_, node)| node)
    }
}
