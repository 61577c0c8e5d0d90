//! Campaigns with Pre-Vote (Raft thesis 9.6), in messages that nodes with openraft 0.9 accept too.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use quorate_consensus::{ids::NodeId, runtime::Moment};
use quorate_consensus_kit::membership::Membership;
use tokio::sync::oneshot;

use super::Engine;
use crate::{
    node::Node,
    transport::{Request, Response},
    types::entry_id_at,
};

impl Engine {
    /// Lets the first voter of a new cluster campaign without waiting for the election timeout.
    pub(super) fn expedite_first_election(&self) {
        let membership = self.node.membership();
        if self.state.raft.term == 0 && membership.voters.keys().next() == Some(&self.me) {
            self.node.election_timer.lock().expire(self.state.started);
        }
    }

    /// Requests pre-votes when the election timer has expired.
    pub(super) fn advance_campaign(&mut self, now: Moment) {
        if self.is_leader() || self.state.pre_vote.is_some() {
            return;
        }
        let membership = self.node.membership();
        if !membership.is_voter(self.me, self.directory_id) || !self.is_responsive(now) {
            return;
        }
        let is_only_voter = membership.voters.len() == 1;
        let has_just_started = self.state.started == self.state.reported;
        if !(self.node.election_timer.lock().has_expired(now) || is_only_voter && has_just_started) {
            return;
        }
        if is_only_voter {
            return self.campaign(now);
        }
        self.node.election_timer.lock().draw_timeout(now);
        let (done, pre_vote) = oneshot::channel();
        self.state.pre_vote = Some(pre_vote);
        let (node, me, timeout) = (self.node.clone(), self.me, self.timings.heartbeat * 2);
        self.runtime.tasks.spawn(async move {
            // The engine may have ended.
            let _gone = done.send(request_pre_votes(node, me, membership, timeout).await);
        });
    }

    /// Campaigns if a quorum has granted its pre-votes, unless this node has found a leader or voted meanwhile.
    pub(super) fn complete_pre_vote(&mut self, is_granted: bool, now: Moment) {
        self.state.pre_vote = None;
        if !self.node.election_timer.lock().grants_pre_vote(now) {
            return;
        }
        if is_granted && !self.node.election_timer.lock().is_suppressed(now) {
            self.campaign(now);
        } else {
            self.node.election_timer.lock().retry_pre_vote(now);
        }
    }

    /// Returns the next tick, or the expiry of the election timer before it: campaigns that are rounded to ticks collide.
    pub(super) fn next_wake_up(&self, now: Moment) -> Moment {
        let expiry = self.node.election_timer.lock().expiry();
        if expiry > now { expiry.min(self.state.next_tick) } else { self.state.next_tick }
    }

    fn campaign(&mut self, now: Moment) {
        if self.is_leader() || !self.is_responsive(now) {
            return;
        }
        self.node.election_timer.lock().draw_timeout(now);
        let raft = self.node.raft.clone();
        self.runtime.tasks.spawn(async move {
            // The metrics report an openraft that has ended.
            let _ended = raft.trigger().elect(false).await;
        });
    }
}

/// Returns whether a majority would vote for this node.
async fn request_pre_votes(node: Arc<Node>, me: NodeId, membership: Membership, timeout: Duration) -> bool {
    let needed = membership.voters.len() / 2;
    let last = entry_id_at(node.storage.log.last());
    let others = membership.voters.keys().filter(|voter| **voter != me);
    let mut responses: FuturesUnordered<_> =
        others.map(|voter| node.peers.request(*voter, Request::PreVote(last), timeout)).collect();
    let mut granted = 0;
    while granted < needed {
        match responses.next().await {
            Some(Some(Response::PreVote(true))) => granted += 1,
            Some(_) => {}
            None => return false,
        }
    }
    true
}
