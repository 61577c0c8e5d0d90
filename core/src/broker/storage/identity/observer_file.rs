//! The file `quorate.observer`, which lists the last known voters. It exists while this node observes: the image
//! beside it may then be ahead of the log of the node's own backend. A generation with a record has its own file,
//! `quorate.observer.NUMBER`: with a hyphen, it would have the name of a partition's directory.
//!
//! It also lists the controllers that were configured when it was written. Earlier releases omit them.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use super::generation_file;
use crate::{
    ids::NodeId,
    metadata::generation::Generation,
    runtime::{Disk, read_file, replace_file},
};

const NAME: &str = "quorate.observer";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The controller listener of each voter.
pub(crate) type Voters = BTreeMap<NodeId, String>;

pub(crate) fn path(dir: &Path, generation: Option<&Generation>) -> PathBuf {
    dir.join(generation.map_or(NAME.to_owned(), |generation| format!("{NAME}.{}", generation.number)))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    pub(crate) voters: Voters,
    pub(crate) configured: Voters,
}

/// Reads the file; `None` if it does not exist.
///
/// # Errors
/// IO errors.
pub(crate) fn load(disk: &dyn Disk, path: &Path) -> io::Result<Option<Observed>> {
    let text = match read_file(disk, path, FILE_BYTES_MAX) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let voter = |text: &str| {
        let (node, endpoint) = text.split_once('@')?;
        Some((NodeId(node.parse().ok()?), endpoint.to_owned()))
    };
    let [voters, configured] = ["voters=", "configured="].map(|key| {
        let listed = text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
        listed.split(',').filter_map(voter).collect()
    });
    Ok(Some(Observed { voters, configured }))
}

/// Writes the file, or removes it for `None`.
///
/// # Errors
/// IO errors.
pub(crate) fn store(disk: &dyn Disk, path: &Path, observed: Option<&Observed>) -> io::Result<()> {
    let Some(observed) = observed else {
        return match disk.remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir)),
        };
    };
    let [voters, configured] = [&observed.voters, &observed.configured].map(|nodes| {
        Vec::from_iter(nodes.iter().map(|(node, endpoint)| format!("{node}@{endpoint}"))).join(",")
    });
    replace_file(disk, path, format!("version=1\nvoters={voters}\nconfigured={configured}\n").as_bytes())
}

/// Makes a node whose own log is lost observe, from its next start until that log has caught up.
///
/// # Errors
/// IO errors.
pub(super) fn record_observing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = path(dir, generation_file::load(disk, dir)?.as_ref());
    let observed = load(disk, &path)?.unwrap_or_default();
    store(disk, &path, Some(&observed))
}

/// Removes the files of these generations. The one without a number counts as the first.
///
/// # Errors
/// IO errors.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path, numbers: &Range<u64>) -> io::Result<()> {
    let number = |name: &str| match name.strip_prefix(NAME)? {
        "" => Some(1),
        suffix => suffix.strip_prefix('.')?.parse().ok(),
    };
    let mut names = disk.list(dir)?;
    names.retain(|name| number(name).is_some_and(|number| numbers.contains(&number)));
    names.iter().try_for_each(|name| store(disk, &dir.join(name), None))
}
