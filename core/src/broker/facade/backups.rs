//! The interface of a node for the backups in its bucket.

use super::Broker;
use crate::broker::bucket::backups::BackupStatus;

impl Broker {
    /// The state of the backups that this node writes.
    #[must_use]
    pub fn backup_status(&self) -> BackupStatus {
        self.bucket().map(|bucket| bucket.backup_status(self.runtime.clock.now())).unwrap_or_default()
    }
}
