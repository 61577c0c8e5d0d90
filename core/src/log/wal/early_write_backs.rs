//! Starts the write-back of segments while they grow through the WAL. That may block, so the writer only queues it.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{log::WriteBackStep, runtime::DiskFile};

/// The write-back of a segment starts whenever it has grown by this size. The fsyncs of the WAL would otherwise wait behind
/// the content of a whole WAL file at once.
pub(super) const EARLY_WRITE_BACK_BYTES: u32 = 256 << 10;

/// Limits the descriptors that the queue holds. The next write-back of a segment covers a skipped one.
const QUEUED_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct EarlyWriteBacks {
    queued: Mutex<Vec<WriteBackStep>>,
    requested: Notify,
}

impl EarlyWriteBacks {
    /// Records that a segment has grown from `start` to `end`.
    pub(super) fn add(&self, file: &Arc<dyn DiskFile>, start: u32, end: u32) {
        // Whole steps only: appends never change a page that is being written.
        let len = end / EARLY_WRITE_BACK_BYTES * EARLY_WRITE_BACK_BYTES;
        if len > start {
            let mut queued = self.queued.lock();
            if queued.len() < QUEUED_MAX {
                queued.push(WriteBackStep { file: file.clone(), len });
            }
        }
    }

    /// Wakes the task in [`Self::requested`] if there is work for it.
    pub(crate) fn request(&self) {
        if !self.queued.lock().is_empty() {
            self.requested.notify_one();
        }
    }

    /// Cancel safe.
    pub(crate) async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Blocks while the disk's queue is full.
    pub(crate) fn start(&self) {
        let queued = std::mem::take(&mut *self.queued.lock());
        queued.iter().for_each(WriteBackStep::start);
    }
}
