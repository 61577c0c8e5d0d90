//! The directories in which consensus backends keep votes and entries: `KIND-1` without the record of a generation, and
//! otherwise `KIND-NUMBER.ID`. The id matters after a recovery, which may repeat a number that only absent nodes had.

use std::{
    io,
    ops::{Range, RangeBounds},
    path::{Path, PathBuf},
};

use crate::{metadata::generation::Generation, runtime::Disk};

/// The directory below `metadata.log.dir` in which each consensus backend has a directory for its votes and entries.
pub const CONSENSUS_DIR: &str = "consensus";

/// Returns the directory of a generation's backend.
#[must_use]
pub fn path(metadata_dir: &Path, kind: &str, record: Option<&Generation>) -> PathBuf {
    let name = match record {
        None => format!("{kind}-1"),
        Some(record) => format!("{kind}-{}.{:08x}", record.number, record.id.as_fields().0),
    };
    metadata_dir.join(CONSENSUS_DIR).join(name)
}

/// Durably removes the directories of these generations.
///
/// # Errors
/// IO errors. The call can be repeated.
pub fn remove(disk: &dyn Disk, metadata_dir: &Path, numbers: &Range<u64>) -> io::Result<()> {
    let dir = metadata_dir.join(CONSENSUS_DIR);
    for name in list(disk, &dir)? {
        if number(&name).is_some_and(|number| numbers.contains(&number)) {
            disk.remove_dir_all(&dir.join(name))?;
            disk.sync_dir(&dir)?;
        }
    }
    Ok(())
}

/// Returns whether a backend of these generations has files. A directory with another name counts as generation 1.
pub(super) fn have_files(
    disk: &dyn Disk,
    metadata_dir: &Path,
    numbers: &impl RangeBounds<u64>,
) -> io::Result<bool> {
    let dir = metadata_dir.join(CONSENSUS_DIR);
    for name in list(disk, &dir)? {
        if numbers.contains(&number(&name).unwrap_or(1)) && !list(disk, &dir.join(name))?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `None` for a name that [`path`] does not return, such as that of an operator's copy.
fn number(name: &str) -> Option<u64> {
    let (_, end) = name.rsplit_once('-')?;
    let Some((number, id)) = end.split_once('.') else { return (end == "1").then_some(1) };
    number.parse().ok().filter(|number| *number > 1 && id.len() == 8 && u32::from_str_radix(id, 16).is_ok())
}

fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::RealDisk;

    #[test]
    fn only_the_directories_of_the_given_generations_are_removed() {
        let root = tempfile::tempdir().unwrap();
        remove(&RealDisk, root.path(), &(1..3)).unwrap();
        let of =
            |kind, number| path(root.path(), kind, Some(&Generation { number, ..Generation::default() }));
        let first = path(root.path(), "raftrs", None);
        let dirs = [first.with_extension("copy"), first, of("plugin-a-3", 2), of("plugin-a-1", 3)];
        dirs.iter().for_each(|dir| std::fs::create_dir_all(dir.join("log")).unwrap());
        remove(&RealDisk, root.path(), &(1..3)).unwrap();
        assert_eq!(dirs.map(|dir| dir.exists()), [true, false, false, true]);
        assert_eq!(
            [2, 3].map(|number| have_files(&RealDisk, root.path(), &(number..=number)).unwrap()),
            [false, true]
        );
    }
}
