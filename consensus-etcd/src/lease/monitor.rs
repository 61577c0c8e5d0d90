//! A candidate's side of the leader's lease: detects a leader that is paused or cut off from etcd.

use quorate_consensus::runtime::Moment;

use crate::{
    shared::Shared,
    storage::{StoreError, keys::Keys, records::Heartbeat},
};

/// Limits the delay after failed and late reads, in election timeouts: the lease of a failed leader has expired by then.
const DELAYS_MAX: u32 = 4;

/// Returns when the leader has stopped renewing its lease although etcd works.
pub(crate) async fn heartbeat_stopped(shared: &Shared, heartbeat: Heartbeat) {
    let clock = &shared.runtime.clock;
    let mut timer = ElectionTimer::new(heartbeat, clock.now());
    loop {
        clock.sleep(heartbeat.interval()).await;
        let lease = read_lease(shared, heartbeat).await.unwrap_or(LeaseState::Unknown);
        if timer.expires(clock.now(), lease) {
            return;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseState {
    Renewed,
    Overdue,
    Unknown,
}

async fn read_lease(shared: &Shared, heartbeat: Heartbeat) -> Result<LeaseState, StoreError> {
    if shared.store.lease_age(heartbeat.lease).await? < heartbeat.overdue_age() {
        return Ok(LeaseState::Renewed);
    }
    // A leader of etcd that has lost its quorum, or whose disk hangs, reports ages but gets or accepts no keep-alives.
    // It serves no linearizable read either.
    shared.store.range(&Keys::one(shared.keys.leader())).await?;
    Ok(LeaseState::Overdue)
}

/// Runs only while this node could have renewed a lease itself. So an outage of etcd, or a stall of a machine that both
/// nodes share, does not count against the leader, and two nodes with bad links do not replace each other in turn.
struct ElectionTimer {
    heartbeat: Heartbeat,
    read_at: Moment,
    deadline: Moment,
}

impl ElectionTimer {
    fn new(heartbeat: Heartbeat, now: Moment) -> Self {
        Self { heartbeat, read_at: now, deadline: now.plus(heartbeat.election_timeout()) }
    }

    /// Records a read of the lease. Returns true if the leader is to be replaced.
    fn expires(&mut self, now: Moment, lease: LeaseState) -> bool {
        let (timeout, grace_period) = (self.heartbeat.election_timeout(), self.heartbeat.grace_period());
        if lease == LeaseState::Unknown || now.since(self.read_at) > self.heartbeat.read_gap_max() {
            // The delays add up: an erratic etcd also serves one node promptly for a while, and not the other.
            self.deadline = self.deadline.max(now).plus(timeout).min(now.plus(timeout * DELAYS_MAX));
        } else if lease == LeaseState::Renewed {
            self.deadline = self.deadline.max(now.plus(grace_period));
        }
        self.read_at = now;
        now >= self.deadline
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns true if the timer expires with the last read and not before. A character is 100 ms: the lease is `r`enewed
    /// or `o`verdue, the read fails (`?`), or none completes (`.`).
    fn expires_at_the_end(reads: &str) -> bool {
        let mut now = Moment::default();
        let mut timer = ElectionTimer::new(Heartbeat::new(1, Duration::from_secs(6)), now);
        let expired = reads.chars().position(|read| {
            now = now.plus(Duration::from_millis(100));
            match read {
                'r' => timer.expires(now, LeaseState::Renewed),
                'o' => timer.expires(now, LeaseState::Overdue),
                '?' => timer.expires(now, LeaseState::Unknown),
                _ => false,
            }
        });
        expired == Some(reads.len() - 1)
    }

    #[test]
    fn the_timer_expires_when_the_lease_is_overdue_for_a_whole_grace_period() {
        assert!(expires_at_the_end("rrrrrrrrrrrrrrrrooooo"));
        assert!(expires_at_the_end("rrrrrrrrrrrrrrrroooorooooro.o.o"));
    }

    #[test]
    fn a_new_leader_and_a_failed_or_late_read_start_the_whole_timeout() {
        for before in ["", "rrrrrrrrrrrrrrrroooo?", "rrrrrrrrrrrrrrrr....o"] {
            assert!(expires_at_the_end(&format!("{before}ooooooooooooooo")), "{before}");
            assert!(expires_at_the_end(&format!("{before}roooooooooooooo")), "{before}");
        }
    }

    #[test]
    fn failed_reads_add_up_to_the_ttl_at_most() {
        assert!(expires_at_the_end(&format!("??{}", "o".repeat(43))));
        assert!(expires_at_the_end(&format!("?????????{}", "o".repeat(60))));
    }
}
