//! Tests of the backend with a simulated clock, network and disk.
//!
//! Their runs cannot be replayed from the seed: openraft's tasks share `watch` channels, whose receivers tokio wakes in random order.

mod failover;
mod group_commit;
mod protocol;
mod storage_suite;

use bytes::Bytes;
use openraft::raft::VoteRequest;
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::test_cluster::{Backend, SECOND, TestCluster};

use crate::{
    Openraft,
    transport::{Message, Request, Response, decode, encode},
    types::{entry_id, raft_id},
    vote::Vote,
};

const BACKEND: Backend = Backend {
    name: "openraft",
    new: |config| Ok(Box::new(Openraft::new(config)?)),
    encode_vote_request,
    decode_vote_response,
};

fn encode_vote_request(from: NodeId, term: u64) -> Bytes {
    let last_log_id = entry_id(Epoch(term - 1), LogIndex(99));
    let request = VoteRequest::new(Vote::new(term, raft_id(from)), last_log_id);
    encode(term, &Message::Request(Request::Vote(request)))
}

fn decode_vote_response(body: Bytes, from: NodeId, _: NodeId, term: u64) -> Option<bool> {
    match decode(body, from).unwrap() {
        (id, Message::Response(Response::Vote(response))) if id == term => Some(response.vote_granted),
        _ => None,
    }
}

quorate_consensus_kit::cluster_tests!(BACKEND);

/// Starts a cluster, and waits until its nodes are connected and idle. Returns its leader and epoch too.
async fn settled(seed: u64, voters: &[i32]) -> (TestCluster, i32, Epoch) {
    settle(TestCluster::new(BACKEND, seed, voters)).await
}

async fn settle(mut cluster: TestCluster) -> (TestCluster, i32, Epoch) {
    cluster.start_all().await;
    cluster.commit("before").await;
    cluster.clock.sleep(SECOND).await;
    let (leader, epoch) = cluster.elected(SECOND).await;
    (cluster, leader, epoch)
}

/// Proposes one entry after the other until one fails.
async fn propose_in_turn(cluster: &TestCluster, leader: i32, epoch: Epoch, client: u32) {
    for number in 0.. {
        let data = format!("entry {number} of client {client}");
        let Ok(index) = cluster.running(leader).propose(epoch, data.clone().into()).await else { return };
        cluster.record_acknowledged(index, data);
    }
}
