//! Guarantees of the backend that openraft does not give by default.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use openraft::{RaftNetworkFactory as _, RaftNetworkV2 as _, network::RPCOption};
use quorate_consensus::{
    MembershipChange, ProposeError,
    ids::{Epoch, LogIndex, NodeId},
};
use quorate_consensus_kit::{
    membership::Member,
    proposal_limit::ProposalLimit,
    test_cluster::{Backend, SECOND, TestCluster},
};

use super::{BACKEND, settle, settled};
use crate::{
    Openraft,
    network::Network,
    node::Node,
    types::{Payload, from_kit_entry, raft_id},
    vote::{LeaderId, Vote},
};

thread_local! {
    static NODES: RefCell<BTreeMap<NodeId, Weak<OnceLock<Arc<Node>>>>> = RefCell::default();
}

/// A backend whose nodes are accessible through [`node`], without the checks of their handles.
const OBSERVED: Backend = Backend {
    new: |config| {
        let id = config.node;
        let backend = Openraft::new(config)?;
        NODES.with_borrow_mut(|nodes| nodes.insert(id, Arc::downgrade(&backend.node)));
        Ok(Box::new(backend))
    },
    ..BACKEND
};

fn node(id: i32) -> Arc<Node> {
    NODES.with_borrow(|nodes| nodes.get(&NodeId(id))?.upgrade()?.get().cloned()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_proposal_that_reaches_openraft_in_another_epoch_is_not_appended() {
    let (_cluster, leader, epoch) = settle(TestCluster::new(OBSERVED, 1, &[0, 1, 2])).await;
    let (node, data) = (node(leader), Bytes::from_static(b"x"));
    let propose = |epoch| node.propose(epoch, data.clone(), ProposalLimit::default().acquire(&data).unwrap());
    let last = node.storage.log.last().index;
    assert_eq!(propose(Epoch(epoch.0 - 1)).await, Err(ProposeError::NotLeader { hint: None }));
    assert_eq!(propose(epoch).await, Ok(last.next()));
}

/// tokio makes a task yield after 128 operations on channels.
#[tokio::test(start_paused = true)]
async fn the_first_poll_orders_the_proposals_of_a_busy_task() {
    let (cluster, leader, epoch) = settled(2, &[0]).await;
    let running = cluster.running(leader);
    let before = running.status().committed;
    let mut proposals: Vec<_> = (0..300).map(|_| running.propose(epoch, "entry".into())).collect();
    assert!(proposals.iter_mut().all(|proposal| proposal.now_or_never().is_none()));
    while let Some(last) = proposals.pop() {
        assert_eq!(last.await, Ok(LogIndex(before.0 + proposals.len() as u64 + 1)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_term_ends_without_a_vote_during_the_lease_of_its_leader() {
    let (_cluster, _, epoch) = settle(TestCluster::new(OBSERVED, 3, &[0, 1, 2])).await;
    for node in [0, 1, 2].map(node) {
        node.end_term(epoch.0).await.unwrap();
        let durable = node.storage.log.hard_state();
        assert_eq!((durable.term, durable.voted_for), (epoch.0 + 1, None));
        let vote = node.raft.with_raft_state(|state| *state.vote_ref()).await.unwrap();
        assert_eq!(vote.leader_id, LeaderId::of(epoch.0 + 1, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_confirm_a_deposed_leader() {
    let (cluster, leader, epoch) = settle(TestCluster::new(OBSERVED, 4, &[0, 1, 2])).await;
    cluster.compact(leader, cluster.running(leader).status().committed).await;
    let node = node(leader);
    let mut network = Network { peers: node.peers.clone(), buffer: node.buffer.clone() };
    let mut follower = network.new_client(raft_id(NodeId((leader + 1) % 3)), &Member::default()).await;
    let vote = Vote::new_committed(epoch.0, raft_id(NodeId(leader)));
    let mut send = async || {
        let snapshot = node.raft.get_snapshot().await.unwrap().unwrap();
        let sent = follower.full_snapshot(vote, snapshot, std::future::pending(), RPCOption::new(SECOND));
        sent.await.unwrap().vote
    };
    assert_eq!(send().await, vote);
    cluster.running(leader).resign(epoch).await;
    cluster.converge().await;
    assert!(send().await > vote);
}

#[tokio::test(start_paused = true)]
async fn one_voter_is_added_and_removed_by_joint_consensus() {
    let (mut cluster, leader, _) = settle(TestCluster::new(OBSERVED, 5, &[0, 1, 2])).await;
    cluster.add_machine(3);
    cluster.start(3).await;
    let running = cluster.running(leader);
    let before = running.status().committed;
    let add = MembershipChange::Add { node: NodeId(3), endpoint: cluster.endpoint(3) };
    running.change_membership(add).await.unwrap();
    running.change_membership(MembershipChange::Remove(NodeId(3))).await.unwrap();
    let entries = node(leader).storage.log.entries(before.next(), running.status().committed, u64::MAX);
    let voter_counts = |entry| match from_kit_entry(entry)?.payload {
        Payload::Membership(membership) => {
            Some(membership.get_joint_config().iter().map(|voters| voters.len()).collect())
        }
        _ => None,
    };
    let counts: Vec<Vec<usize>> = entries.unwrap().into_iter().filter_map(voter_counts).collect();
    assert_eq!(counts, [&[3][..], &[3, 4], &[4], &[4, 3], &[3]]);
}
