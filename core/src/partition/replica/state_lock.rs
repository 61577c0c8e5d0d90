//! The mutex of a replica. Its holder may wait for the disk, so a long wait for the mutex counts as an operation of the disk: if
//! it does not end, the broker stops its heartbeats.

use std::{sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};

use crate::log::LogDirState;

/// The interval in which [`StateLock::lock_unless`] checks its condition.
const RECHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A wait counts after `GRACE_MS`. The holder may need many operations of a disk that is only slow.
pub(super) struct StateLock<T, const GRACE_MS: u64 = 20_000> {
    mutex: Mutex<T>,
    directory: Arc<LogDirState>,
}

impl<T, const GRACE_MS: u64> StateLock<T, GRACE_MS> {
    const GRACE: Duration = Duration::from_millis(GRACE_MS);

    pub(super) fn new(directory: Arc<LogDirState>, state: T) -> Self {
        Self { mutex: Mutex::new(state), directory }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.mutex.try_lock_for(Self::GRACE).unwrap_or_else(|| self.lock_monitored())
    }

    /// Returns `None` if `gives_up` is true, or becomes true within `GRACE_MS`.
    pub(super) fn lock_unless(&self, gives_up: impl Fn() -> bool) -> Option<MutexGuard<'_, T>> {
        for _ in 0..Self::GRACE.as_millis() / RECHECK_INTERVAL.as_millis() {
            if gives_up() {
                return None;
            }
            if let Some(guard) = self.mutex.try_lock_for(RECHECK_INTERVAL) {
                return Some(guard);
            }
        }
        Some(self.lock_monitored())
    }

    fn lock_monitored(&self) -> MutexGuard<'_, T> {
        let _call = self.directory.health.begin_call();
        self.mutex.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Clock;

    #[test]
    fn a_long_wait_counts_as_an_operation_of_the_disk() {
        let (lock, clock) = (StateLock::<(), 10>::new(Arc::default(), ()), Clock::system());
        let deadline = clock.now().plus(Duration::from_secs(30));
        for may_give_up in [false, true] {
            std::thread::scope(|scope| {
                let _held = lock.lock();
                scope
                    .spawn(|| drop(if may_give_up { lock.lock_unless(|| false) } else { Some(lock.lock()) }));
                while lock.directory.health.oldest_round().is_none() {
                    assert!(clock.now() < deadline, "the wait is not counted");
                    std::thread::yield_now();
                }
            });
            assert_eq!(lock.directory.health.oldest_round(), None);
        }
    }
}
