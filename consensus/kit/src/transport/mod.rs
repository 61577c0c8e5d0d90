//! Sends messages and snapshots between the members of the metadata quorum.
//!
//! Every node connects to every other member, and a connection carries messages in both directions. Two members therefore
//! exchange messages as soon as one of them can connect to the other, even if the other one does not know its endpoint or
//! has not applied the entry yet that made it a member. A new node needs this to respond to any leader.
//!
//! Each peer has its own connections, tasks and bounded queues, so that a peer that does not respond delays no other one.
//! Snapshots have their own connections. Messages may be lost, but are never corrupted.

mod accept;
mod dial;
mod exchange;
mod frame;
mod handshake;
mod link;
mod snapshot;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    ids::{DirectoryId, LogIndex, NodeId},
    runtime::{Connection, Runtime, TaskScope},
};
use tokio::sync::{mpsc, oneshot};

pub use frame::PREAMBLE;
pub use handshake::ConnectionType;

use crate::{
    bootstrap::{Bootstrap, NodeInfo},
    membership::{Member, Membership},
    snapshot::{SnapshotFile, Snapshots, StagedSnapshot},
};
use accept::Inbound;
use link::Link;

#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// The name of the backend. Peers with another backend are rejected.
    pub backend: &'static str,
    /// This node.
    pub node: NodeId,
    /// The id of its log directory.
    pub directory_id: DirectoryId,
    /// The endpoints in `controller.quorum.voters`. They take precedence over those of the initial cluster.
    pub endpoints: BTreeMap<NodeId, String>,
    /// The largest accepted message, in bytes.
    pub message_bytes: usize,
    /// Limits the time to connect, to respond to the handshake, and to receive the next bytes.
    pub timeout: Duration,
}

/// An event for the backend.
pub enum Event {
    /// A message arrived.
    Message {
        /// The sender, as the handshake has proven.
        from: NodeId,
        body: Bytes,
    },
    /// A complete snapshot arrived. It is not durable yet.
    Snapshot {
        from: NodeId,
        /// The message that accompanies it.
        body: Bytes,
        /// The membership at the snapshot.
        membership: Bytes,
        staged: StagedSnapshot,
        /// Receives whether the backend has installed it, for the sender.
        installed: oneshot::Sender<bool>,
    },
    /// Messages to a peer were lost.
    Unreachable(NodeId),
    /// A peer has refused a connection: its process has ended, or does not listen yet. Repeated with each attempt.
    ConnectionRefused(NodeId),
    /// The transfer of a snapshot has ended.
    SnapshotSent {
        to: NodeId,
        /// Whether the peer has installed it.
        installed: bool,
    },
}

/// The messages and snapshots that a transport has exchanged. Sizes exclude the headers of frames.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Traffic {
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// See [`Transport::count_request`].
    pub requests: u64,
    /// See [`Transport::count_response`].
    pub responses: u64,
}

/// Events that wait for the backend. When there are more, the connections are not read.
const EVENTS_MAX: usize = 256;

/// The transport of one node. Clones are the same transport.
#[derive(Clone)]
pub struct Transport(Arc<Inner>);

struct Inner {
    config: TransportConfig,
    runtime: Runtime,
    bootstrap: Arc<Bootstrap>,
    events: mpsc::Sender<Event>,
    members: Mutex<Members>,
    /// Locked before `members`, and these before `inbound`.
    links: Mutex<BTreeMap<NodeId, Link>>,
    /// The newest connection that each peer has opened for messages. It replaces an older one.
    inbound: Mutex<BTreeMap<NodeId, Arc<Inbound>>>,
    /// A peer has opened such a connection since the start.
    has_had_inbound: AtomicBool,
    /// The newest connection on which each peer sends a snapshot. It replaces an older one.
    snapshots_received: Mutex<BTreeMap<NodeId, TaskScope>>,
    snapshots: Mutex<Option<Arc<Snapshots>>>,
    traffic: Mutex<Traffic>,
}

#[derive(Default)]
struct Members {
    membership: Membership,
    /// The index of the last change that this node has applied.
    at: LogIndex,
    /// The endpoints in the memberships with this node that had none in common with the configuration. If this cluster is a copy of
    /// the disks, they are those of its original.
    former: BTreeSet<(NodeId, String)>,
}

impl Members {
    fn set(&mut self, membership: &Membership, at: LogIndex, config: &TransportConfig) {
        let differs =
            |(node, member): (NodeId, &Member)| config.endpoints.get(&node) != Some(&member.endpoint);
        if membership.member(config.node).is_some() && membership.members().all(differs) {
            self.former.extend(membership.members().map(|(node, member)| (node, member.endpoint.clone())));
        }
        (self.membership, self.at) = (membership.clone(), at);
    }
}

impl Transport {
    /// Starts a transport that accepts the connections in `incoming` and exchanges the state of the bootstrap with the listed
    /// voters. It sends no messages before [`Transport::set_members`].
    #[must_use]
    pub fn start(
        config: TransportConfig,
        bootstrap: Arc<Bootstrap>,
        incoming: mpsc::Receiver<(Connection, SocketAddr)>,
        runtime: &Runtime,
    ) -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let inner = Arc::new(Inner {
            config,
            runtime: runtime.clone(),
            bootstrap,
            events,
            members: Mutex::default(),
            links: Mutex::default(),
            inbound: Mutex::default(),
            has_had_inbound: AtomicBool::new(false),
            snapshots_received: Mutex::default(),
            snapshots: Mutex::default(),
            traffic: Mutex::default(),
        });
        runtime.tasks.spawn(accept::accept(inner.clone(), incoming));
        dial::poll_listed_voters(&inner);
        (Self(inner), receiver)
    }

    /// Sets where received snapshots are stored. They are rejected before this call.
    pub fn set_snapshots(&self, snapshots: Arc<Snapshots>) {
        *self.0.snapshots.lock() = Some(snapshots);
    }

    /// Connects to the members as of the entry at `at`, and accepts messages from them only.
    pub fn set_members(&self, membership: &Membership, at: LogIndex) {
        self.0.members.lock().set(membership, at, &self.0.config);
        let mut links = self.0.links.lock();
        let me = self.0.config.node;
        links.retain(|node, link| {
            membership.member(*node).is_some_and(|member| member.directory_id == link.directory_id())
        });
        for (node, member) in membership.members().filter(|(node, _)| *node != me) {
            links.entry(node).or_insert_with(|| Link::start(&self.0, node, member.directory_id));
        }
    }

    /// Queues a message for this node's own connection to the peer, or else for the one that the peer has opened. Returns
    /// false if the message was not queued: the queue is full, or there is no connection.
    #[must_use]
    pub fn send(&self, to: NodeId, body: Bytes) -> bool {
        let links = self.0.links.lock();
        let link = links.get(&to);
        if let Some(link) = link.filter(|link| link.connected_at().is_some()) {
            return link.send(body);
        }
        let known = self.0.member(to);
        if let Some(peer) = self.0.inbound.lock().get(&to)
            && peer.send(known.as_ref(), body.clone())
        {
            return true;
        }
        link.is_some_and(|link| link.send(body))
    }

    /// Sends a snapshot and the message that accompanies it on a separate connection. [`Event::SnapshotSent`] contains the
    /// result.
    pub fn send_snapshot(&self, to: NodeId, body: Bytes, file: Arc<SnapshotFile>) {
        let inner = self.0.clone();
        self.0.runtime.tasks.spawn(async move {
            let installed = match snapshot::send(&inner, to, body, file).await {
                Ok(()) => true,
                Err(problem) => {
                    tracing::info!(node = to.0, problem, "failed to send a snapshot");
                    false
                }
            };
            // The receiver is closed only when the backend has stopped.
            let _gone = inner.events.send(Event::SnapshotSent { to, installed }).await;
        });
    }

    /// Requests the identity and the phase of a node that is not a member yet. `reply` receives them, or why the node does not
    /// respond.
    pub fn request_info(
        &self,
        node: NodeId,
        endpoint: String,
        reply: oneshot::Sender<Result<NodeInfo, String>>,
    ) {
        let inner = self.0.clone();
        self.0.runtime.tasks.spawn(async move {
            // The change of the voters may have been cancelled.
            let _gone = reply.send(dial::fetch_info(&inner, node, &endpoint).await);
        });
    }

    /// Counts a sent request. Only the backend can distinguish requests from responses.
    pub fn count_request(&self) {
        self.0.traffic.lock().requests += 1;
    }

    /// Counts a received response.
    pub fn count_response(&self) {
        self.0.traffic.lock().responses += 1;
    }

    pub(crate) fn traffic(&self) -> Traffic {
        *self.0.traffic.lock()
    }

    /// Returns the members without a connection, and the reason of each.
    #[must_use]
    pub fn problems(&self) -> BTreeMap<NodeId, String> {
        let links = self.0.links.lock();
        let problem = |(node, link): (&NodeId, &Link)| Some((*node, link.problem()?));
        let inbound = self.0.inbound.lock();
        let has_inbound = |node: &NodeId| inbound.get(node).is_some_and(|peer| peer.is_bidirectional());
        links.iter().filter_map(problem).filter(|(node, _)| !has_inbound(node)).collect()
    }

    /// See [`ConsensusHandle::emptied_voters`](quorate_consensus::ConsensusHandle::emptied_voters).
    #[must_use]
    pub fn emptied_voters(&self) -> BTreeSet<NodeId> {
        let links = self.0.links.lock();
        let members = self.0.members.lock();
        let inbound = self.0.inbound.lock();
        let voters = members.membership.voters.iter().filter(|(node, member)| {
            // A voter that has its disk again may connect before the next attempt of the link.
            links.get(node).is_some_and(Link::is_emptied)
                && !inbound.get(node).is_some_and(|peer| peer.is_from(member))
        });
        voters.map(|(node, _)| *node).collect()
    }

    /// Returns whether no other node has connected to this one since the start.
    #[must_use]
    pub fn has_no_inbound(&self) -> bool {
        !self.0.has_had_inbound.load(Ordering::Relaxed)
    }

    /// Returns a voter whose endpoint differs from the one in the membership. The new endpoint is the one in the voter's own
    /// configuration, and a connection to it has succeeded. If all voters have moved, it is the one in this node's configuration.
    #[must_use]
    pub fn moved_voter(&self) -> Option<(NodeId, String)> {
        let links = self.0.links.lock();
        let members = self.0.members.lock();
        let inbound = self.0.inbound.lock();
        let connected_at = |node: &NodeId, member: &Member| {
            if *node == self.0.config.node {
                let own = self.0.config.endpoints.get(node);
                return own
                    .filter(|own| inbound.values().any(|peer| peer.dialled.as_ref() == Some(*own)))
                    .cloned();
            }
            let own = &inbound.get(node).filter(|peer| peer.is_from(member))?.endpoint;
            links.get(node)?.connected_at().filter(|endpoint| own.as_ref() == Some(endpoint))
        };
        members.membership.voters.iter().find_map(|(node, member)| {
            let is_former = members.former.contains(&(*node, member.endpoint.clone()));
            let configured = || self.0.config.endpoints.get(node).filter(|_| is_former).cloned();
            let endpoint = connected_at(node, member)
                .or_else(configured)
                .filter(|endpoint| *endpoint != member.endpoint)?;
            Some((*node, endpoint))
        })
    }
}

impl Inner {
    /// Returns the endpoints of a member in the order of connection attempts: the one in the log, the one in this node's
    /// configuration, the one in the member's own configuration. The endpoints of the initial cluster come from the
    /// configuration of that time, so that the current configuration replaces them, and the [former](Members::former) ones too.
    fn endpoints(&self, node: NodeId) -> Vec<String> {
        let Some(member) = self.member(node) else { return Vec::new() };
        let configured = self.config.endpoints.get(&node).cloned();
        let initial = self.bootstrap.initial_cluster().map(|(_, initial)| initial.voters).unwrap_or_default();
        let is_former = self.members.lock().former.contains(&(node, member.endpoint.clone()));
        let is_replaced = configured.is_some() && (is_former || initial.get(&node) == Some(&member));
        let inbound = self.inbound.lock();
        let own = inbound.get(&node).filter(|peer| peer.is_from(&member));
        let own = own.and_then(|peer| peer.endpoint.clone());
        let ordered = [(!is_replaced).then_some(member.endpoint), configured, own];
        let mut endpoints: Vec<String> = Vec::new();
        for endpoint in ordered.into_iter().flatten() {
            if !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }
        endpoints
    }

    fn is_connected_inbound(&self, node: NodeId) -> bool {
        self.inbound.lock().contains_key(&node)
    }

    fn member(&self, node: NodeId) -> Option<Member> {
        self.members.lock().membership.member(node).cloned()
    }

    fn is_learner(&self, node: NodeId) -> bool {
        self.members.lock().membership.learners.contains_key(&node)
    }

    /// Awaits an exchange with a peer for at most the configured timeout.
    async fn with_timeout<T>(
        &self,
        action: &str,
        work: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, String> {
        match self.runtime.clock.timeout(self.config.timeout, work).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                Err(format!("{action}: the connection was closed"))
            }
            Ok(Err(error)) => Err(format!("{action}: {error}")),
            Err(_) => Err(format!("{action}: no response within {} ms", self.config.timeout.as_millis())),
        }
    }
}
