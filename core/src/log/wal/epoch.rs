//! The WAL epoch of a log. Each entry carries it, and a replay ignores entries of an older one.

use std::{io, path::Path};

use super::WalNumber;
use crate::{
    log::{
        DiskFailure, Log,
        truncate::{OFFSET_FILE_BYTES_MAX, parse_offset_file},
    },
    runtime::{Disk, read_file, replace_file},
};

/// Version and epoch. Without the file, the epoch is 0.
const WAL_EPOCH_FILE: &str = "wal-epoch-checkpoint";

impl Log {
    /// Syncs the batches of this log and voids its WAL entries, before a truncation reuses their positions.
    pub(in crate::log) fn void_wal_entries(&mut self) -> Result<(), DiskFailure> {
        let has_entries = !self.wal_entries().is_released();
        self.sync_batches_now(has_entries)?;
        if !has_entries {
            return Ok(());
        }
        // Raised first: after an error the file may have the new epoch, and must not void later entries.
        self.wal_epoch += 1;
        write_wal_epoch(&*self.files.disk, &self.files.dir, self.wal_epoch)
            .map_err(|source| self.failure(source))?;
        self.segments.iter_mut().for_each(|segment| segment.wal_number = WalNumber::default());
        Ok(())
    }
}

pub(in crate::log) fn read_wal_epoch(disk: &dyn Disk, dir: &Path) -> io::Result<i64> {
    let content = match read_file(disk, &dir.join(WAL_EPOCH_FILE), OFFSET_FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        content => content?,
    };
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{WAL_EPOCH_FILE} is damaged"));
    parse_offset_file(&content).map(|epoch| epoch.0).ok_or_else(damaged)
}

pub(super) fn write_wal_epoch(disk: &dyn Disk, dir: &Path, epoch: i64) -> io::Result<()> {
    replace_file(disk, &dir.join(WAL_EPOCH_FILE), format!("0\n{epoch}\n").as_bytes())
}
