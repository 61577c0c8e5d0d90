//! The state of a node that is started with `--recovery`. It bootstraps no cluster, and the failure of its backend does not end
//! it, so that it can serve its image to a recovery. With an intact log it runs like any other node.

use parking_lot::Mutex;

pub(super) struct RecoveryMode {
    pub(super) is_requested: bool,
    /// `Some` while the node waits, with the reason why it runs no backend.
    waiting: Mutex<Option<Option<String>>>,
}

impl RecoveryMode {
    pub(super) fn new(is_requested: bool, is_prepared: bool) -> Self {
        Self { is_requested, waiting: Mutex::new((is_requested && !is_prepared).then_some(None)) }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.lock().is_some()
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.waiting.lock().clone().flatten()
    }

    /// Logs a new reason.
    pub(super) fn wait(&self, reason: &str) {
        if self.waiting.lock().replace(Some(reason.to_owned())).flatten().as_deref() != Some(reason) {
            tracing::warn!("waiting for a recovery: {reason}");
        }
    }

    pub(super) fn end(&self) {
        *self.waiting.lock() = None;
    }
}
