//! The election timer, as a pure function of time.
//!
//! It replaces openraft's timer, whose campaigns would begin without the pre-votes of `engine::campaign`. It draws a new timeout
//! after each contact with a leader, and expires early if the leader's process has ended.

use std::time::Duration;

use quorate_consensus::runtime::{Moment, Rng};
use quorate_consensus_kit::config::Timings;

pub(crate) struct ElectionTimer {
    timings: Timings,
    rng: Rng,
    /// The last contact with a leader, or with a candidate that has received this node's vote. At first, the start of this node.
    last_contact: Moment,
    has_contact: bool,
    /// Set if the leader has refused a connection since the last contact.
    is_leader_refusing: bool,
    deadline: Moment,
    suppressed_until: Moment,
}

impl ElectionTimer {
    pub(crate) fn new(timings: Timings, rng: Rng, now: Moment) -> Self {
        let mut timer = Self {
            timings,
            rng,
            last_contact: now,
            has_contact: false,
            is_leader_refusing: false,
            deadline: now,
            suppressed_until: now,
        };
        timer.draw_timeout(now);
        timer
    }

    /// Records contact with a leader, or a vote for a candidate.
    pub(crate) fn record_contact(&mut self, now: Moment) {
        self.last_contact = now;
        self.has_contact = true;
        self.is_leader_refusing = false;
        self.draw_timeout(now);
    }

    /// Records that the leader has refused a connection. Unless its next heartbeat arrives, the timer expires early: after
    /// `candidates_before` other voters, each of which has time for its election, so that they do not split the votes.
    pub(crate) fn record_refusal(&mut self, now: Moment, candidates_before: usize) {
        if std::mem::replace(&mut self.is_leader_refusing, true) {
            return;
        }
        let heartbeat = self.timings.heartbeat;
        let stagger = heartbeat.saturating_mul(u32::try_from(candidates_before).unwrap_or(u32::MAX));
        // Within a tick the other voters detect the refusal too.
        let turn = now.max(self.last_contact.plus(heartbeat)).plus(self.timings.tick() + stagger);
        self.deadline = self.deadline.min(turn);
    }

    /// Returns whether the leader's process has ended: it refuses connections, and has sent no heartbeat either.
    pub(crate) fn has_leader_ended(&self, now: Moment) -> bool {
        self.is_leader_refusing && self.contact_age(now) >= self.timings.heartbeat
    }

    /// Returns whether the last contact still shows a running leader.
    pub(crate) fn has_leader(&self, now: Moment) -> bool {
        self.contact_age(now) <= self.timings.election_max && !self.has_leader_ended(now)
    }

    /// Draws a new timeout for the next campaign.
    pub(crate) fn draw_timeout(&mut self, now: Moment) {
        let Timings { election_min, election_max, .. } = self.timings;
        let span = millis(election_max.saturating_sub(election_min));
        self.deadline = now.plus(election_min + Duration::from_millis(self.rng.below(span)));
    }

    /// Makes the timer expire at once.
    pub(crate) fn expire(&mut self, now: Moment) {
        self.deadline = now;
    }

    pub(crate) fn has_expired(&self, now: Moment) -> bool {
        now >= self.expiry()
    }

    pub(crate) fn expiry(&self) -> Moment {
        self.deadline.max(self.suppressed_until)
    }

    /// Schedules the next pre-vote after the others have rejected one, or after a split vote.
    pub(crate) fn retry_pre_vote(&mut self, now: Moment) {
        let jitter = Duration::from_millis(self.rng.below(millis(self.timings.heartbeat)));
        self.deadline = now.plus(self.timings.heartbeat + jitter);
    }

    /// Leaves a node that has received this node's pre-vote a tick to request its vote. If both have requested pre-votes at
    /// once, only the one with precedence campaigns.
    pub(crate) fn record_pre_vote(&mut self, now: Moment, has_precedence: bool) {
        let until = now.plus(self.timings.tick());
        self.deadline = self.deadline.max(until);
        if has_precedence {
            self.suppress_campaign(until);
        }
    }

    pub(crate) fn is_suppressed(&self, now: Moment) -> bool {
        now < self.suppressed_until
    }

    /// Does not campaign before `until`.
    pub(crate) fn suppress_campaign(&mut self, until: Moment) {
        self.suppressed_until = self.suppressed_until.max(until);
    }

    /// Returns whether this node may vote for another one: it has had no contact with a leader for an election timeout, or the
    /// leader has ended.
    pub(crate) fn grants_pre_vote(&self, now: Moment) -> bool {
        !self.has_contact || self.contact_age(now) >= self.timings.election_min || self.has_leader_ended(now)
    }

    fn contact_age(&self, now: Moment) -> Duration {
        now.since(self.last_contact)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn a_node_with_a_leader_neither_campaigns_nor_grants_a_pre_vote() {
        let mut timer = ElectionTimer::new(Timings::default(), Rng::seeded(1), at(0));
        assert!(timer.grants_pre_vote(at(0)), "it has had no leader yet");
        timer.record_contact(at(0));
        for heartbeat in 0..100 {
            let before_next = at(heartbeat * 100 + 99);
            assert!(!timer.has_expired(before_next) && !timer.grants_pre_vote(before_next));
            timer.record_contact(at(heartbeat * 100 + 100));
        }
        assert!(!timer.has_expired(at(10_499)) && !timer.grants_pre_vote(at(10_499)));
        assert!(timer.grants_pre_vote(at(10_500)) && timer.has_expired(at(11_000)));
    }

    #[test]
    fn a_refused_connection_counts_only_without_a_heartbeat() {
        let mut timer = ElectionTimer::new(Timings::default(), Rng::seeded(1), at(0));
        timer.record_contact(at(0));
        timer.record_refusal(at(10), 1);
        assert!(!timer.grants_pre_vote(at(99)) && timer.grants_pre_vote(at(100)));
        assert_eq!(timer.expiry(), at(250));
        timer.record_contact(at(100));
        assert!(timer.has_leader(at(599)) && !timer.grants_pre_vote(at(599)) && !timer.has_expired(at(599)));
    }

    #[test]
    fn two_nodes_that_campaign_at_once_do_not_always_collide() {
        let rng = Rng::seeded(7);
        let mut timers = [0, 1].map(|_| ElectionTimer::new(Timings::default(), rng.clone(), at(0)));
        let apart = (0..10).filter(|round| {
            timers.iter_mut().for_each(|timer| timer.draw_timeout(at(round * 1000)));
            let [one, other] = timers.each_ref().map(|timer| timer.deadline);
            one.since(other).max(other.since(one)) > Duration::from_millis(50)
        });
        assert!(apart.count() > 3);
    }

    #[test]
    fn a_node_that_has_stepped_down_votes_and_does_not_campaign() {
        let mut timer = ElectionTimer::new(Timings::default(), Rng::seeded(1), at(0));
        timer.suppress_campaign(at(3000));
        assert!(!timer.has_expired(at(2999)) && timer.has_expired(at(3000)));
        assert!(timer.grants_pre_vote(at(600)));
        timer.retry_pre_vote(at(3000));
        assert!(!timer.has_expired(at(3099)) && timer.has_expired(at(3200)));
    }
}
