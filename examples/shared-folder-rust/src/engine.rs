//! The task that makes all transactions of a node: elections, proposals and compactions.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::{
    CompactError, Epoch, Leader, LeaderAnnouncer, LogIndex, NodeId, ProposeError, Unavailable,
    runtime::{Clock, Rng, watch},
};
use tokio::sync::{mpsc, oneshot};

use crate::{
    lease::monotonic,
    log::LogPosition,
    snapshot::SnapshotWriter,
    store::{LeaderState, Store, Transaction},
};

/// The longest interval between two polls of a follower. It is shorter with a short lease.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(20);
/// The largest number of entries in one transaction.
const BATCH_ENTRIES_MAX: usize = 120;

/// Receives the result of a proposal.
type ProposeSender = oneshot::Sender<Result<LogIndex, ProposeError>>;

/// A request to the engine.
pub(crate) enum Command {
    Propose(Epoch, Bytes, ProposeSender),
    ReadBarrier(oneshot::Sender<Result<LogIndex, Unavailable>>),
    Compact(Box<SnapshotWriter>, oneshot::Sender<Result<(), CompactError>>),
    Resign(Option<Epoch>, oneshot::Sender<()>),
}

/// The state that the engine publishes.
#[derive(Clone, Debug, Default)]
pub(crate) struct EngineStatus {
    pub(crate) last: LogPosition,
    pub(crate) first: LogIndex,
    /// The time of the last transaction, by [`monotonic`].
    pub(crate) transaction_at: Duration,
    pub(crate) fatal: Option<String>,
    pub(crate) stopped: bool,
}

pub(crate) struct Engine {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) lease: Duration,
    pub(crate) tail: u64,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
    pub(crate) announcer: LeaderAnnouncer,
    pub(crate) status: watch::Sender<EngineStatus>,
    pub(crate) leader: Option<LeaderState>,
    /// The time before which a node that has resigned does not campaign.
    pub(crate) campaign_at: Option<Duration>,
}

/// The reason why a transaction could not begin.
enum LockError {
    /// Another process holds the lock.
    TimedOut,
    Io(io::Error),
}

impl From<io::Error> for LockError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Engine {
    /// Runs until the sender of commands is dropped or the folder fails.
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let store = self.store.clone();
        loop {
            match self.poll_leader(&store).await {
                Ok(()) => {}
                Err(LockError::TimedOut) => self.announce_unknown(),
                Err(LockError::Io(error)) => return self.fail(&error),
            }
            let pause =
                if self.leader.is_some() { self.lease / 4 } else { POLL_INTERVAL_MAX.min(self.lease / 30) };
            let command = tokio::select! { biased;
                command = commands.recv() => match command {
                    Some(command) => command,
                    None => return self.stop(),
                },
                () = self.clock.sleep(pause) => continue,
            };
            if let Err(error) = self.handle(&store, command, &mut commands).await {
                return self.fail(&error);
            }
        }
    }

    /// Waits for the lock, for half of the lease at most.
    async fn lock<'a>(&self, store: &'a Store) -> Result<Transaction<'a>, LockError> {
        let deadline = monotonic() + self.lease / 2;
        loop {
            if let Some(transaction) = store.lock()? {
                return Ok(transaction);
            }
            if monotonic() >= deadline {
                return Err(LockError::TimedOut);
            }
            self.clock.sleep(Duration::from_millis(1)).await;
        }
    }

    async fn poll_leader(&mut self, store: &Store) -> Result<(), LockError> {
        // An idle leader does not take the lock. If it were paused with it, no other node could replace it.
        let is_idle_leader = self.leader.map_or(Ok(false), |leader| store.is_unchanged(&leader))?;
        if !is_idle_leader {
            self.update_leader(store).await?;
        }
        if let Some(leader) = self.leader {
            store.extend_lease(&leader, monotonic() + self.lease)?;
            self.announcer.announce(leader.record.epoch, Leader::Me { opened_at: leader.opened_at });
        }
        self.publish();
        Ok(())
    }

    /// Reads the new entries and the leader, and campaigns if there is none.
    async fn update_leader(&mut self, store: &Store) -> Result<(), LockError> {
        let transaction = self.lock(store).await?;
        let now = monotonic();
        let (record, is_lease_valid) = transaction.leader(now)?;
        self.leader = self.leader.filter(|leader| leader.record == record);
        if self.leader.is_some() {
            return Ok(());
        }
        if is_lease_valid && record.node != self.node {
            self.campaign_at = None;
            self.announcer.announce(record.epoch, Leader::Other(record.node));
        } else {
            if record.epoch > Epoch(0) {
                self.announcer.announce(record.epoch, Leader::Unknown);
            }
            // The first transaction after the end of the lease wins the election.
            if !is_lease_valid && self.campaign_at.is_none_or(|at| now >= at) {
                let leader = transaction.campaign(record, self.node, *self.rng.uuid().as_bytes())?;
                store.extend_lease(&leader, now + self.lease)?;
                (self.leader, self.campaign_at) = (Some(leader), None);
            }
        }
        Ok(())
    }

    pub(crate) fn publish(&self) {
        let (last, first) = {
            let log = self.store.log.lock();
            (log.last(), log.first())
        };
        self.status.send_modify(|status| {
            (status.last, status.first, status.transaction_at) = (last, first, monotonic());
        });
    }

    /// Announces that the leader is unknown while another process holds the lock.
    fn announce_unknown(&self) {
        if let Some(last) = self.announcer.last() {
            self.announcer.announce(last.epoch, Leader::Unknown);
        }
    }

    async fn handle(
        &mut self,
        store: &Store,
        command: Command,
        commands: &mut mpsc::Receiver<Command>,
    ) -> io::Result<()> {
        match command {
            Command::Propose(epoch, entry, done) => {
                let mut batch = vec![(epoch, entry, done)];
                let mut next = None;
                while batch.len() < BATCH_ENTRIES_MAX && next.is_none() {
                    match commands.try_recv() {
                        Ok(Command::Propose(epoch, entry, done)) => batch.push((epoch, entry, done)),
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                self.propose(store, batch).await?;
                if let Some(next) = next {
                    Box::pin(self.handle(store, next, commands)).await?;
                }
            }
            Command::ReadBarrier(done) => {
                let barrier = match self.lock(store).await {
                    Ok(_transaction) => Ok(store.log.lock().last().index),
                    Err(LockError::TimedOut) => Err(Unavailable("another node holds the lock".to_owned())),
                    Err(LockError::Io(error)) => return Err(error),
                };
                let _ = done.send(barrier);
            }
            Command::Compact(writer, done) => {
                let result = match self.lock(store).await {
                    Ok(transaction) => transaction.compact(&writer, self.tail),
                    Err(LockError::TimedOut) => {
                        Err(CompactError::Unavailable("another node holds the lock".to_owned()))
                    }
                    Err(LockError::Io(error)) => return Err(error),
                };
                let _ = done.send(result);
            }
            Command::Resign(epoch, done) => {
                self.resign(store, epoch).await?;
                let _ = done.send(());
            }
        }
        self.publish();
        Ok(())
    }

    async fn propose(&mut self, store: &Store, batch: Vec<(Epoch, Bytes, ProposeSender)>) -> io::Result<()> {
        let reject = |dones: Vec<ProposeSender>, error: ProposeError| {
            for done in dones {
                let _ = done.send(Err(error));
            }
        };
        let leader = match (self.lock(store).await, self.leader) {
            (Err(LockError::Io(error)), _) => return Err(error),
            (Err(LockError::TimedOut), _) => {
                reject(batch.into_iter().map(|(_, _, done)| done).collect(), ProposeError::Busy);
                return Ok(());
            }
            (Ok(transaction), Some(leader)) if transaction.is_current(&leader)? => {
                Some((transaction, leader))
            }
            _ => None,
        };
        let (mut entries, mut dones, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for (epoch, entry, done) in batch {
            if leader.as_ref().is_some_and(|(_, leader)| leader.record.epoch == epoch) {
                entries.push(entry);
                dones.push(done);
            } else {
                others.push(done);
            }
        }
        reject(others, ProposeError::NotLeader { hint: self.hint() });
        let Some((transaction, leader)) = leader.filter(|_| !entries.is_empty()) else { return Ok(()) };
        match transaction.append(&leader, &entries) {
            Ok(before) => {
                for (index, done) in (before.next().0..).zip(dones) {
                    let _ = done.send(Ok(LogIndex(index)));
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                reject(dones, ProposeError::Busy);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn hint(&self) -> Option<NodeId> {
        match self.announcer.last()?.leader {
            Leader::Other(node) => Some(node),
            _ => None,
        }
    }

    async fn resign(&mut self, store: &Store, epoch: Option<Epoch>) -> io::Result<()> {
        let is_resigned = |leader: &LeaderState| epoch.is_none_or(|epoch| leader.record.epoch == epoch);
        let Some(leader) = self.leader.filter(is_resigned) else { return Ok(()) };
        match self.lock(store).await {
            Ok(transaction) if transaction.is_current(&leader)? => {
                store.extend_lease(&leader, Duration::ZERO)?;
            }
            Ok(_) | Err(LockError::TimedOut) => {}
            Err(LockError::Io(error)) => return Err(error),
        }
        self.leader = None;
        self.campaign_at = Some(monotonic() + self.lease);
        self.announcer.announce(leader.record.epoch, Leader::Unknown);
        Ok(())
    }

    fn stop(&self) {
        self.announcer.stop();
        self.status.send_modify(|status| status.stopped = true);
    }

    /// Does not retry: after a failed fsync the content of the disk is unknown.
    fn fail(&self, error: &io::Error) {
        let reason = format!("{}: {error}", self.store.folder().display());
        fail(&self.status, &self.announcer, reason);
    }
}

/// Publishes a fatal failure before the streams end.
pub(crate) fn fail(status: &watch::Sender<EngineStatus>, announcer: &LeaderAnnouncer, reason: String) {
    status.send_modify(|status| {
        status.fatal.get_or_insert(reason);
        status.stopped = true;
    });
    announcer.stop();
}
