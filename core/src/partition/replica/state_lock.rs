//! The mutex of a replica. Its holder may wait for the disk, so a wait for the mutex counts as an operation of the disk: if it
//! does not end, the broker stops its heartbeats.

use std::{sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};

use super::State;
use crate::log::LogDirState;

/// The interval in which [`StateLock::lock_unless`] checks its condition.
const RECHECK_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct StateLock {
    mutex: Mutex<State>,
    directory: Arc<LogDirState>,
}

impl StateLock {
    pub(super) fn new(state: State) -> Self {
        Self { directory: state.log.log_dir_state().clone(), mutex: Mutex::new(state) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.mutex.try_lock().unwrap_or_else(|| self.monitored(|| self.mutex.lock()))
    }

    /// Returns `None` if the mutex is held and `gives_up` is or becomes true.
    pub(super) fn lock_unless(&self, gives_up: impl Fn() -> bool) -> Option<MutexGuard<'_, State>> {
        let wait = || {
            while !gives_up() {
                if let Some(guard) = self.mutex.try_lock_for(RECHECK_INTERVAL) {
                    return Some(guard);
                }
            }
            None
        };
        self.mutex.try_lock().or_else(|| self.monitored(wait))
    }

    fn monitored<T>(&self, wait: impl FnOnce() -> T) -> T {
        let round = self.directory.health.begin_operation();
        let result = wait();
        self.directory.health.complete_operation(round);
        result
    }
}
