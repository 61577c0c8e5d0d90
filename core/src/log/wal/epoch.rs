//! The WAL epoch of a log. Each entry carries it, and a replay ignores entries of an older one.

use std::{io, path::Path};

use crate::{ids::Offset, log::offset_file, runtime::Disk};

/// Version and epoch. Without the file, the epoch is 0.
const WAL_EPOCH_FILE: &str = "wal-epoch-checkpoint";

pub(in crate::log) fn read_wal_epoch(disk: &dyn Disk, dir: &Path) -> io::Result<i64> {
    let epoch = match offset_file::read(disk, &dir.join(WAL_EPOCH_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        epoch => epoch?,
    };
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{WAL_EPOCH_FILE} is damaged"));
    epoch.map(|epoch| epoch.0).ok_or_else(damaged)
}

pub(in crate::log) fn write_wal_epoch(disk: &dyn Disk, dir: &Path, epoch: i64) -> io::Result<()> {
    offset_file::write(disk, &dir.join(WAL_EPOCH_FILE), Offset(epoch))
}
