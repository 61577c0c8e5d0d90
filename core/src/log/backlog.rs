//! The backlog of a log: batches that are only in the page cache, and whose write-back has not started.

use std::sync::Arc;

use super::log::Log;
use crate::runtime::DiskFile;

/// An append may wait for a page that is being written, so the last, partial page of a segment is left to its sync.
/// Arm kernels have pages of up to 64 KiB.
const PAGE_BYTES: u32 = if cfg!(any(test, target_arch = "x86_64")) { 4 << 10 } else { 64 << 10 };

/// The start of the write-back of a segment, up to a position. It makes nothing durable.
pub(crate) struct WriteBackStep {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) len: u32,
}

impl WriteBackStep {
    /// Blocks while the disk's queue is full.
    pub(crate) fn start(&self) {
        self.file.start_write_back(self.len);
    }
}

impl Log {
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.durability.backlog_bytes()
    }

    /// Takes the oldest bytes of the backlog: up to `bytes_max`, in one segment.
    pub(crate) fn take_backlog(&mut self, bytes_max: u64) -> Option<WriteBackStep> {
        let mut older = self.backlog_bytes();
        for segment in self.segments.iter().rev() {
            let size = u64::from(segment.size());
            if older > size {
                older -= size;
                continue;
            }
            let bytes = older.min(bytes_max);
            self.durability.write_back_started(bytes);
            // The sync of the segment reports an error.
            let file = segment.file(&self.files).ok()?;
            return Some(WriteBackStep {
                file,
                len: (size - older + bytes) as u32 / PAGE_BYTES * PAGE_BYTES,
            });
        }
        // Retention has deleted these bytes.
        self.durability.write_back_started(older);
        None
    }

    /// Empties the backlog, because a sync is about to write it.
    pub(crate) fn clear_backlog(&mut self) {
        self.durability.write_back_started(self.backlog_bytes());
    }
}
