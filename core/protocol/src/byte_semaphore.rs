//! A fair semaphore that takes no lock unless a task waits. That of tokio takes one for each release.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use tokio::sync::{Mutex, Notify};

#[derive(Debug)]
pub(super) struct ByteSemaphore {
    total: usize,
    free: AtomicUsize,
    /// A waiter counts itself before it reads `free`, and a release raises `free` before it reads this. So one of them sees
    /// the other.
    waiters: AtomicUsize,
    /// Held by the first waiter; the others queue for it in order.
    first: Mutex<()>,
    released: Notify,
}

/// Bytes of a semaphore, released on drop.
#[derive(Debug)]
pub(super) struct BytePermit {
    semaphore: Arc<ByteSemaphore>,
    bytes: usize,
}

struct Waiter<'a>(&'a AtomicUsize);

impl ByteSemaphore {
    pub(super) fn new(total: usize) -> Arc<Self> {
        let (first, released) = (Mutex::new(()), Notify::new());
        Arc::new(Self { total, free: total.into(), waiters: 0.into(), first, released })
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.waiters.load(SeqCst) > 0 || self.free.load(SeqCst) == 0
    }

    /// The used and the total bytes.
    pub(super) fn usage(&self) -> (usize, usize) {
        (self.total - self.free.load(SeqCst), self.total)
    }

    /// Waits until `bytes` are free, behind earlier callers. Cancel safe.
    pub(super) async fn acquire(self: &Arc<Self>, bytes: usize) -> BytePermit {
        if self.waiters.load(SeqCst) > 0 || !self.try_take(bytes) {
            self.waiters.fetch_add(1, SeqCst);
            let _waiter = Waiter(&self.waiters);
            let _first = self.first.lock().await;
            while !self.try_take(bytes) {
                self.released.notified().await;
            }
        }
        BytePermit { semaphore: self.clone(), bytes }
    }

    fn try_take(&self, bytes: usize) -> bool {
        self.free.try_update(SeqCst, SeqCst, |free| free.checked_sub(bytes)).is_ok()
    }
}

impl BytePermit {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a permit of the same semaphore.
    pub(super) fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        self.semaphore.free.fetch_add(self.bytes, SeqCst);
        if self.semaphore.waiters.load(SeqCst) > 0 {
            self.semaphore.released.notify_one();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, poll};

    use super::*;

    #[tokio::test]
    async fn a_small_request_waits_behind_a_large_one_until_that_is_cancelled() {
        let semaphore = ByteSemaphore::new(10);
        let _held = semaphore.acquire(5).await;
        let (mut large, mut small) = (Box::pin(semaphore.acquire(8)), Box::pin(semaphore.acquire(1)));
        assert!(poll!(&mut large).is_pending() && poll!(&mut small).is_pending());
        assert!(semaphore.is_exhausted());
        drop(large);
        let _small = small.await;
        assert_eq!((semaphore.usage(), semaphore.is_exhausted()), ((6, 10), false));
    }

    #[test]
    fn without_waiters_no_lock_is_taken() {
        let semaphore = ByteSemaphore::new(10);
        let _locked = semaphore.first.try_lock().unwrap();
        drop(semaphore.acquire(10).now_or_never().unwrap());
        assert!(semaphore.released.notified().now_or_never().is_none());
    }

    #[test]
    fn threads_never_exceed_the_total_and_miss_no_release() {
        let (semaphore, held) = (ByteSemaphore::new(10), AtomicUsize::new(0));
        let work = async |bytes| {
            for _ in 0..200 {
                let _permit = semaphore.acquire(bytes).await;
                assert!(held.fetch_add(bytes, SeqCst) + bytes <= 10);
                std::thread::yield_now();
                held.fetch_sub(bytes, SeqCst);
            }
        };
        let run =
            |bytes| tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work(bytes));
        std::thread::scope(|scope| {
            [3, 4, 6, 9].into_iter().for_each(|bytes| drop(scope.spawn(move || run(bytes))))
        });
        assert_eq!(semaphore.usage(), (0, 10));
    }
}
