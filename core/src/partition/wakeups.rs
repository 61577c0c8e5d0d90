//! Defers the wake-ups of other tasks until a step of this thread is complete.
//!
//! A woken thread often takes the processor of its waker. Woken under a replica's lock, it spins on that lock. Woken for
//! the first partition of a request, it spends an fsync or a response on that partition alone.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    marker::PhantomData,
    task::Waker,
};

/// Bounds the delay in a request with many partitions to a few milliseconds.
const DEFERRED_MAX: usize = 1024;

thread_local! {
    static IS_DEFERRING: Cell<bool> = const { Cell::new(false) };
    static DEFERRED: RefCell<VecDeque<Waker>> = const { RefCell::new(VecDeque::new()) };
}

/// The guard of [`defer`]. It is not `Send`, so that no task can hold it across an await.
#[must_use]
pub(crate) struct DeferredWakeups {
    is_outermost: bool,
    not_send: PhantomData<*const ()>,
}

/// Defers this thread's calls of [`wake`] until its outermost guard is dropped.
pub(crate) fn defer() -> DeferredWakeups {
    DeferredWakeups { is_outermost: !IS_DEFERRING.replace(true), not_send: PhantomData }
}

/// Calls `waker`, at once unless this thread holds a guard.
pub(super) fn wake(waker: Waker) {
    let count = DEFERRED.with_borrow_mut(|deferred| {
        deferred.push_back(waker);
        deferred.len()
    });
    if !IS_DEFERRING.get() || count >= DEFERRED_MAX {
        wake_deferred();
    }
}

impl Drop for DeferredWakeups {
    fn drop(&mut self) {
        if self.is_outermost {
            IS_DEFERRING.set(false);
            wake_deferred();
        }
    }
}

fn wake_deferred() {
    while let Some(waker) = DEFERRED.with_borrow_mut(VecDeque::pop_front) {
        waker.wake();
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        task::Wake,
    };

    use super::*;

    #[derive(Default)]
    pub(in crate::partition) struct WakeCount(AtomicUsize);

    impl WakeCount {
        pub(in crate::partition) fn get(&self) -> usize {
            self.0.load(Ordering::Relaxed)
        }
    }

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn wakeups_wait_for_the_outermost_guard() {
        let count = Arc::new(WakeCount::default());
        let (outer, inner) = (defer(), defer());
        wake(count.clone().into());
        drop(inner);
        assert_eq!(count.get(), 0);
        drop(outer);
        assert_eq!(count.get(), 1);
        wake(count.clone().into());
        assert_eq!(count.get(), 2);
    }

    #[test]
    fn the_number_of_deferred_wakeups_is_limited() {
        let (count, _guard) = (Arc::new(WakeCount::default()), defer());
        (0..=DEFERRED_MAX).for_each(|_| wake(count.clone().into()));
        assert_eq!(count.get(), DEFERRED_MAX);
    }
}
