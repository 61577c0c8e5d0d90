//! The file `broker-epoch-checkpoint`: the last broker epoch in which a log directory was in use. It is written before the
//! broker is unfenced, so the controller detects a directory that was restored from a backup by its older epoch.

use std::{io, path::PathBuf};

use super::partition_dirs::has_partitions;
use crate::{
    ids::BrokerEpoch,
    runtime::{Disk, read_file, replace_file},
};

const NAME: &str = "broker-epoch-checkpoint";
/// A version and an epoch.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the oldest epoch of the log directories; `None` if none has a readable file.
pub(crate) fn oldest(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<BrokerEpoch> {
    let read = |dir: &PathBuf| {
        let text = String::from_utf8(read_file(disk, &dir.join(NAME), FILE_BYTES_MAX).ok()?).ok()?;
        text.strip_prefix("0\n")?.strip_suffix('\n')?.parse().ok().map(BrokerEpoch)
    };
    // A directory without partitions may have been out of `log.dirs` for a while.
    let used = dirs.iter().filter(|dir| has_partitions(disk, dir).unwrap_or(true));
    used.filter_map(read).min().or_else(|| dirs.iter().filter_map(read).max())
}

/// Writes the epoch durably to all log directories. A file that cannot be replaced, as on a full disk, is removed.
///
/// # Errors
/// A directory may still have an older epoch.
pub(crate) fn store(disk: &dyn Disk, dirs: &[PathBuf], epoch: BrokerEpoch) -> io::Result<()> {
    for dir in dirs {
        let path = dir.join(NAME);
        if let Err(error) = replace_file(disk, &path, format!("0\n{epoch}\n").as_bytes()) {
            tracing::warn!("{} cannot be written: {error}", path.display());
            match disk.remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.and_then(|()| disk.sync_dir(dir))?,
            }
        }
    }
    Ok(())
}
