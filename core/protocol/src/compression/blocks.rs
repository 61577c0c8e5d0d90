//! The output of the codecs that decompress whole blocks.

use std::{cell::Cell, mem, ops::Range};

/// A thread keeps a buffer up to the largest block of LZ4.
const KEPT_BYTES_MAX: usize = 4 << 20;

thread_local! {
    static KEPT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The current block, in a buffer that the thread reuses without clearing it.
pub(super) struct BlockBuffer {
    bytes: Vec<u8>,
    unread: Range<usize>,
}

impl BlockBuffer {
    pub(super) fn new() -> Self {
        Self { bytes: KEPT.take(), unread: 0..0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    /// Replaces the block. `decompress` gets `room` bytes, and returns the number that it has written.
    pub(super) fn fill<E>(
        &mut self,
        room: usize,
        decompress: impl FnOnce(&mut [u8]) -> Result<usize, E>,
    ) -> Result<&[u8], E> {
        if self.bytes.len() < room {
            self.bytes = vec![0; room];
        }
        self.unread = 0..decompress(self.bytes.split_at_mut(room).0)?;
        Ok(self.bytes.split_at(self.unread.end).0)
    }

    /// Moves the next bytes of the block to `buffer`, and returns their number.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> usize {
        let unread = self.bytes.get(self.unread.clone()).unwrap_or_default();
        let count = unread.len().min(buffer.len());
        buffer.split_at_mut(count).0.copy_from_slice(unread.split_at(count).0);
        self.unread.start += count;
        count
    }
}

impl Drop for BlockBuffer {
    fn drop(&mut self) {
        if self.bytes.len() <= KEPT_BYTES_MAX {
            // An error means that the thread ends.
            let _ = KEPT.try_with(|kept| kept.set(mem::take(&mut self.bytes)));
        }
    }
}
