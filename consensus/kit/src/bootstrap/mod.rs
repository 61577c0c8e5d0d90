//! Bootstraps a new cluster from `controller.quorum.voters`, once: the protocol ([`StateMachine`]), its durable state, and its
//! status for the operator.

mod record;
mod state_machine;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::{
    BootstrapStatus, LogId, Peer,
    ids::{DirectoryId, NodeId},
    runtime::{Moment, Runtime, create_dir_durably},
};
use thiserror::Error;
use tokio::sync::watch;

pub(crate) use record::WirePhase;
pub use state_machine::{InitialCluster, NodeInfo, Phase, StateMachine};

use crate::{
    config::replace_voter,
    disk::{parent, run_on_thread},
    membership::Membership,
};

/// A voter without a response for this time counts as missing again.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of the bootstrap cannot be read or written.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BootstrapError {
    #[error("{0}")]
    Storage(String),
    #[error("{0}")]
    Damaged(String),
}

#[derive(Clone, Debug)]
pub struct BootstrapConfig {
    /// This node.
    pub node: NodeId,
    /// The id of its log directory.
    pub directory_id: DirectoryId,
    /// The voters in `controller.quorum.voters`, with their endpoints.
    pub voters: BTreeMap<NodeId, String>,
    /// The file that contains the state.
    pub path: PathBuf,
}

/// The bootstrap of one node, with durable state.
pub struct Bootstrap {
    config: BootstrapConfig,
    runtime: Runtime,
    state: Mutex<State>,
    /// Whether the log has been created. Locked during a transition, from the decision until it is durable.
    log_created: tokio::sync::Mutex<bool>,
    /// The published phase. Each subscriber has its own channel, as tokio wakes the receivers of one in an order that no seed decides.
    phase: Mutex<(Phase, Vec<watch::Sender<Phase>>)>,
}

struct State {
    machine: StateMachine,
    last_responses: BTreeMap<NodeId, Moment>,
    problems: BTreeMap<NodeId, String>,
    failure: Option<BootstrapError>,
}

impl Bootstrap {
    /// Reads the durable state.
    ///
    /// # Errors
    /// The disk failed, or the file is damaged.
    pub fn open(config: BootstrapConfig, runtime: &Runtime) -> Result<Self, BootstrapError> {
        let dir = parent(&config.path);
        create_dir_durably(&*runtime.disk, dir).map_err(|error| {
            BootstrapError::Storage(format!("cannot create the directory {}: {error}", dir.display()))
        })?;
        let record = record::load(&runtime.disk, &config.path)?;
        let machine =
            StateMachine::new(config.node, config.directory_id, config.voters.clone(), record.phase.clone());
        let state =
            State { machine, last_responses: BTreeMap::new(), problems: BTreeMap::new(), failure: None };
        Ok(Self {
            config,
            runtime: runtime.clone(),
            state: Mutex::new(state),
            log_created: tokio::sync::Mutex::new(record.log_created),
            phase: Mutex::new((record.phase, Vec::new())),
        })
    }

    /// Returns the state to send to peers.
    #[must_use]
    pub fn info(&self) -> NodeInfo {
        self.state.lock().machine.info().clone()
    }

    /// Subscribes to the phase. It is also notified of a failure, see [`Bootstrap::failure`].
    #[must_use]
    pub fn phase(&self) -> watch::Receiver<Phase> {
        let (phase, subscribers) = &mut *self.phase.lock();
        let (sender, receiver) = watch::channel(phase.clone());
        subscribers.retain(|subscriber| !subscriber.is_closed());
        subscribers.push(sender);
        receiver
    }

    /// Wakes the subscribers, also without a `next` phase.
    fn publish(&self, next: Option<Phase>) {
        let (phase, subscribers) = &mut *self.phase.lock();
        if let Some(next) = next {
            *phase = next;
        }
        subscribers.retain(|subscriber| subscriber.send(phase.clone()).is_ok());
    }

    /// Returns whether the log has been created, see [`Bootstrap::record_log_created`].
    pub async fn is_log_created(&self) -> bool {
        *self.log_created.lock().await
    }

    /// Records that the log has been created. A log that is missing later was lost.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn record_log_created(&self) -> Result<(), BootstrapError> {
        let mut log_created = self.log_created.lock().await;
        if !*log_created {
            self.save(self.info().phase, true).await?;
            *log_created = true;
        }
        Ok(())
    }

    /// Records why a peer does not respond.
    pub fn record_problem(&self, node: NodeId, problem: String) {
        self.state.lock().problems.insert(node, problem);
    }

    /// Handles the state of a peer, and returns when the resulting transition is durable.
    ///
    /// # Errors
    /// The disk failed; the phase is unchanged.
    pub async fn handle_peer(&self, info: NodeInfo) -> Result<(), BootstrapError> {
        {
            let mut state = self.state.lock();
            state.last_responses.insert(info.node, self.runtime.clock.now());
            state.problems.remove(&info.node);
            state.machine.handle_peer(info);
        }
        self.advance().await
    }

    /// Joins an existing cluster, a member of which addresses this node as a learner.
    ///
    /// # Errors
    /// See [`Bootstrap::handle_peer`].
    pub async fn join(&self, cluster: InitialCluster) -> Result<(), BootstrapError> {
        self.state.lock().machine.join(cluster);
        self.advance().await
    }

    /// Makes every transition that is due. The only voter of a cluster completes the bootstrap by this.
    ///
    /// # Errors
    /// See [`Bootstrap::handle_peer`].
    pub async fn advance(&self) -> Result<(), BootstrapError> {
        let log_created = self.log_created.lock().await;
        loop {
            let id = LogId::of(self.runtime.rng.uuid(), 1);
            let next = self.state.lock().machine.next_phase(id);
            let Some(phase) = next else { return Ok(()) };
            if let Some(failure) = self.failure() {
                return Err(failure);
            }
            self.save(phase.clone(), *log_created).await?;
            self.state.lock().machine.enter(phase.clone());
            self.publish(Some(phase));
        }
    }

    async fn save(&self, phase: Phase, log_created: bool) -> Result<(), BootstrapError> {
        let (disk, path) = (self.runtime.disk.clone(), self.config.path.clone());
        let record = record::Record { phase, log_created };
        let saving = async move { record::save(&disk, &path, &record).await };
        let stopping = || BootstrapError::Storage("the node is stopping".to_owned());
        let saved = run_on_thread(&self.runtime.tasks, "consensus-bootstrap", saving).await;
        let saved = saved.ok_or_else(stopping)?;
        if let Err(failure) = &saved {
            // A failed sync is never retried.
            self.state.lock().failure = Some(failure.clone());
            self.publish(None);
        }
        saved
    }

    /// Returns the failure of the disk after which no transition is possible.
    #[must_use]
    pub fn failure(&self) -> Option<BootstrapError> {
        self.state.lock().failure.clone()
    }

    /// Returns the voters that take part, and those that are missing with the reason.
    #[must_use]
    pub fn status(&self) -> BootstrapStatus {
        let state = self.state.lock();
        let now = self.runtime.clock.now();
        let mut status = BootstrapStatus::default();
        if state.machine.info().listed.contains(&self.config.node) {
            status.joined.push(self.config.node);
        }
        for (node, info) in state.machine.other_voters() {
            let age = state.last_responses.get(&node).map(|response| now.since(*response));
            let problem = match info {
                Some(info) if age.is_some_and(|age| age <= RESPONSE_TIMEOUT) => state.conflict(info),
                _ => Some(state.problems.get(&node).cloned().unwrap_or_else(|| "no response yet".to_owned())),
            };
            match problem {
                None => status.joined.push(node),
                Some(problem) => status.missing.push(Peer {
                    node: Some(node),
                    endpoint: self.config.voters.get(&node).cloned().unwrap_or_default(),
                    contact_age: age,
                    matched: None,
                    problem: Some(problem),
                }),
            }
        }
        status
    }

    /// Returns the id and the first members of the cluster once it exists.
    #[must_use]
    pub fn initial_cluster(&self) -> Option<(LogId, Membership)> {
        match self.info().phase {
            Phase::Complete(cluster) => {
                Some((cluster.log_id, Membership { voters: cluster.voters, ..Membership::default() }))
            }
            _ => None,
        }
    }
}

impl State {
    /// Returns why a node that responds delays the bootstrap.
    fn conflict(&self, peer: &NodeInfo) -> Option<String> {
        let own = self.machine.info();
        match (&own.phase, &peer.phase) {
            (Phase::Empty, Phase::Complete(cluster)) => Some(existing_cluster(own, cluster)),
            (Phase::Prepared(prepared), Phase::Complete(cluster)) if prepared.log_id != cluster.log_id => {
                Some(format!(
                    "belongs to the cluster {}, and this node to the incomplete bootstrap of {}; correct controller.quorum.voters, \
                     or empty log.dirs and metadata.log.dir of this node",
                    cluster.log_id, prepared.log_id
                ))
            }
            (Phase::Prepared(prepared), Phase::Prepared(other)) if prepared.log_id != other.log_id => {
                Some(format!(
                    "bootstraps another cluster ({} instead of {}); empty log.dirs and metadata.log.dir of one of the two",
                    other.log_id, prepared.log_id
                ))
            }
            (Phase::Empty, Phase::Prepared(other)) if !other.voters.contains_key(&own.node) => Some(format!(
                "bootstraps the cluster {} without this node; when that is complete, add this node with 'quorate \
                 consensus add-voter {} HOST:PORT'",
                other.log_id, own.node
            )),
            (Phase::Empty, Phase::Prepared(other)) if own.listed.first() == Some(&own.node) => Some(format!(
                "takes part in the incomplete bootstrap of {}, which this node began before it was emptied; \
                 empty log.dirs and metadata.log.dir of that node too",
                other.log_id
            )),
            _ if peer.directory_id == own.directory_id => Some(format!(
                "has the same directory.id {}, because a log directory was copied; empty log.dirs and metadata.log.dir \
                 of the copy's node",
                own.directory_id
            )),
            _ if peer.listed != own.listed => {
                let listed: Vec<String> = peer.listed.iter().map(NodeId::to_string).collect();
                Some(format!(
                    "lists other voters: {}; set the same controller.quorum.voters on both",
                    listed.join(", ")
                ))
            }
            _ => None,
        }
    }
}

/// Describes an existing cluster to the operator of a node with an empty consensus directory.
fn existing_cluster(own: &NodeInfo, cluster: &InitialCluster) -> String {
    match cluster.voters.get(&own.node) {
        Some(voter) if voter.directory_id == own.directory_id => format!(
            "belongs to the cluster {}, in which node {} is a voter, but its consensus directory is empty: its votes and \
             entries are lost; restore it, or {}",
            cluster.log_id,
            own.node,
            replace_voter(own.node)
        ),
        Some(voter) => format!(
            "belongs to the cluster {}, in which node {} is a voter with the log directory {}, not with this empty one ({}); \
             restore the old one, or {}",
            cluster.log_id,
            own.node,
            voter.directory_id,
            own.directory_id,
            replace_voter(own.node)
        ),
        None => format!(
            "belongs to the cluster {}, to which this node was not added yet; add it with 'quorate consensus add-voter {} \
             HOST:PORT'",
            cluster.log_id, own.node
        ),
    }
}
