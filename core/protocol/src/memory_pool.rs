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
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
    small_bytes: usize,
    large_bytes: usize,
    /// Permits one frame at a time to exceed `large`.
    overdraft: Arc<Semaphore>,
    clock: Clock,
}

/// The memory of a frame, released on drop.
#[derive(Debug, Default)]
pub struct MemoryPermit {
    permit: Option<OwnedSemaphorePermit>,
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
            small: Arc::new(Semaphore::new(small)),
            large: Arc::new(Semaphore::new(large)),
            small_bytes: small,
            large_bytes: large,
            overdraft: Arc::new(Semaphore::new(1)),
            clock,
        }
    }

    /// True if frames may be waiting: a waiting frame takes all released memory.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.small.available_permits() == 0 || self.large.available_permits() == 0
    }

    /// The used and the total bytes of the parts for small and for large frames.
    #[must_use]
    pub fn usage(&self) -> [(usize, usize); 2] {
        let parts = [(&self.small, self.small_bytes), (&self.large, self.large_bytes)];
        parts.map(|(part, bytes)| (bytes.saturating_sub(part.available_permits()), bytes))
    }

    /// Allocates memory for a frame of at most [`SMALL_BYTES`]; waits until it is available.
    pub(super) async fn allocate(&self, bytes: usize) -> MemoryPermit {
        let permit = self.small.clone().acquire_many_owned(permits(bytes)).await;
        MemoryPermit { permit: permit.ok(), overdraft: None }
    }

    /// Raises the memory of a large frame to `bytes`; waits until it is available.
    pub(super) async fn grow_permit(&self, permit: &mut MemoryPermit, bytes: usize) {
        let more = bytes.saturating_sub(permit.bytes());
        if more == 0 || permit.overdraft.is_some() {
            return;
        }
        tokio::select! { biased;
            more = self.large.clone().acquire_many_owned(permits(more)) => permit.add(more.ok()),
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
                Err(elapsed) if self.large.available_permits() == 0 => return Err(elapsed),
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
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    fn add(&mut self, more: Option<OwnedSemaphorePermit>) {
        match (&mut self.permit, more) {
            (Some(permit), Some(more)) => permit.merge(more),
            (permit, more) => *permit = more,
        }
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
