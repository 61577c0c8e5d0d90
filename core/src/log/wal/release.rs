//! Tracks which WAL files a replay would still read.

use std::sync::Arc;

use tokio::sync::Notify;

use super::segment_syncs::SegmentSyncs;
use crate::runtime::watch;

/// Numbers the uses of the WAL files within a process: it grows when the writer switches to the other file. The default
/// is below all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WalNumber(u64);

impl WalNumber {
    /// The entries of earlier processes.
    pub const REPLAYED: Self = Self(1);

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The progress of the write-back, shared by the logs of a log directory. The default has no unreleased entries.
pub struct WalReleases {
    /// The files up to this number are released.
    released: watch::Sender<WalNumber>,
    requested: Notify,
    pub(in crate::log) segment_syncs: SegmentSyncs,
}

impl Default for WalReleases {
    fn default() -> Self {
        Self {
            released: watch::Sender::new(WalNumber::REPLAYED),
            requested: Notify::new(),
            segment_syncs: SegmentSyncs::default(),
        }
    }
}

impl WalReleases {
    /// Returns the entries in the files up to `number`.
    #[must_use]
    pub fn entries_up_to(self: &Arc<Self>, number: WalNumber) -> WalEntries {
        WalEntries { releases: self.clone(), number }
    }

    /// Waits until a write-back is requested. Cancel safe.
    pub async fn write_back_requested(&self) {
        self.requested.notified().await;
    }

    /// Ends all waits, because the directory is offline: this process writes no file there that a replay could change.
    pub(crate) fn abandon(&self) {
        self.released.send_replace(WalNumber(u64::MAX));
    }

    pub(super) fn request_write_back(&self) {
        self.requested.notify_one();
    }

    pub(super) fn set_released(&self, number: WalNumber) {
        self.released
            .send_modify(|released| *released = if released.0 == u64::MAX { *released } else { number });
    }
}

/// The WAL entries of some segments. Until they are released, a replay writes their bytes to their positions.
pub struct WalEntries {
    releases: Arc<WalReleases>,
    number: WalNumber,
}

impl WalEntries {
    #[must_use]
    pub fn is_released(&self) -> bool {
        self.number <= *self.releases.released.borrow()
    }

    /// Requests a write-back if one is needed, and waits for it. Never returns if the node stops before. Cancel safe.
    pub async fn release(&self) {
        let mut released = self.releases.released.subscribe();
        while !self.is_released() {
            self.releases.request_write_back();
            // The sender lives as long as `self`.
            let _ = released.changed().await;
        }
    }
}
