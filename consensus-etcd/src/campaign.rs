//! A campaign: one transaction that makes a node the leader, opens the epoch and, for the first leader, creates the
//! log.

use bytes::Bytes;
use quorate_consensus::{Chain, Epoch, LogId, LogIndex, NodeId};
use uuid::Uuid;

use crate::{
    log_state::LogState,
    proposal::LeaderTerm,
    storage::{
        Compare, Op, Revision, Txn, TxnResponse,
        keys::Keys,
        records::{Heartbeat, LeaderRecord, Tail, Voters, write_entry, write_epoch, write_id},
    },
};

/// A node that campaigns, in one session.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    pub(crate) endpoint: String,
    /// Random, so that it identifies the session even after a restore that repeats revisions.
    pub(crate) token: Uuid,
    pub(crate) heartbeat: Heartbeat,
    /// `controller.quorum.voters` of this node.
    pub(crate) voters: Voters,
}

impl Candidate {
    /// The record of this candidate as the leader of `epoch`.
    pub(crate) fn leader_record(&self, epoch: Epoch) -> LeaderRecord {
        let (endpoint, heartbeat) = (self.endpoint.clone(), Some(self.heartbeat));
        LeaderRecord { node: self.node, epoch, token: self.token, endpoint, heartbeat }
    }
}

/// The transaction of a campaign and the leadership that it establishes.
#[derive(Clone, Debug)]
pub(crate) struct Campaign {
    pub(crate) txn: Txn,
    pub(crate) log: LogId,
    epoch: Epoch,
    /// The tail after the entry that opens the epoch.
    opening: Tail,
    leader: Bytes,
    keys: Keys,
}

#[derive(Clone, Debug)]
pub(crate) enum CampaignResult {
    Won(LeaderTerm),
    /// Another node has won, or the log state was out of date.
    Lost,
}

impl Campaign {
    /// A campaign for the epoch after the one in `state`. `None` while another node leads, unless the value of the
    /// leader key is one of `dead_leaders`: then that leader has failed and the lease need not expire first. `new_log`
    /// becomes the id of the log if there is none yet.
    pub(crate) fn new(
        keys: &Keys,
        state: &LogState,
        me: &Candidate,
        dead_leaders: [Option<&Bytes>; 2],
        new_log: LogId,
    ) -> Option<Self> {
        let is_vacant = match &state.leader {
            None => Compare::ModRevision(keys.leader(), 0),
            Some((_, held)) if dead_leaders.contains(&Some(held)) => {
                Compare::Value(keys.leader(), held.clone())
            }
            Some(_) => return None,
        };
        let log = state.id.unwrap_or(new_log);
        let epoch = Epoch(state.epoch.0.checked_add(1)?);
        let before = if state.tail.index == LogIndex(0) { Chain::start(log) } else { state.tail.chain };
        let opening = Tail {
            index: LogIndex(state.tail.index.0.checked_add(1)?),
            epoch,
            chain: before.link(epoch, b""),
        };
        let leader = me.leader_record(epoch).write();
        let put = |key, value, lease| Op::Put { key, value, lease };
        let mut compare = vec![
            is_vacant,
            Compare::ModRevision(keys.epoch(), state.epoch_revision),
            Compare::ModRevision(keys.tail(), state.tail_revision),
        ];
        let mut success = vec![
            put(keys.leader(), leader.clone(), Some(me.heartbeat.lease)),
            put(keys.epoch(), write_epoch(epoch), None),
            put(keys.entry(opening.index), write_entry(epoch, opening.chain, b""), None),
            put(keys.tail(), opening.write(), None),
        ];
        if !me.voters.0.is_empty() && state.voters.as_ref() != Some(&me.voters) {
            success.push(put(keys.controllers(), me.voters.write(), None));
        }
        if state.id.is_none() {
            compare.extend([keys.id(), keys.owner()].map(|key| Compare::ModRevision(key, 0)));
            success.push(put(keys.id(), write_id(log), None));
        }
        let failure = vec![Op::Get(Keys::one(keys.leader())), Op::Get(Keys::one(keys.tail()))];
        Some(Self { txn: Txn { compare, success, failure }, log, epoch, opening, leader, keys: keys.clone() })
    }

    /// Evaluates the response. The result is the same whether the first or a repeated request was carried out.
    pub(crate) fn result(&self, response: &TxnResponse) -> CampaignResult {
        let tail_revision =
            if response.succeeded { Some(response.revision) } else { self.committed_earlier(response) };
        match tail_revision {
            Some(tail_revision) => CampaignResult::Won(LeaderTerm {
                epoch: self.epoch,
                opened_at: self.opening.index,
                leader: self.leader.clone(),
                tail: self.opening,
                tail_revision,
                keys: self.keys.clone(),
            }),
            None => CampaignResult::Lost,
        }
    }

    /// The revision at which an earlier request of this campaign was carried out: the leader key has its token, and the
    /// tail is still the opening entry, because only the leader writes to the log.
    fn committed_earlier(&self, response: &TxnResponse) -> Option<Revision> {
        let [leader, tail] = response.gets.as_slice() else { return None };
        let is_leader = leader.first().is_some_and(|held| held.value == self.leader);
        let tail = tail.first().filter(|_| is_leader)?;
        (Tail::read(tail) == Ok(self.opening)).then_some(tail.mod_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::KeyValue;

    fn me() -> Candidate {
        let (endpoint, voters) = ("h:1".to_owned(), Voters([(NodeId(1), "h:1".to_owned())].into()));
        let heartbeat = Heartbeat::new(5, std::time::Duration::from_secs(6));
        Candidate { node: NodeId(1), endpoint, token: Uuid::from_u128(7), heartbeat, voters }
    }

    #[test]
    fn the_first_campaign_creates_the_log_and_later_ones_do_not() {
        let keys = Keys::new("/q", 1);
        let campaign = Campaign::new(&keys, &LogState::default(), &me(), [None; 2], LogId([3; 16])).unwrap();
        let puts = |campaign: &Campaign, key: &str| {
            campaign.txn.success.iter().any(|op| matches!(op, Op::Put { key: put, .. } if *put == key))
        };
        assert!(puts(&campaign, "/q/1/id") && campaign.log == LogId([3; 16]));
        assert!(puts(&campaign, "/q/1/controllers"), "other clusters compare their voters with this key");
        let response = TxnResponse { succeeded: true, revision: 4, gets: vec![] };
        let CampaignResult::Won(won) = campaign.result(&response) else { panic!("not won") };
        assert_eq!((won.epoch, won.opened_at, won.tail_revision), (Epoch(1), LogIndex(1), 4));
        assert_eq!(won.tail.chain, Chain::start(LogId([3; 16])).link(Epoch(1), b""));
        let existing = LogState { id: Some(LogId([4; 16])), epoch: Epoch(6), ..LogState::default() };
        let campaign = Campaign::new(&keys, &existing, &me(), [None; 2], LogId([3; 16])).unwrap();
        assert!(!puts(&campaign, "/q/1/id"));
        assert_eq!((campaign.log, campaign.epoch), (LogId([4; 16]), Epoch(7)));
    }

    #[test]
    fn a_campaign_with_a_lost_response_is_won_unless_another_node_won() {
        let keys = Keys::new("/q", 1);
        let campaign = Campaign::new(&keys, &LogState::default(), &me(), [None; 2], LogId([3; 16])).unwrap();
        let kv = |key: String, value, mod_revision| vec![KeyValue { key, value, mod_revision }];
        let tail = kv(keys.tail(), campaign.opening.write(), 9);
        let gets = vec![kv(keys.leader(), campaign.leader.clone(), 9), tail.clone()];
        let response = TxnResponse { succeeded: false, revision: 12, gets };
        let CampaignResult::Won(won) = campaign.result(&response) else { panic!("not won") };
        assert_eq!(won.tail_revision, 9);
        let gets = vec![kv(keys.leader(), Bytes::from_static(b"other"), 9), tail];
        let response = TxnResponse { succeeded: false, revision: 12, gets };
        assert!(matches!(campaign.result(&response), CampaignResult::Lost));
    }

    #[test]
    fn a_node_campaigns_against_a_dead_leader_and_not_against_a_live_one() {
        let keys = Keys::new("/q", 1);
        let held = LeaderRecord { token: Uuid::from_u128(6), ..me().leader_record(Epoch(1)) };
        let bytes = held.write();
        let state = LogState { leader: Some((held, bytes.clone())), epoch: Epoch(1), ..LogState::default() };
        assert!(Campaign::new(&keys, &state, &me(), [None; 2], LogId([3; 16])).is_none());
        let campaign = Campaign::new(&keys, &state, &me(), [None, Some(&bytes)], LogId([3; 16])).unwrap();
        assert_eq!(campaign.txn.compare.first(), Some(&Compare::Value(keys.leader(), bytes)));
    }
}
