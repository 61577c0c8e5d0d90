//! Followers that must not miss a tombstone which the leader's log cleaner removes.
//!
//! Replicas clean their logs on their own. A follower whose log ends before a removed tombstone may have the record that
//! the tombstone deletes, and would bring it back as a leader. So it must copy the log from its start. While it copies,
//! the leader removes no tombstone that it has not fetched yet.
//!
//! A copy continues with the next leader by its *cleaned end*: the lowest first dirty offset of the logs that it was fetched
//! from, with the leader epoch of the record before it. The copy has no record that a tombstone below this offset deletes.
//! Leaders compute it; the follower keeps it in memory and sends it with each fetch.
//!
//! The marker of a transaction counts as a tombstone. The cleaned end does not cover markers, so a follower with an open
//! transaction does not send it.

use std::time::Duration;

use smallvec::SmallVec;

use crate::{
    ids::{NodeId, Offset},
    runtime::Moment,
};

/// The followers of one leader epoch whose logs have every tombstone that they need.
#[derive(Clone, Debug, Default)]
pub struct TombstoneFollowers(SmallVec<[Follower; 2]>);

#[derive(Clone, Copy, Debug)]
struct Follower {
    node: NodeId,
    /// The offset of its last fetch.
    end: Offset,
    fetched_at: Moment,
}

impl TombstoneFollowers {
    /// Records a fetch from offset `end`, the follower's log end offset. Returns false if the log may lack a removed
    /// tombstone. `removed_end` is the leader's [`Log::removed_tombstones_end`](crate::log::Log::removed_tombstones_end).
    /// `is_cleaned`: the log is empty, or its cleaned end is at least `removed_end`.
    #[must_use]
    pub fn fetched(
        &mut self,
        node: NodeId,
        (end, is_cleaned): (Offset, bool),
        removed_end: Offset,
        now: Moment,
    ) -> bool {
        let last = self.0.iter().position(|follower| follower.node == node).map(|at| self.0.remove(at));
        let has_all = end >= removed_end || is_cleaned || last.is_some_and(|last| end >= last.end);
        if has_all {
            self.0.push(Follower { node, end, fetched_at: now });
        }
        has_all
    }

    /// Returns the offset from which tombstones must stay, since a follower is about to fetch them. Followers without a
    /// fetch for `lag_max` do not count: they copy the log from its start when they return.
    #[must_use]
    pub fn unfetched(&self, now: Moment, lag_max: Duration) -> Offset {
        let live = self.0.iter().filter(|follower| now.since(follower.fetched_at) <= lag_max);
        live.map(|follower| follower.end).min().unwrap_or(Offset(i64::MAX))
    }

    /// Handles the removal of tombstones below `end`.
    pub fn removed(&mut self, end: Offset) {
        self.0.retain(|follower| follower.end >= end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG_MAX: Duration = Duration::from_secs(10);

    fn at(secs: u64) -> Moment {
        Moment::default().plus(Duration::from_secs(secs))
    }

    #[test]
    fn a_follower_that_was_offline_copies_the_log_from_its_start() {
        let mut followers = TombstoneFollowers::default();
        let node = NodeId(2);
        assert!(followers.fetched(node, (Offset(50), false), Offset(0), at(0)));
        assert_eq!(followers.unfetched(at(5), LAG_MAX), Offset(50));
        assert_eq!(
            followers.unfetched(at(11), LAG_MAX),
            Offset(i64::MAX),
            "nothing waits for an absent follower"
        );
        followers.removed(Offset(61));
        assert!(!followers.fetched(node, (Offset(50), false), Offset(61), at(12)));
        assert!(followers.fetched(node, (Offset(0), true), Offset(61), at(13)));
        assert_eq!(followers.unfetched(at(14), LAG_MAX), Offset(0), "tombstones wait for the copy");
        assert!(followers.fetched(node, (Offset(40), false), Offset(61), at(14)));
        assert!(
            !followers.fetched(node, (Offset(30), false), Offset(61), at(15)),
            "its end was lost in a crash"
        );
    }

    #[test]
    fn a_follower_with_all_removed_tombstones_continues_in_a_new_epoch() {
        let mut followers = TombstoneFollowers::default();
        assert!(followers.fetched(NodeId(2), (Offset(61), false), Offset(61), at(0)));
        assert!(!followers.fetched(NodeId(3), (Offset(60), false), Offset(61), at(0)));
    }
}
