//! Finds the log directories whose disks have failed, before a node locks and opens the others.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{
    directory_lock,
    meta_properties::{self, MetaError, MetaProperties},
};
use crate::{
    ids::DirectoryId,
    runtime::{Disk, ErrorClass, Open, Runtime},
};

/// A log directory without which its node can start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedDirectory {
    /// The entry of `log.dirs`.
    pub dir: PathBuf,
    /// Its id, according to the other directories.
    pub directory: DirectoryId,
    /// The error of the disk.
    pub failure: String,
}

/// Returns the failed directories that a working one lists, except for that with the metadata. Blocks.
#[must_use]
pub fn find_failed(runtime: &Runtime, (dirs, metadata_dir): (&[PathBuf], &Path)) -> Vec<FailedDirectory> {
    let checked = Vec::from_iter(dirs.iter().map(|dir| (dir, check(&*runtime.disk, dir))));
    let listed = || {
        checked.iter().filter_map(|(_, meta)| meta.as_ref().ok()?.as_ref()).flat_map(MetaProperties::siblings)
    };
    let failed =
        checked.iter().filter(|(dir, _)| !metadata_dir.starts_with(dir)).filter_map(|(dir, meta)| {
            let failure = meta.as_ref().err().filter(|error| is_disk_failure(error))?.to_string();
            let (directory, _) = listed().find(|(_, last)| Path::new(last) == *dir)?;
            Some(FailedDirectory { dir: (*dir).clone(), directory, failure })
        });
    failed.collect()
}

/// Returns whether the disk is the cause of an error, and not one file or a limit.
pub(in crate::broker::storage) fn is_disk_failure(error: &io::Error) -> bool {
    match ErrorClass::of(error) {
        ErrorClass::Failed => ErrorClass::is_from_disk(error),
        class => class == ErrorClass::Unreadable,
    }
}

fn check(disk: &dyn Disk, dir: &Path) -> io::Result<Option<MetaProperties>> {
    let meta = match meta_properties::read(disk, dir, meta_properties::NAME) {
        Err(MetaError::Io { error, .. }) => return Err(error),
        meta => meta.ok().flatten(),
    };
    if meta.is_some() {
        // A file system that has become read-only refuses this.
        disk.open(&dir.join(directory_lock::NAME), Open::Write)?;
    }
    Ok(meta)
}
