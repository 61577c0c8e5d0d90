//! Accepts connections of peers: the handshake, and the checks of the peer's identity.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Weak, atomic::Ordering},
};

use bytes::Bytes;
use quorate_consensus::{
    ids::{DirectoryId, LogIndex, NodeId},
    runtime::{Connection, TaskScope},
};
use tokio::sync::{Semaphore, mpsc};

use super::{
    Event, Inner, Members,
    dial::{cluster_conflict, directory_conflict, principal_conflict},
    exchange::{SendQueue, exchange, send_queue},
    frame::{read_frame, read_preamble, write_frame},
    handshake::{ConnectionType, HANDSHAKE_BYTES_MAX, HandshakeRequest, HandshakeResponse},
    snapshot,
};
use crate::{
    bootstrap::{NodeInfo, Phase},
    config::replace_voter,
    membership::Member,
};

/// Handshakes in progress. Further connections wait.
const HANDSHAKES_MAX: usize = 64;

/// Accepts connections until the transport stops.
pub(super) async fn accept(inner: Arc<Inner>, mut incoming: mpsc::Receiver<(Connection, SocketAddr)>) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let accepting = async {
        while let Some((connection, from)) = incoming.recv().await {
            let Ok(permit) = handshakes.clone().acquire_owned().await else { return };
            let inner_of_one = inner.clone();
            inner.runtime.tasks.spawn(async move {
                let accepted = handshake(&inner_of_one, connection, from).await;
                drop(permit);
                match accepted {
                    Ok(Some((connection, request))) => serve(&inner_of_one, connection, request),
                    Ok(None) => {}
                    Err(problem) => tracing::debug!(%from, problem, "the handshake of a peer has failed"),
                }
            });
        }
    };
    tokio::select! { biased;
        () = inner.runtime.tasks.stopping() => {}
        () = accepting => {}
    }
}

/// Reads the handshake request and responds to it. Returns the connection if the peer may send messages or a snapshot on
/// it.
async fn handshake(
    inner: &Inner,
    mut connection: Connection,
    from: SocketAddr,
) -> Result<Option<(Connection, HandshakeRequest)>, String> {
    inner.with_timeout("handshake", read_preamble(&mut connection)).await?;
    let request = inner.with_timeout("handshake", read_frame(&mut connection, HANDSHAKE_BYTES_MAX)).await?;
    let request = HandshakeRequest::decode(&request).ok_or("its handshake is malformed")?;
    let mut rejection = if inner.runtime.network.verify_peer(from, request.info.node) {
        address_conflict(inner, &request)
    } else {
        Some(principal_conflict(request.info.node))
    };
    if rejection.is_none() {
        update_bootstrap(inner, &request).await?;
        rejection = member_conflict(inner, &request);
    }
    let is_accepted = rejection.is_none() && request.connection_type != ConnectionType::Info;
    let response = HandshakeResponse { info: inner.bootstrap.info(), rejection };
    inner.with_timeout("handshake", write_frame(&mut connection, &response.encode())).await?;
    Ok(is_accepted.then_some((connection, request)))
}

/// Returns why this node is not the one that the peer wants to connect to.
fn address_conflict(inner: &Inner, request: &HandshakeRequest) -> Option<String> {
    let config = &inner.config;
    if request.backend != config.backend {
        return Some(format!("this cluster uses the backend {}, not {}", config.backend, request.backend));
    }
    if request.to != config.node {
        return Some(format!("this is node {}, not node {}", config.node, request.to));
    }
    if request.info.node == config.node {
        return Some(format!("two nodes have the node.id {}; change one of them", config.node));
    }
    let own = inner.bootstrap.info();
    if request.connection_type != ConnectionType::Info
        && let Some(problem) = cluster_conflict(&request.info, &own)
    {
        return Some(problem);
    }
    if request.to_directory.is_some_and(|directory_id| directory_id != config.directory_id) {
        return Some(directory_conflict(&own));
    }
    None
}

async fn update_bootstrap(inner: &Inner, request: &HandshakeRequest) -> Result<(), String> {
    let bootstrap = &inner.bootstrap;
    bootstrap.handle_peer(request.info.clone()).await.map_err(|error| error.to_string())?;
    if let (ConnectionType::Messages, Some(_), Phase::Complete(cluster)) =
        (request.connection_type, request.to_directory, &request.info.phase)
        && request.to_learner
    {
        bootstrap.join(cluster.clone()).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Returns why the peer may not send messages to this node.
fn member_conflict(inner: &Inner, request: &HandshakeRequest) -> Option<String> {
    if request.connection_type == ConnectionType::Info {
        return None;
    }
    let own = inner.bootstrap.info().phase;
    match (&own, &request.info.phase) {
        (Phase::Complete(_), Phase::Complete(_)) => {
            inner.members.lock().conflict(&request.info, request.member_since)
        }
        // The peer knows this directory as a member's, but its consensus directory is empty.
        (Phase::Empty, Phase::Complete(_)) => Some(format!(
            "the consensus directory of node {} is empty, although it is a voter: its votes and entries are lost; restore \
             it, or {}",
            inner.config.node,
            replace_voter(inner.config.node)
        )),
        _ => Some(format!("node {} does not belong to a cluster yet", inner.config.node)),
    }
}

impl Members {
    /// Returns why messages of a node are rejected, according to the membership that this node has applied.
    fn conflict(&self, peer: &NodeInfo, member_since: LogIndex) -> Option<String> {
        match self.membership.member(peer.node) {
            Some(member) if member.directory_id == peer.directory_id => None,
            Some(member) if member_since > member.since => None,
            Some(_) => Some(directory_conflict(peer)),
            // This node may not have applied the entry yet that made the peer a member.
            None if member_since > self.at || self.membership.voters.is_empty() => None,
            None => Some(format!(
                "node {0} is not a member; add it with 'quorate consensus add-voter {0} HOST:PORT'",
                peer.node
            )),
        }
    }
}

/// A connection for messages that a peer has opened.
pub(super) struct Inbound {
    directory_id: DirectoryId,
    member_since: LogIndex,
    /// The endpoint of the peer in its own configuration.
    pub(super) endpoint: Option<String>,
    /// The endpoint of this node that the peer has connected to.
    pub(super) dialled: Option<String>,
    /// `None` if the peer reads no messages on this connection.
    send_queue: Option<SendQueue>,
    scope: TaskScope,
}

impl Inbound {
    /// Returns whether the peer is this member, and not a former one with the same `node.id`.
    pub(super) fn is_from(&self, member: &Member) -> bool {
        self.directory_id == member.directory_id
    }

    pub(super) fn is_bidirectional(&self) -> bool {
        self.send_queue.is_some()
    }

    /// Queues a message on the peer's connection. This reaches a peer whose endpoint, or membership, this node does not know
    /// yet. Returns false if the message was not queued.
    pub(super) fn send(&self, known: Option<&Member>, body: Bytes) -> bool {
        let is_current = known.is_none_or(|member| self.is_from(member) || self.member_since > member.since);
        is_current && self.send_queue.as_ref().is_some_and(|queue| queue.send(body))
    }
}

/// Removes a connection that has ended, unless the peer has connected again and the entry is of the newer connection.
fn remove(inbound: &mut BTreeMap<NodeId, Arc<Inbound>>, node: NodeId, ended: &Weak<Inbound>) {
    if inbound.get(&node).is_some_and(|newest| Weak::ptr_eq(&Arc::downgrade(newest), ended)) {
        inbound.remove(&node);
    }
}

/// Exchanges messages with the peer, or receives its snapshot, in a task that ends when the peer connects again.
fn serve(inner: &Arc<Inner>, connection: Connection, request: HandshakeRequest) {
    let from = request.info.node;
    let scope = inner.runtime.tasks.child();
    let inner_of_one = inner.clone();
    if request.connection_type == ConnectionType::Snapshot {
        if let Some(older) = inner.snapshots_received.lock().insert(from, scope.clone()) {
            older.kill();
        }
        return scope.spawn(async move {
            if let Err(problem) = snapshot::receive(&inner_of_one, from, connection).await {
                tracing::debug!(node = from.0, problem, "failed to receive a snapshot");
            }
        });
    }
    let (send_queue, mut queued) = send_queue();
    let is_bidirectional = request.is_bidirectional;
    let peer = Inbound {
        directory_id: request.info.directory_id,
        member_since: request.member_since,
        endpoint: request.endpoint,
        dialled: request.dialled,
        send_queue: is_bidirectional.then_some(send_queue),
        scope: scope.clone(),
    };
    let peer = Arc::new(peer);
    let own = Arc::downgrade(&peer);
    inner.has_had_inbound.store(true, Ordering::Relaxed);
    if let Some(older) = inner.inbound.lock().insert(from, peer) {
        older.scope.kill();
    }
    scope.spawn(async move {
        let problem =
            exchange(&inner_of_one, from, connection, is_bidirectional.then_some(&mut queued)).await;
        tracing::debug!(node = from.0, problem, "the connection of a peer has ended");
        remove(&mut inner_of_one.inbound.lock(), from, &own);
        if queued.discard() {
            // The receiver is closed only when the backend has stopped.
            let _gone = inner_of_one.events.send(Event::Unreachable(from)).await;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_ends_after_its_peer_connected_again_does_not_remove_the_newer_one() {
        let connection = || {
            Arc::new(Inbound {
                directory_id: DirectoryId::default(),
                member_since: LogIndex(0),
                endpoint: None,
                dialled: None,
                send_queue: None,
                scope: TaskScope::single_threaded(),
            })
        };
        let (older, newer) = (connection(), connection());
        let (older_ended, newer_ended) = (Arc::downgrade(&older), Arc::downgrade(&newer));
        let mut inbound = BTreeMap::from([(NodeId(2), older)]);
        inbound.insert(NodeId(2), newer);
        remove(&mut inbound, NodeId(2), &older_ended);
        assert!(inbound.contains_key(&NodeId(2)));
        remove(&mut inbound, NodeId(2), &newer_ended);
        assert!(inbound.is_empty());
    }
}
