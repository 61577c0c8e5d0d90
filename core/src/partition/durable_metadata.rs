//! The part of the metadata log that is in the image on this node's disk.
//!
//! A node applies entries before it writes the image, and a restore of the metadata log continues from the newest image on a
//! disk. So everything that destroys data because of metadata first waits here for that metadata: the removal of logs,
//! retention, compaction, truncation after an unclean election, and the deletion of committed offsets.

use crate::{ids::LogIndex, runtime::watch};

#[derive(Default)]
pub struct DurableMetadata(watch::Sender<Indexes>);

#[derive(Default)]
struct Indexes {
    durable: LogIndex,
    requested: LogIndex,
}

impl DurableMetadata {
    /// Returns whether an applied entry is durable, and requests a write of the image if it is not.
    #[must_use]
    pub fn request(&self, index: LogIndex) -> bool {
        if self.0.borrow().durable >= index {
            return true;
        }
        self.0.send_modify(|indexes| indexes.requested = index.max(indexes.requested));
        false
    }

    /// Waits until an applied entry is durable. The future is cancel safe, and does not complete after the node has stopped.
    pub async fn wait_for(&self, index: LogIndex) {
        if !self.request(index) {
            self.wait_until(|indexes| indexes.durable >= index).await;
        }
    }

    /// Waits until a write of the image is requested.
    pub async fn requested(&self) {
        self.wait_until(|indexes| indexes.requested > indexes.durable).await;
    }

    /// Completes the requests up to `index`.
    pub fn advance(&self, index: LogIndex) {
        self.0.send_modify(|indexes| indexes.durable = index.max(indexes.durable));
    }

    async fn wait_until(&self, condition: impl FnMut(&Indexes) -> bool) {
        // The sender is a field of `self`, so that the channel stays open.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}
