//! Opens each directory of a node once, and reaches its files through that handle. So a disk that is mounted there later is not
//! touched, and one that is unmounted is not replaced by the empty mount point.

use std::{
    borrow::Cow,
    fs::File,
    io,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::runtime::{Disk, DiskFile, Open, RealDisk, create_dir_durably};
use quorate_core::broker::Broker;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The machine's file system, in which some directories are pinned.
pub(super) struct PinnedDisk {
    /// The longest path first, so that a directory inside of another one has its own handle.
    pins: Vec<Pin>,
}

struct Pin {
    dir: PathBuf,
    /// The name of `_handle` in `/proc`.
    link: PathBuf,
    /// The device and the inode.
    identity: (u64, u64),
    _handle: File,
}

impl Pin {
    fn open(dir: &Path) -> io::Result<Self> {
        create_dir_durably(&RealDisk, dir)?;
        let handle = File::open(dir)?;
        let link = PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
        let found = link.metadata()?;
        Ok(Self { dir: dir.to_owned(), link, identity: (found.dev(), found.ino()), _handle: handle })
    }

    /// Other errors are left to the calls that need the disk.
    fn is_replaced(&self) -> bool {
        match self.dir.metadata() {
            Ok(found) => (found.dev(), found.ino()) != self.identity,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

impl PinnedDisk {
    /// Creates missing directories. One that cannot be opened is used by its path, which reports the error.
    pub(super) fn open<'a>(dirs: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let mut dirs = Vec::from_iter(dirs);
        dirs.sort_by_key(|dir| (std::cmp::Reverse(dir.components().count()), *dir));
        dirs.dedup();
        Self { pins: dirs.into_iter().filter_map(|dir| Pin::open(dir).ok()).collect() }
    }

    /// Fails each directory whose path leads elsewhere: the next start would not find what the node writes. Blocks.
    pub(super) async fn watch(self: Arc<Self>, broker: Arc<Broker>) {
        let mut watched = Vec::from_iter(&self.pins);
        while broker.runtime.clock.timeout(CHECK_INTERVAL, broker.runtime.tasks.stopping()).await.is_err() {
            for Pin { dir, .. } in watched.extract_if(.., |pin| pin.is_replaced()) {
                let failure = format!(
                    "the directory {} was emptied or unmounted, or another disk was mounted there. Start this node again with its \
                     own disk; if that is lost, run 'quorate log-dirs accept-loss FILE'",
                    dir.display()
                );
                broker.fail_directory(dir, &failure);
            }
        }
    }

    fn resolve<'a>(&self, path: &'a Path) -> Cow<'a, Path> {
        let pinned = self.pins.iter().find_map(|pin| Some(pin.link.join(path.strip_prefix(&pin.dir).ok()?)));
        pinned.map_or(Cow::Borrowed(path), Cow::Owned)
    }
}

impl Disk for PinnedDisk {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(&self.resolve(path), open)
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create_private(&self.resolve(path))
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open_direct(&self.resolve(path))
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        RealDisk.make_private(&self.resolve(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(&self.resolve(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(&self.resolve(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(&self.resolve(path))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(&self.resolve(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir_all(&self.resolve(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_dir(&self.resolve(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        RealDisk.lock(&self.resolve(path))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(&self.resolve(path))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.total_bytes(&self.resolve(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(&self.resolve(from), &self.resolve(to))
    }

    fn is_same_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        RealDisk.is_same_file_system(&self.resolve(one), &self.resolve(other))
    }

    fn boot_id(&self) -> io::Result<String> {
        RealDisk.boot_id()
    }

    fn descriptors_max(&self) -> usize {
        RealDisk.descriptors_max()
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::replace_file;

    use super::*;

    #[test]
    fn a_directory_that_takes_the_path_later_is_not_touched() {
        let root = tempfile::tempdir().unwrap();
        let (dir, first) = (root.path().join("data"), root.path().join("first"));
        let disk = PinnedDisk::open([&dir]);
        assert!(!disk.pins[0].is_replaced());
        std::fs::rename(&dir, &first).unwrap();
        std::fs::create_dir(&dir).unwrap();
        create_dir_durably(&disk, &dir.join("orders-0")).unwrap();
        replace_file(&disk, &dir.join("checkpoint"), b"0").unwrap();
        assert_eq!(RealDisk.list(&first).unwrap(), ["checkpoint", "orders-0"]);
        assert_eq!(RealDisk.list(&dir).unwrap(), [""; 0]);
        assert!(disk.pins[0].is_replaced());
    }
}
