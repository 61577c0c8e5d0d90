//! The file `quorate.observer`, which lists the last known voters. It exists while this node observes: the image
//! beside it may then be ahead of the log of the node's own backend.

use std::{collections::BTreeMap, io, path::Path};

use crate::{
    ids::NodeId,
    runtime::{Disk, read_file, replace_file},
};

pub(crate) const NAME: &str = "quorate.observer";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The controller listener of each voter.
pub(crate) type Voters = BTreeMap<NodeId, String>;

/// Reads the voters in the file; `None` if it does not exist.
///
/// # Errors
/// IO errors.
pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Voters>> {
    let text = match read_file(disk, &dir.join(NAME), FILE_BYTES_MAX) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let listed = text.lines().find_map(|line| line.strip_prefix("voters=")).unwrap_or_default();
    let voter = |text: &str| {
        let (node, endpoint) = text.split_once('@')?;
        Some((NodeId(node.parse().ok()?), endpoint.to_owned()))
    };
    Ok(Some(listed.split(',').filter_map(voter).collect()))
}

/// Writes the file, or removes it for `None`.
///
/// # Errors
/// IO errors.
pub(crate) fn store(disk: &dyn Disk, dir: &Path, voters: Option<&Voters>) -> io::Result<()> {
    let path = dir.join(NAME);
    let Some(voters) = voters else {
        return match disk.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => disk.sync_dir(dir),
        };
    };
    let listed: Vec<String> = voters.iter().map(|(node, endpoint)| format!("{node}@{endpoint}")).collect();
    replace_file(disk, &path, format!("version=1\nvoters={}\n", listed.join(",")).as_bytes())
}

/// Makes a node whose own log is lost observe, from its next start until that log has caught up.
///
/// # Errors
/// IO errors.
pub(super) fn record_observing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let voters = load(disk, dir)?.unwrap_or_default();
    store(disk, dir, Some(&voters))
}
