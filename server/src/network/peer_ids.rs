//! Passes the authenticated id of a peer from the controller listener to the consensus backend, which receives only the
//! connection and its address.

use std::{collections::VecDeque, net::SocketAddr};

use parking_lot::Mutex;
use quorate_consensus::ids::NodeId;
use quorate_core::security::{Principal, authorizer::NodePrincipal};

/// Exceeds the connections that wait for the backend or its handshake. One that ends before that leaves its entry.
const ENTRIES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct PeerIds {
    /// `quorate.node.principal`; without it a peer may claim any id.
    pattern: Option<NodePrincipal>,
    ids: Mutex<VecDeque<(SocketAddr, NodeId)>>,
}

impl PeerIds {
    pub(crate) fn new(pattern: Option<NodePrincipal>) -> Self {
        Self { pattern, ids: Mutex::default() }
    }

    /// Records the principal of a new connection. Returns false if it is that of no node.
    pub(crate) fn insert(&self, peer: SocketAddr, principal: &Principal) -> bool {
        let Some(pattern) = &self.pattern else { return true };
        let Some(node) = pattern.node_of(principal).filter(|node| pattern.matches(principal, *node)) else {
            return false;
        };
        let mut ids = self.ids.lock();
        ids.retain(|(address, _)| *address != peer);
        ids.push_front((peer, node));
        ids.truncate(ENTRIES_MAX);
        true
    }

    /// Removes the entry of a connection, and returns whether it permits the claimed id.
    pub(crate) fn verify(&self, peer: SocketAddr, claimed: NodeId) -> bool {
        let mut ids = self.ids.lock();
        let entry = ids.iter().position(|(address, _)| *address == peer).and_then(|at| ids.remove(at));
        self.pattern.is_none() || entry == Some((peer, claimed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_may_claim_only_the_id_of_its_own_principal() {
        let properties = [("quorate.node.principal", "User:n{id}")].into_iter().collect();
        let (ids, peer) =
            (PeerIds::new(NodePrincipal::read(&properties).unwrap()), ([127, 0, 0, 1], 7).into());
        let insert = |name| ids.insert(peer, &Principal::user(name));
        assert!(!insert("admin") && !ids.verify(peer, NodeId(1)));
        let mut of_token = Principal::user("n1");
        of_token.by_token = true;
        assert!(!ids.insert(peer, &of_token));
        assert!(insert("n1") && insert("n2") && !ids.verify(peer, NodeId(1)));
        assert!(insert("n1") && ids.verify(peer, NodeId(1)) && !ids.verify(peer, NodeId(1)));
    }
}
