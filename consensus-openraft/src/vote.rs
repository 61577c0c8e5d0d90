//! Votes, and their order.
//!
//! A node may be in a term in which it has not voted, as after `Node::end_term`. The log and the messages contain such votes, but
//! openraft's own leader ids always name a node.

use std::{cmp::Ordering, fmt};

use openraft::vote::RaftLeaderId;
use quorate_consensus::ids::Epoch;

/// Stands for a missing candidate, because openraft borrows a node id from every vote. The ids of nodes have 31 bits.
const NO_CANDIDATE: u64 = u64::MAX;

/// A [`LeaderId`], and whether a quorum has granted it (`committed`).
pub(crate) type Vote = openraft::Vote<LeaderId>;

/// A term and the candidate that a node has voted for in it, if any.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct LeaderId {
    pub(crate) term: u64,
    candidate: u64,
}

impl LeaderId {
    pub(crate) fn of(term: u64, voted_for: Option<u64>) -> Self {
        Self { term, candidate: voted_for.unwrap_or(NO_CANDIDATE) }
    }

    pub(crate) fn voted_for(&self) -> Option<u64> {
        (self.candidate != NO_CANDIDATE).then_some(self.candidate)
    }
}

/// openraft replaces a vote only by a greater one. Two candidates of a term are not comparable, so that a node votes once in it.
impl PartialOrd for LeaderId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let rank = |id: &Self| (id.term, id.voted_for().is_some());
        let order = rank(self).cmp(&rank(other));
        (order.is_ne() || self == other).then_some(order)
    }
}

impl PartialEq<Epoch> for LeaderId {
    fn eq(&self, _: &Epoch) -> bool {
        false
    }
}

/// The elected leader of a term, which an epoch identifies, is greater than each candidate of that term.
impl PartialOrd<Epoch> for LeaderId {
    fn partial_cmp(&self, epoch: &Epoch) -> Option<Ordering> {
        Some(self.term.cmp(&epoch.0).then(Ordering::Less))
    }
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.voted_for() {
            Some(node) => write!(f, "node {node} in term {}", self.term),
            None => write!(f, "no candidate in term {}", self.term),
        }
    }
}

impl RaftLeaderId for LeaderId {
    type Term = u64;
    type NodeId = u64;
    type Committed = Epoch;

    fn new(term: u64, candidate: u64) -> Self {
        Self { term, candidate }
    }

    fn term(&self) -> u64 {
        self.term
    }

    fn node_id(&self) -> &u64 {
        &self.candidate
    }

    fn to_committed(&self) -> Epoch {
        Epoch(self.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_votes_once_in_a_term_and_follows_its_leader() {
        let no_candidate = |term| Vote { leader_id: LeaderId::of(term, None), committed: false };
        let ascending =
            [no_candidate(4), Vote::new(4, 2), Vote::new_committed(4, 0), no_candidate(5), Vote::new(5, 0)];
        for (position, vote) in ascending.iter().enumerate() {
            for (other_position, other) in ascending.iter().enumerate() {
                assert_eq!(vote.partial_cmp(other), Some(position.cmp(&other_position)), "{vote}, {other}");
            }
        }
        assert_eq!(Vote::new(4, 2).partial_cmp(&Vote::new(4, 0)), None);
    }
}
