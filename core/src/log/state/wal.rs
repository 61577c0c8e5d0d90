//! The entries that a log has in the write-ahead log.

use std::io;

use crate::log::{
    files::Files,
    wal::{WalNumber, read_wal_epoch, write_wal_epoch},
};

/// The default is the state of a new log, which has no entries.
#[derive(Default)]
pub(in crate::log) struct WalState {
    /// Entries with an older epoch are void.
    epoch: i64,
    /// The last WAL file that may have an entry.
    last_file: WalNumber,
    is_bypassed: bool,
}

impl WalState {
    /// The state of a log that may have entries from an earlier process.
    pub(in crate::log) fn replayed() -> Self {
        Self { last_file: WalNumber::REPLAYED, ..Self::default() }
    }

    pub(in crate::log) fn load(&mut self, files: &Files) -> io::Result<()> {
        self.epoch = read_wal_epoch(&*files.disk, &files.dir)?;
        Ok(())
    }

    pub(in crate::log) fn last_file(&self) -> WalNumber {
        self.last_file
    }

    pub(in crate::log) fn is_bypassed(&self) -> bool {
        self.is_bypassed
    }

    pub(in crate::log) fn bypass(&mut self, is_bypassed: bool) {
        self.is_bypassed = is_bypassed;
    }

    /// Records an entry in `file`, and returns its epoch.
    pub(in crate::log) fn add_entry(&mut self, file: WalNumber) -> i64 {
        self.last_file = file;
        self.epoch
    }

    pub(in crate::log) fn void_entries(&mut self, files: &Files) -> io::Result<()> {
        // Raised first: after an error the file may have the new epoch, and must not void later entries.
        self.epoch += 1;
        write_wal_epoch(&*files.disk, &files.dir, self.epoch)
    }
}
