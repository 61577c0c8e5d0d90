//! Ends this node's leadership.
//!
//! Nodes with openraft 0.9 have no message for openraft's transfer of leadership. But as in any Raft library a leader steps down
//! when it receives a higher term, and a voter that receives one may vote for another candidate at once. The leader therefore sends
//! to itself and to the others that the next term has begun, in which no node has voted, and then requests that the voter with the
//! longest log campaigns in it. The votes themselves depend on logs and terms, as always.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use quorate_consensus::{
    ids::{Epoch, LogIndex, NodeId},
    runtime::Moment,
};
use tokio::sync::oneshot;

use super::{Engine, state::LeadershipTransfer};
use crate::{node::Node, transport::Request};

impl Engine {
    /// Transfers leadership where a request demands it.
    pub(super) fn advance_step_down(&mut self, now: Moment) {
        let leading = self.is_leader().then_some(Epoch(self.state.raft.term));
        let must_step_down = self.state.commands.must_step_down(leading);
        if leading.is_none() {
            self.state.transfer = None;
        } else if must_step_down || self.state.transfer.is_some() {
            self.transfer_leadership(now);
        }
        self.node.is_transferring.store(self.state.transfer.is_some(), Ordering::Relaxed);
    }

    /// Transfers leadership to the best successor as soon as it has the whole log, or after a limited time.
    pub(super) fn transfer_leadership(&mut self, now: Moment) {
        let new = LeadershipTransfer { since: now, is_ending_term: false };
        let transfer = self.state.transfer.get_or_insert(new);
        let elapsed = now.since(transfer.since);
        let is_ending_term = transfer.is_ending_term;
        // If this node is still the leader after this time, the disk hangs or messages were lost: the requests are repeated.
        if is_ending_term && elapsed < self.timings.election_max {
            return;
        }
        let successor = self.successor();
        let has_whole_log = successor.is_none_or(|(matched, _)| matched >= self.state.raft.last);
        if !has_whole_log && elapsed < self.timings.election_min {
            return;
        }
        self.state.transfer = Some(LeadershipTransfer { since: now, is_ending_term: true });
        let suppressed_until = now.plus(self.timings.election_max * 3);
        self.node.election_timer.lock().suppress_campaign(suppressed_until);
        let voters = self.node.membership().voters;
        let end = EndOfTerm {
            term: self.state.raft.term,
            successor: successor.map(|(_, node)| node),
            others: voters.into_keys().filter(|node| *node != self.me).collect(),
            timeout: self.timings.heartbeat * 2,
        };
        let (done, ending_term) = oneshot::channel();
        self.state.ending_term = Some(ending_term);
        let ending = end_term(self.node.clone(), end);
        self.runtime.tasks.spawn(async move {
            ending.await;
            // The engine may have ended.
            let _gone = done.send(());
        });
    }

    /// Returns the voter with the longest log among those with a recent message, and its last entry.
    fn successor(&self) -> Option<(LogIndex, NodeId)> {
        let now = self.runtime.clock.now();
        let contacts = self.shared.engine.lock().contacts.clone();
        let is_reachable =
            |node: &NodeId| contacts.get(node).is_some_and(|at| now.since(*at) < self.timings.election_min);
        let voters = self.node.membership().voters;
        let others = voters.keys().filter(|node| **node != self.me && is_reachable(node));
        others.filter_map(|node| Some((*self.state.raft.matched.get(node)?, *node))).max()
    }

    /// Returns whether requests that end this node's term are in progress.
    pub(super) fn is_ending_term(&mut self) -> bool {
        let pending = Err(oneshot::error::TryRecvError::Empty);
        self.state.ending_term.as_mut().is_some_and(|ending| ending.try_recv() == pending)
    }
}

struct EndOfTerm {
    term: u64,
    successor: Option<NodeId>,
    others: Vec<NodeId>,
    timeout: Duration,
}

async fn end_term(node: Arc<Node>, end: EndOfTerm) {
    let EndOfTerm { term, successor, others, timeout } = end;
    let request =
        |to: NodeId, campaign: bool| node.peers.request(to, Request::EndTerm { term, campaign }, timeout);
    let followers = others.into_iter().filter(|node| Some(*node) != successor);
    let requests = join_all(followers.map(|node| request(node, false)));
    // A follower that is not reached waits for the election timeout, as after a crash.
    let _reached = tokio::join!(requests, node.end_term(term));
    let last = node.storage.log.last().index;
    if let Some(successor) = successor
        && request(successor, true).await.is_some()
    {
        // The successor may need this node's vote, so a shutdown waits for the first entry of the next epoch.
        let mut progress = node.shared.progress.subscribe();
        let opened = progress.wait_for(|progress| progress.committed > last);
        let _in_time = node.shared.clock.timeout(node.shared.timings.election_min, opened).await.is_ok();
    }
}
