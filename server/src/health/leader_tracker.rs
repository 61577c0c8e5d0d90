//! Tracks the active controller as seen by this node, and the time without one.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_client::status::LeaderChange;
use quorate_consensus::{
    Leader, LeaderEvents,
    ids::{Epoch, NodeId},
    runtime::{Clock, Moment, TaskScope},
};

/// Enough for the rolling restarts of a day, and for the pattern of an unstable quorum.
const HISTORY_MAX: usize = 50;

/// The active controller, as seen by this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderStatus {
    /// The active controller; `None` without one, or while this node cannot reach the quorum.
    pub(crate) leader: Option<NodeId>,
    pub(crate) epoch: Epoch,
    /// The number of leader changes since the start of this node.
    pub(crate) changes: u64,
    /// The time since the loss of the last active controller; `None` while there is one.
    pub(crate) leaderless: Option<Duration>,
    /// The time without an active controller before the present one; for the first one, since the start of this node.
    pub(crate) last_gap: Duration,
}

/// Derives [`LeaderStatus`] from the leader events of the consensus backend.
#[derive(Clone, Debug)]
pub(crate) struct LeaderTracker {
    node: NodeId,
    clock: Clock,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    status: LeaderStatus,
    since: Moment,
    history: VecDeque<LeaderChange>,
}

impl LeaderTracker {
    pub(crate) fn new(node: NodeId, clock: Clock) -> Self {
        let state = State { status: LeaderStatus::default(), since: clock.now(), history: VecDeque::new() };
        Self { node, clock, state: Arc::new(Mutex::new(state)) }
    }

    /// Processes `events` until the backend stops.
    pub(crate) fn follow(&self, mut events: LeaderEvents, scope: &TaskScope) {
        let tracker = self.clone();
        let tasks = scope.clone();
        scope.spawn(async move {
            loop {
                let event = tokio::select! { biased;
                    () = tasks.stopping() => return,
                    event = events.next() => event,
                };
                let Some(event) = event else { return };
                let leader = match event.leader {
                    Leader::Unknown => None,
                    Leader::Other(node) => Some(node),
                    Leader::Me { .. } => Some(tracker.node),
                };
                tracker.record(event.epoch, leader);
            }
        });
    }

    fn record(&self, epoch: Epoch, leader: Option<NodeId>) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let previous = state.status.leader;
        state.status.epoch = epoch;
        state.status.leader = leader;
        match (previous, leader) {
            (None, Some(_)) => {
                state.status.last_gap = now.since(state.since);
                state.status.changes += 1;
            }
            // The new leader was seen before the old one was lost.
            (Some(_), Some(_)) => {
                state.status.last_gap = Duration::ZERO;
                state.status.changes += 1;
            }
            (Some(_), None) => {}
            // Failed elections belong to the gap.
            (None, None) => return,
        }
        let LeaderStatus { changes, last_gap, .. } = state.status;
        if state.history.len() == HISTORY_MAX {
            state.history.pop_front();
        }
        state.history.push_back(LeaderChange {
            at_ms: self.clock.wall_ms(),
            epoch: epoch.0,
            leader: leader.map(|leader| leader.0),
            gap_ms: (leader.is_some() && changes > 1).then_some(last_gap.as_millis() as u64),
        });
        if previous.is_some() != leader.is_some() {
            state.since = now;
        }
    }

    /// The latest elections and losses of the active controller, the oldest first.
    pub(crate) fn history(&self) -> Vec<LeaderChange> {
        self.state.lock().history.clone().into()
    }

    pub(crate) fn now(&self) -> LeaderStatus {
        let state = self.state.lock();
        let leaderless = state.status.leader.is_none().then(|| self.clock.now().since(state.since));
        LeaderStatus { leaderless, ..state.status }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_gap_is_measured_from_the_loss_of_one_leader_to_the_next() {
        let tracker = LeaderTracker::new(NodeId(1), Clock::simulated(0).0);
        let clock = tracker.clock.clone();
        clock.sleep(Duration::from_millis(300)).await;
        assert_eq!(tracker.now().leaderless, Some(Duration::from_millis(300)));
        tracker.record(Epoch(1), Some(NodeId(2)));
        assert_eq!(
            (tracker.now().leader, tracker.now().last_gap),
            (Some(NodeId(2)), Duration::from_millis(300))
        );
        clock.sleep(Duration::from_secs(9)).await;
        tracker.record(Epoch(1), None);
        clock.sleep(Duration::from_millis(700)).await;
        tracker.record(Epoch(2), None);
        tracker.record(Epoch(2), Some(NodeId(1)));
        let now = tracker.now();
        assert_eq!((now.last_gap, now.changes, now.leaderless), (Duration::from_millis(700), 2, None));
        tracker.record(Epoch(3), Some(NodeId(2)));
        assert_eq!((tracker.now().last_gap, tracker.now().changes), (Duration::ZERO, 3));
        let history: Vec<_> = tracker.history().iter().map(|change| (change.leader, change.gap_ms)).collect();
        assert_eq!(history, [(Some(2), None), (None, None), (Some(1), Some(700)), (Some(2), Some(0))]);
    }

    #[test]
    fn the_history_keeps_the_latest_changes() {
        let tracker = LeaderTracker::new(NodeId(1), Clock::system());
        (1..=60).for_each(|epoch| tracker.record(Epoch(epoch), Some(NodeId(1))));
        assert!(tracker.history().iter().map(|change| change.epoch).eq(11..=60));
    }
}
