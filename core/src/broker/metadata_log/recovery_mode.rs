//! The state of a node that is started with `--recovery`. It bootstraps no cluster, and the failure of its backend does not end
//! it, so that it can serve its image to a recovery. With an intact log it runs like any other node.

use parking_lot::Mutex;

pub(super) struct RecoveryMode {
    pub(super) is_requested: bool,
    state: Mutex<State>,
}

enum State {
    Running,
    /// The node waits for a recovery, and its backend has not failed.
    Waiting,
    /// The node waits for a recovery, and runs no backend for this reason.
    Blocked(String),
}

impl RecoveryMode {
    pub(super) fn new(is_requested: bool, is_prepared: bool) -> Self {
        let state = if is_requested && !is_prepared { State::Waiting } else { State::Running };
        Self { is_requested, state: Mutex::new(state) }
    }

    pub(super) fn is_waiting(&self) -> bool {
        !matches!(*self.state.lock(), State::Running)
    }

    pub(super) fn problem(&self) -> Option<String> {
        match &*self.state.lock() {
            State::Blocked(reason) => Some(reason.clone()),
            State::Running | State::Waiting => None,
        }
    }

    /// Logs a new reason.
    pub(super) fn wait(&self, reason: &str) {
        let before = std::mem::replace(&mut *self.state.lock(), State::Blocked(reason.to_owned()));
        if !matches!(before, State::Blocked(logged) if logged == reason) {
            tracing::warn!("waiting for a recovery: {reason}");
        }
    }

    pub(super) fn end(&self) {
        *self.state.lock() = State::Running;
    }
}
