//! Sends requests to the other nodes, and matches their responses by an id.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use tokio::sync::oneshot;

use crate::{
    config::Shared,
    transport::{Message, Request, Response, encode},
};

pub(crate) struct Peers {
    pub(crate) shared: Arc<Shared>,
    pub(crate) pending: PendingRequests,
    /// The last entry that each peer has acknowledged to this node, with the newest epoch in which it did. The key has the
    /// entry that added the peer.
    pub(crate) acknowledged: Mutex<BTreeMap<(NodeId, LogIndex), (Epoch, LogIndex)>>,
    /// Snapshots that are being sent, one to a peer. Each sender receives whether the peer has installed it.
    pub(crate) snapshots_sent: Mutex<BTreeMap<NodeId, oneshot::Sender<bool>>>,
    /// True while this node sends no AppendEntries as leader, so that the followers can elect another one.
    pub(crate) is_replication_paused: AtomicBool,
}

impl Peers {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            pending: PendingRequests::default(),
            acknowledged: Mutex::default(),
            snapshots_sent: Mutex::default(),
            is_replication_paused: AtomicBool::new(false),
        }
    }

    /// Sends a request. Returns `None` if the peer is not connected or does not respond in time.
    pub(crate) async fn request(&self, to: NodeId, request: Request, timeout: Duration) -> Option<Response> {
        let pending = self.pending.add(to);
        if !self.send(to, pending.id, &Message::Request(request)) {
            return None;
        }
        self.shared.clock.timeout(timeout, pending.response()).await.ok().flatten()
    }

    /// Sends a message. Returns false if it was not queued.
    pub(crate) fn send(&self, to: NodeId, id: u64, message: &Message) -> bool {
        let is_queued = self.shared.transport.send(to, encode(id, message));
        if is_queued && matches!(message, Message::Request(_)) {
            self.shared.transport.count_request();
        }
        is_queued
    }
}

/// Requests without a response.
#[derive(Default)]
pub(crate) struct PendingRequests(Mutex<RequestsById>);

#[derive(Default)]
struct RequestsById {
    last_id: u64,
    requests: BTreeMap<u64, (NodeId, oneshot::Sender<Response>)>,
}

/// A request without a response. Dropping it discards the response.
struct PendingRequest<'a> {
    requests: &'a PendingRequests,
    id: u64,
    response: oneshot::Receiver<Response>,
}

impl PendingRequests {
    fn add(&self, to: NodeId) -> PendingRequest<'_> {
        let (sender, response) = oneshot::channel();
        let mut state = self.0.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.requests.insert(id, (to, sender));
        PendingRequest { requests: self, id, response }
    }

    /// Passes a response to the sender of the request. A late one, or one of another node, is discarded.
    pub(crate) fn complete(&self, from: NodeId, id: u64, response: Response) {
        let requests = &mut self.0.lock().requests;
        if requests.get(&id).is_some_and(|(to, _)| *to == from)
            && let Some((_, sender)) = requests.remove(&id)
        {
            // The sender of the request may have stopped waiting.
            let _gone = sender.send(response);
        }
    }

    /// Fails the requests to a node, because messages to it were lost.
    pub(crate) fn fail(&self, node: NodeId) {
        self.0.lock().requests.retain(|_, (to, _)| *to != node);
    }
}

impl PendingRequest<'_> {
    /// Returns `None` if the request has failed.
    async fn response(mut self) -> Option<Response> {
        (&mut self.response).await.ok()
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.requests.0.lock().requests.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(1);

    #[tokio::test]
    async fn only_the_first_response_of_the_requested_node_counts() {
        let pending = PendingRequests::default();
        let (first, second) = (pending.add(PEER), pending.add(PEER));
        let id = first.id;
        pending.complete(NodeId(2), id, Response::TermEnded);
        pending.complete(PEER, id, Response::PreVote(true));
        pending.complete(PEER, id, Response::PreVote(false));
        assert!(matches!(first.response().await, Some(Response::PreVote(true))));
        pending.fail(NodeId(2));
        assert_eq!(pending.0.lock().requests.len(), 1);
        pending.fail(PEER);
        assert!(second.response().await.is_none());
    }

    #[test]
    fn a_dropped_request_is_removed() {
        let pending = PendingRequests::default();
        drop(pending.add(PEER));
        assert!(pending.0.lock().requests.is_empty());
    }
}
