//! Limits the memory of received requests: Kafka's `MemoryPool` (KIP-72). Memory is allocated as bytes arrive, so that
//! a client has to send what it occupies.
//!
//! A frame of up to [`SMALL_BYTES`] is received in its connection's own buffer and allocates once it is complete.
//! Larger frames allocate as they grow, from a separate part of the pool: heartbeats and fetches never wait for partly
//! received records.
//!
//! Partly received frames that wait for more memory could deadlock. Therefore one frame at a time may exceed the pool,
//! and a frame whose bytes stop arriving is dropped while others wait.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, Elapsed};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::byte_semaphore::{BytePermit, ByteSemaphore};

/// The maximum size of a frame that allocates all at once.
pub const SMALL_BYTES: usize = 64 << 10;

/// The timeout for the next part of a large frame while the pool is exhausted: covers a few packet losses in a row.
const PART_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of parts of a large frame, which therefore has about a minute in all.
const FRAME_PARTS: usize = 32;

/// The memory of received frames. A frame waits while the pool is exhausted, so that further data stay in the clients'
/// sockets.
#[derive(Clone, Debug)]
pub struct MemoryPool {
    small: Arc<ByteSemaphore>,
    large: Arc<ByteSemaphore>,
    /// Permits one frame at a time to exceed `large`.
    overdraft: Arc<Semaphore>,
    clock: Clock,
}

/// The memory of a frame, released on drop.
#[derive(Debug, Default)]
pub struct MemoryPermit {
    permit: Option<BytePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl MemoryPool {
    /// Creates a pool of `bytes`, a quarter of it for small frames. One large frame may exceed it.
    #[must_use]
    pub fn new(bytes: usize, clock: Clock) -> Self {
        let bytes = bytes.min(Semaphore::MAX_PERMITS);
        let small = (bytes / 4).max(SMALL_BYTES);
        let large = bytes.saturating_sub(small);
        Self {
            small: ByteSemaphore::new(small),
            large: ByteSemaphore::new(large),
            overdraft: Arc::new(Semaphore::new(1)),
            clock,
        }
    }

    /// True if frames wait for memory, or the next one would.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.small.is_exhausted() || self.large.is_exhausted()
    }

    /// The used and the total bytes of the parts for small and for large frames.
    #[must_use]
    pub fn usage(&self) -> [(usize, usize); 2] {
        [self.small.usage(), self.large.usage()]
    }

    /// Allocates memory for a frame of at most [`SMALL_BYTES`]; waits until it is available.
    pub(super) async fn allocate(&self, bytes: usize) -> MemoryPermit {
        MemoryPermit { permit: Some(self.small.acquire(bytes).await), overdraft: None }
    }

    /// Raises the memory of a large frame to `bytes`; waits until it is available.
    pub(super) async fn grow_permit(&self, permit: &mut MemoryPermit, bytes: usize) {
        let more = bytes.saturating_sub(permit.bytes());
        if more == 0 || permit.overdraft.is_some() {
            return;
        }
        tokio::select! { biased;
            more = self.large.acquire(more) => permit.add(more),
            overdraft = self.overdraft.clone().acquire_owned() => permit.overdraft = overdraft.ok(),
        }
    }

    /// Waits for `part`, the next part of a large frame. Times out only while the pool is exhausted.
    pub(super) async fn await_part<T>(
        &self,
        mut part: impl Future<Output = T> + Unpin,
    ) -> Result<T, Elapsed> {
        loop {
            match self.clock.timeout(PART_TIMEOUT, &mut part).await {
                Err(elapsed) if self.large.is_exhausted() => return Err(elapsed),
                Err(_) => {}
                Ok(received) => return Ok(received),
            }
        }
    }

    /// The part size of a large frame of `bytes`.
    pub(super) fn part_bytes(bytes: usize) -> usize {
        (bytes / FRAME_PARTS).max(SMALL_BYTES)
    }
}

impl MemoryPermit {
    pub(super) fn is_empty(&self) -> bool {
        self.permit.is_none() && self.overdraft.is_none()
    }

    fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, BytePermit::bytes)
    }

    fn add(&mut self, more: BytePermit) {
        match &mut self.permit {
            Some(permit) => permit.merge(more),
            None => self.permit = Some(more),
        }
    }
}
