//! Logs the readiness of a node and what it waits for.

use std::time::Duration;

use quorate_consensus::runtime::{Clock, TaskScope};
use tracing::{info, warn};

use super::readiness::{Readiness, State};

const LOGGER: &str = "quorate::readiness_log";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A node that is not ready for fewer polls is not logged: that is an ordinary start or election.
const NOT_READY_POLLS_MIN: u32 = 4;
/// A reason may change all the time, as it can contain a duration. So many lines may be logged in a row, then one in each
/// [`REPEAT_POLLS`].
const BURST_MAX: u32 = 8;
/// Polls in a minute, after which a reason is logged again.
const REPEAT_POLLS: u32 = 240;

/// Logs changes of the readiness until `scope` stops.
pub(crate) fn spawn(readiness: impl Fn() -> Readiness + Send + 'static, scope: &TaskScope) {
    let tasks = scope.clone();
    scope.spawn(async move {
        let mut log = ReadinessLog::default();
        let clock = Clock::system();
        loop {
            tokio::select! { biased;
                () = tasks.stopping() => return,
                () = clock.sleep(POLL_INTERVAL) => {}
            }
            match log.next_line(&readiness()) {
                Some(Line::Ready) => info!(target: LOGGER, "ready"),
                Some(Line::NotReady(reason)) => warn!(target: LOGGER, "not ready: {reason}"),
                None => {}
            }
        }
    });
}

#[derive(Debug, PartialEq, Eq)]
enum Line {
    Ready,
    NotReady(String),
}

/// Selects the lines to log: the first poll at which the node is ready, and lasting reasons why it is not, once a minute.
#[derive(Debug, Default)]
struct ReadinessLog {
    logged_reason: Option<String>,
    polls_since_logged: u32,
    is_ready_logged: bool,
    polls_not_ready: u32,
    /// Polls until [`BURST_MAX`] lines may be logged in a row again.
    polls_until_full_burst: u32,
}

impl ReadinessLog {
    fn next_line(&mut self, now: &Readiness) -> Option<Line> {
        self.polls_until_full_burst = self.polls_until_full_burst.saturating_sub(1);
        if now.ready {
            self.polls_not_ready = 0;
            self.logged_reason = None;
            return (!std::mem::replace(&mut self.is_ready_logged, true)).then_some(Line::Ready);
        }
        // A shutdown and a fatal error are logged by the code that ends the process.
        let reason = now.reason.clone().filter(|_| !matches!(now.state, State::Stopping | State::Fatal))?;
        self.polls_not_ready = self.polls_not_ready.saturating_add(1);
        self.polls_since_logged = self.polls_since_logged.saturating_add(1);
        let is_logged =
            self.logged_reason.as_ref() == Some(&reason) && self.polls_since_logged < REPEAT_POLLS;
        if self.polls_not_ready < NOT_READY_POLLS_MIN || is_logged {
            return None;
        }
        self.is_ready_logged = false;
        if self.polls_until_full_burst > (BURST_MAX - 1) * REPEAT_POLLS {
            return None;
        }
        self.polls_until_full_burst += REPEAT_POLLS;
        (self.logged_reason, self.polls_since_logged) = (Some(reason.clone()), 0);
        Some(Line::NotReady(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::readiness::{Progress, readiness};
    use quorate_consensus::ids::NodeId;

    fn response(ready: bool, reason: &str) -> Readiness {
        let mut response = readiness(NodeId(1), &Progress::default());
        (response.ready, response.reason) = (ready, Some(reason.to_owned()));
        response
    }

    #[test]
    fn a_lasting_reason_is_logged_once_a_minute_and_a_new_one_at_once() {
        let mut log = ReadinessLog::default();
        let mut lines = |reason, times| {
            (0..times).filter_map(|_| log.next_line(&response(false, reason))).collect::<Vec<_>>()
        };
        assert_eq!(lines("node 3", 3), []);
        assert_eq!(lines("node 3", 9), [Line::NotReady("node 3".to_owned())]);
        assert_eq!(lines("node 2", 2), [Line::NotReady("node 2".to_owned())]);
        assert_eq!(lines("node 2", 10 * REPEAT_POLLS).len(), 10);
    }

    #[test]
    fn a_reason_that_always_changes_does_not_fill_the_log() {
        let mut log = ReadinessLog::default();
        let hour = 60 * REPEAT_POLLS;
        let lines =
            (0..hour).filter_map(|age| log.next_line(&response(false, &format!("silent for {age} s"))));
        assert_eq!(u32::try_from(lines.count()), Ok(60 + BURST_MAX - 1));
    }

    #[test]
    fn readiness_is_logged_and_short_interruptions_are_not() {
        let mut log = ReadinessLog::default();
        assert_eq!(log.next_line(&response(true, "")), Some(Line::Ready));
        assert_eq!(log.next_line(&response(false, "an election")), None);
        assert_eq!(log.next_line(&response(true, "")), None);
        for _ in 0..NOT_READY_POLLS_MIN {
            log.next_line(&response(false, "an election"));
        }
        assert_eq!(log.next_line(&response(true, "")), Some(Line::Ready));
    }
}
