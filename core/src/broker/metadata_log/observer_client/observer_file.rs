//! The file `quorate.observer`, which lists the last known voters. It exists while this node observes: the image
//! beside it may then be ahead of the log of the node's own backend.

use std::{collections::BTreeMap, io, path::Path, time::Duration};

use crate::{
    ids::NodeId,
    runtime::{Disk, Runtime, read_file, replace_file, watch},
};

const NAME: &str = "quorate.observer";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The controller listener of each voter.
pub(super) type Voters = BTreeMap<NodeId, String>;

/// Reads the voters in the file; `None` if it does not exist.
///
/// # Errors
/// IO errors.
pub(super) fn load(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Voters>> {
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
pub(super) fn store(disk: &dyn Disk, dir: &Path, voters: Option<&Voters>) -> io::Result<()> {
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

/// Writes the file in the background.
#[derive(Debug)]
pub(super) struct ObserverFile {
    /// The content to write.
    pub(super) current: watch::Sender<Option<Voters>>,
    /// The content on disk.
    pub(super) written: watch::Sender<Option<Voters>>,
}

impl ObserverFile {
    pub(super) fn new(written: Option<Voters>) -> Self {
        Self { current: watch::Sender::new(written.clone()), written: watch::Sender::new(written) }
    }

    /// True if the file is required and does not exist yet.
    pub(super) fn is_missing(&self) -> bool {
        self.current.borrow().is_some() && self.written.borrow().is_none()
    }

    /// Writes each change until the node stops. Blocks: run it on a thread of its own.
    pub(super) async fn run(&self, runtime: &Runtime, dir: &Path) {
        let mut changes = self.current.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            let mut retry = None;
            if *self.written.borrow() != current {
                match store(runtime.disk.as_ref(), dir, current.as_ref()) {
                    Ok(()) => drop(self.written.send_replace(current)),
                    Err(error) => {
                        let file = dir.join(NAME);
                        tracing::warn!(file = %file.display(), %error, "the observer file was not written");
                        retry = Some(runtime.clock.sleep(RETRY_INTERVAL));
                    }
                }
            }
            let waits = retry.is_none();
            tokio::select! { biased;
                () = runtime.tasks.stopping() => return,
                changed = changes.changed(), if waits => if changed.is_err() { return },
                () = async { if let Some(retry) = retry { retry.await } }, if !waits => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{Clock, Rng, simulated::SimulatedDisk};

    #[tokio::test]
    async fn voters_are_loaded_as_they_were_stored() {
        let disk = SimulatedDisk::new(Clock::system(), Rng::seeded(1));
        let dir: &Path = "/meta".as_ref();
        disk.mount(dir).unwrap();
        assert_eq!(load(&disk, dir).unwrap(), None);
        for voters in
            [Voters::new(), [(NodeId(0), "a:1".to_owned()), (NodeId(7), "[::1]:2".to_owned())].into()]
        {
            store(&disk, dir, Some(&voters)).unwrap();
            assert_eq!(load(&disk, dir).unwrap(), Some(voters));
        }
        store(&disk, dir, None).unwrap();
        store(&disk, dir, None).unwrap();
        assert_eq!(load(&disk, dir).unwrap(), None);
    }
}
