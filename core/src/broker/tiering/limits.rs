//! The resources that the partitions of a broker share. All semaphores are fair, so partitions take turns.

use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use crate::{broker::node::NodeContext, metadata::configs::keys, runtime::RateLimiter};

/// The size of a part, and of the largest segment that is sent with one PUT.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The batches in the memory of all uploads.
const MEMORY_BYTES: usize = 8 * PART_BYTES;
/// Each has a thread for a moment, and an open file.
const UPLOADS_MAX: usize = 10;
/// With 30 ms for a request, 1,000 partitions are fenced in 2 s.
const FENCES_MAX: usize = 32;
/// The recovery of a replica waits for several fsyncs on a thread.
const ATTACHES_MAX: usize = 16;
const SWEEPS_MAX: usize = 4;
/// Two threads read and verify more than a gigabyte a second, and leave the other cores to producers.
pub(super) const READS_MAX: u32 = 2;

/// A changed rate takes effect within this time.
const RATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Limits {
    /// A recovering leader serves nothing before its fence, so it does not wait behind the others.
    pub(super) recoveries: Semaphore,
    /// Fences of other leaders, and commits without an upload.
    pub(super) manifests: Semaphore,
    pub(super) attaches: Semaphore,
    pub(super) uploads: Semaphore,
    pub(super) sweeps: Semaphore,
    pub(super) reads: Semaphore,
    memory: Semaphore,
    rate: Mutex<RateLimiter>,
}

impl Limits {
    pub(super) fn new() -> Self {
        Self {
            recoveries: Semaphore::new(FENCES_MAX),
            manifests: Semaphore::new(FENCES_MAX),
            attaches: Semaphore::new(ATTACHES_MAX),
            uploads: Semaphore::new(UPLOADS_MAX),
            sweeps: Semaphore::new(SWEEPS_MAX),
            reads: Semaphore::new(READS_MAX as usize),
            memory: Semaphore::new(MEMORY_BYTES),
            rate: Mutex::new(RateLimiter::new(0.0).with_burst(Duration::from_secs(1))),
        }
    }

    /// Waits until the rate permits a part, and returns its memory.
    pub(super) async fn admit_part(&self, node: &NodeContext, bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.throttle(node, bytes).await;
        self.memory.acquire_many(bytes.min(PART_BYTES) as u32).await.ok()
    }

    async fn throttle(&self, node: &NodeContext, bytes: usize) {
        // The lock is the queue of the waiting uploads.
        let (mut rate, clock) = (self.rate.lock().await, &node.runtime.clock);
        loop {
            let now = clock.now();
            rate.set_bytes_per_second(node.value(keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND) as f64);
            let debt = rate.refill(now).repaid_at().since(now);
            if debt.is_zero() {
                return rate.record(bytes);
            }
            clock.sleep(debt.min(RATE_CHECK_INTERVAL)).await;
        }
    }
}
