//! Followers with slow disks. They stay out of the ISR while it has two members and `min.insync.replicas` without them. They
//! keep fetching, so that they join at once when the partition needs them.
//!
//! The leader decides which of them it can spare, because only it has the lag of the other followers.

use super::{Follower, LeaderState};
use crate::{
    ids::{NodeId, Offset},
    metadata::image::Nodes,
};

impl LeaderState {
    pub(crate) fn set_demoted(&mut self, demoted: &[NodeId]) {
        self.followers.iter_mut().for_each(|follower| follower.is_demoted = demoted.contains(&follower.node));
    }

    fn isr_floor(&self) -> usize {
        self.min_isr().max(2)
    }

    /// Returns whether a follower outside of the ISR should join it. An empty one delays nothing, and becomes dormant only then.
    pub(super) fn is_wanted(&self, follower: &Follower) -> bool {
        follower.is_eligible()
            && (!follower.is_demoted
                || follower.end == Some(Offset(0))
                || self.in_sync.staying() < self.isr_floor())
    }

    /// Adds the demoted members that an acknowledgement would wait for to those `leaving` the ISR.
    pub(super) fn add_demoted(&self, leaving: &mut Nodes, ack_end: Offset) {
        let members = self.in_sync.current();
        for follower in self.followers.iter().filter(|follower| follower.is_demoted) {
            if follower.end.is_some_and(|end| end < ack_end)
                && members.contains(&follower.node)
                && !leaving.contains(&follower.node)
                && members.len() - leaving.len() > self.isr_floor()
            {
                leaving.push(follower.node);
            }
        }
    }
}
