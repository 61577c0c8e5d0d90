//! The file `broker-epoch-checkpoint`: the last broker epoch in which a log directory was in use. It is written before the
//! broker is unfenced, so the controller detects a directory that was restored from a backup by its older epoch.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::{
    broker::storage::layout::partition_dirs::find_all,
    controller::DirectoryEpoch,
    ids::{BrokerEpoch, DirectoryId},
    runtime::{Disk, read_file, replace_file},
};

const LOGGER: &str = "quorate_core::broker::storage::broker_epoch_file";

const NAME: &str = "broker-epoch-checkpoint";
/// A version and an epoch.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the oldest epoch of the log directories; `None` if none has a readable file.
pub(crate) fn oldest(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<BrokerEpoch> {
    dirs.iter().filter_map(|dir| read(disk, dir)).min()
}

/// Returns the epoch and the replicas of each log directory. `None` if all have the same epoch, or if one cannot be listed:
/// then the oldest epoch counts for all replicas.
pub(crate) fn by_directory(
    disk: &dyn Disk,
    dirs: &[PathBuf],
    ids: &[DirectoryId],
) -> Option<Vec<DirectoryEpoch>> {
    let oldest = oldest(disk, dirs);
    if dirs.iter().all(|dir| read(disk, dir) == oldest) {
        return None;
    }
    let describe = |(dir, id): (&PathBuf, &DirectoryId)| {
        let replicas = find_all(disk, std::slice::from_ref(dir)).ok()?;
        Some(DirectoryEpoch { directory: *id, epoch: read(disk, dir), replicas })
    };
    dirs.iter().zip(ids).map(describe).collect()
}

/// Writes the epoch durably to all log directories. A file that cannot be replaced, as on a full disk, is removed.
///
/// # Errors
/// A directory may still have an older epoch.
pub(crate) fn store(disk: &dyn Disk, dirs: &[PathBuf], epoch: BrokerEpoch) -> io::Result<()> {
    for dir in dirs {
        let path = dir.join(NAME);
        if let Err(error) = replace_file(disk, &path, format!("0\n{epoch}\n").as_bytes()) {
            tracing::warn!(target: LOGGER, "{} cannot be written: {error}", path.display());
            match disk.remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.and_then(|()| disk.sync_dir(dir))?,
            }
        }
    }
    Ok(())
}

pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Option<BrokerEpoch> {
    let text = String::from_utf8(read_file(disk, &dir.join(NAME), FILE_BYTES_MAX).ok()?).ok()?;
    text.strip_prefix("0\n")?.strip_suffix('\n')?.parse().ok().map(BrokerEpoch)
}
