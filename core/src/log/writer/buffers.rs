//! The memory in which the direct writes of a log directory wait for their sync.

use std::{ops::Range, sync::Arc};

use memmap2::MmapMut;
use parking_lot::Mutex;

/// With blocks of 4 KiB, a buffer is one huge page. The disk then gets one piece of memory for a write, instead of hundreds.
const BUFFER_BLOCKS: usize = 512;

/// Limits the memory of a log directory to 64 MiB. Further appends go through the page cache.
const BUFFERS_MAX: usize = 32;

/// A pool of aligned buffers.
pub(crate) struct DirectBuffers {
    block_bytes: usize,
    state: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    /// The most recently used last.
    free: Vec<MmapMut>,
    in_use: usize,
    /// The most buffers in use since the last [`DirectBuffers::trim`].
    in_use_max: usize,
}

/// Returns to its pool when it is dropped.
pub(super) struct Buffer {
    /// `None` only during the drop.
    memory: Option<MmapMut>,
    pool: Arc<DirectBuffers>,
}

impl DirectBuffers {
    /// Creates an empty pool for a disk with this [unit of direct writes](crate::runtime::Disk::direct_block_bytes).
    pub(crate) fn new(block_bytes: usize) -> Arc<Self> {
        Arc::new(Self { block_bytes, state: Mutex::default() })
    }

    /// Frees the buffers that were not needed since the previous call.
    pub(crate) fn trim(&self) {
        let mut pool = self.state.lock();
        let unused = (pool.free.len() + pool.in_use).saturating_sub(pool.in_use_max);
        let freed: Vec<MmapMut> = pool.free.drain(..unused).collect();
        pool.in_use_max = pool.in_use;
        drop((pool, freed));
    }

    pub(super) fn block_bytes(&self) -> usize {
        self.block_bytes
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.block_bytes * BUFFER_BLOCKS
    }

    /// The memory of the whole pool.
    pub(super) fn bytes_max(&self) -> usize {
        self.buffer_bytes() * BUFFERS_MAX
    }

    /// Returns `None` if all buffers are in use, or the system has no memory.
    pub(super) fn take(self: &Arc<Self>) -> Option<Buffer> {
        let mut pool = self.state.lock();
        if pool.in_use == BUFFERS_MAX {
            return None;
        }
        let memory = pool.free.pop().or_else(|| self.map())?;
        pool.in_use += 1;
        pool.in_use_max = pool.in_use_max.max(pool.in_use);
        Some(Buffer { memory: Some(memory), pool: self.clone() })
    }

    /// Maps twice the size, which contains an aligned buffer. The rest is never touched, and takes no memory.
    fn map(&self) -> Option<MmapMut> {
        let memory = MmapMut::map_anon(2 * self.buffer_bytes()).ok()?;
        #[cfg(target_os = "linux")]
        let _ = memory.advise(memmap2::Advice::HugePage);
        Some(memory)
    }

    #[cfg(test)]
    pub(super) fn mapped(&self) -> usize {
        let pool = self.state.lock();
        pool.free.len() + pool.in_use
    }
}

impl Buffer {
    pub(super) fn bytes(&self) -> &[u8] {
        self.memory.as_ref().and_then(|memory| memory.get(self.aligned())).unwrap_or_default()
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        let aligned = self.aligned();
        self.memory.as_mut().and_then(|memory| memory.get_mut(aligned)).unwrap_or_default()
    }

    fn aligned(&self) -> Range<usize> {
        let address = self.memory.as_ref().map_or(0, |memory| memory.as_ptr().addr());
        let start = address.next_multiple_of(self.pool.buffer_bytes()) - address;
        start..start + self.pool.buffer_bytes()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut pool = self.pool.state.lock();
        pool.in_use -= 1;
        pool.free.extend(self.memory.take());
    }
}
