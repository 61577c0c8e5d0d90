//! Syncs many logs by one sync of their file system.
//!
//! `syncfs` also waits for the writes of other topics and processes. So it serves only checkpoints and write-backs of
//! many logs, or of segments that could not stay open.

use std::{io, sync::Arc};

use crate::runtime::DiskFile;

/// Fewer logs are synced file by file, which does not wait for the writes of other logs and processes.
const LOGS_MIN: usize = 128;

/// A handle for the file system of a log directory. It reports each write-back error once, so tasks must not share it.
pub struct FileSystemSync(Arc<dyn DiskFile>);

impl FileSystemSync {
    pub(super) fn new(any_file: Arc<dyn DiskFile>) -> Self {
        Self(any_file)
    }

    /// Returns whether this number of logs should be synced by [`FileSystemSync::sync`]. If a written segment could not
    /// stay open, nothing else reports an error that the kernel has dropped together with its inode.
    #[must_use]
    pub fn is_preferred_for(&self, logs: usize, has_unpinned_writes: bool) -> bool {
        (logs >= LOGS_MIN || has_unpinned_writes) && self.0.can_sync_file_system()
    }

    /// Makes all files and names durable. No acknowledgement waits for it, because it may take long.
    ///
    /// # Errors
    /// The disk failed: do not retry.
    pub async fn sync(&self) -> io::Result<()> {
        self.0.sync_file_system().await
    }
}
