//! The file `quorate.life`: the boot of the machine in which the node ran last, whether it was shut down cleanly, and failed
//! fsyncs. Losses stay in it until the controller has committed them, however often the node starts before that.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use crate::{
    ids::LogIndex,
    runtime::{Disk, Open, read_file, replace_file},
};

const NAME: &str = "quorate.life";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 4096;
/// The file is padded to one sector, so that it can be overwritten on a full disk.
const FILE_BYTES: usize = 512;

const DIRECTORIES_LOST: &str = "log.dirs.lost";

/// Returns whether the directory has been the metadata directory of a node.
///
/// # Errors
/// The lookup failed: the directory may be in use.
pub(crate) fn exists(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    disk.exists(&dir.join(NAME))
}

/// Records for the next start that an operator has accepted the loss of log directories. The other lines stay.
///
/// # Errors
/// IO errors.
pub(crate) fn record_lost_directories(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join(NAME);
    let before = match read_file(disk, &path, FILE_BYTES_MAX) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(error),
    };
    let others = before.lines().filter(|line| !line.starts_with(DIRECTORIES_LOST));
    let text: String = others.map(|line| format!("{line}\n")).collect();
    replace_file(disk, &path, format!("{text}{DIRECTORIES_LOST}=true\n").as_bytes())
}

/// The content of the file for the running process.
#[derive(Debug)]
pub(crate) struct ShutdownState {
    path: PathBuf,
    /// The boot id of the machine.
    boot: String,
    /// The process was shut down cleanly: everything is synced.
    is_clean: bool,
    /// The previous process has synced all logs, or there was none.
    pub(super) was_clean: bool,
    /// The log directories have WAL files.
    pub(super) has_wal: bool,
    /// The machine went down since the last clean shutdown: the tails of logs may be torn.
    pub(super) has_torn_logs: bool,
    /// The page cache was lost, and the controller has not committed that yet.
    pub(super) page_cache_lost: bool,
    /// The last change of a topic to `synced` after which the earlier records were synced; 0 if none.
    pub(super) synced_durability_change: LogIndex,
    /// An fsync failed, and the controller has not committed that yet.
    pub(super) sync_failed: bool,
    /// An operator has accepted the loss of log directories, and the controller has not committed that yet.
    pub(super) directories_lost: bool,
    /// An fsync failed in this boot: the kernel may have marked pages as clean that were never written. After a
    /// reboot, reads return the content of the disk.
    pub(super) is_page_cache_suspect: bool,
    /// An fsync failed in this process: a registration reports only earlier ones.
    has_failed: bool,
}

impl ShutdownState {
    /// Reads the state at the start of a process, and durably marks the shutdown as not clean. `is_used` states whether the
    /// node's directories have content.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, is_used: bool) -> io::Result<Self> {
        let path = dir.join(NAME);
        let boot = disk.boot_id()?;
        let text = match read_file(disk, &path, FILE_BYTES_MAX) {
            Ok(bytes) => String::from_utf8(bytes).ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
        };
        let value = |name: &str| {
            let mut lines = text.as_deref().unwrap_or_default().lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
        };
        let is_set = |name: &str| value(name) == Some("true");
        let page_cache_lost = match value("boot") {
            Some(before) => before != boot && !is_set("ended"),
            // Without the file, used directories may have been copied from another machine.
            None => is_used,
        };
        let is_page_cache_suspect = value("sync.failed.in.boot") == Some(boot.as_str());
        let state = Self {
            path,
            boot,
            is_clean: false,
            was_clean: is_set("ended") || !is_used,
            has_wal: is_set("wal"),
            has_torn_logs: page_cache_lost || (is_set("torn") && !is_set("ended")),
            page_cache_lost: page_cache_lost || is_set("page.cache.lost"),
            synced_durability_change: LogIndex(
                value("durability.change").and_then(|index| index.parse().ok()).unwrap_or(0),
            ),
            sync_failed: is_set("sync.failed"),
            directories_lost: is_set(DIRECTORIES_LOST),
            is_page_cache_suspect,
            has_failed: false,
        };
        state.write(disk)?;
        Ok(state)
    }

    /// Clears the losses that the controller has committed.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn mark_reported(&mut self, disk: &dyn Disk) -> io::Result<()> {
        (self.page_cache_lost, self.sync_failed, self.directories_lost) = (false, self.has_failed, false);
        self.write(disk)
    }

    /// Records that the WALs are open. Records that a damaged one `has_lost` are reported like those of a failed fsync.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn mark_wal_opened(&mut self, disk: &dyn Disk, has_lost: bool) -> io::Result<()> {
        if self.has_wal && !has_lost {
            return Ok(());
        }
        self.has_wal = true;
        self.sync_failed |= has_lost;
        self.write(disk)
    }

    /// Records that the replicas have synced their records from before this change of a topic to `synced`.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn mark_durability_synced(&mut self, disk: &dyn Disk, change: LogIndex) -> io::Result<()> {
        self.synced_durability_change = change;
        self.write(disk)
    }

    pub(super) fn has_unreported_losses(&self) -> bool {
        self.page_cache_lost || self.sync_failed || self.directories_lost
    }

    /// Records a failed fsync. If the file cannot be replaced, it is overwritten: until a reboot, the page cache suffices.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn sync_failed(&mut self, disk: &dyn Disk) -> io::Result<()> {
        (self.sync_failed, self.is_page_cache_suspect, self.has_failed) = (true, true, true);
        self.write(disk).or_else(|_| {
            let file = disk.open(&self.path, Open::Write)?;
            file.write_at(&mut [IoSlice::new(self.encode().as_bytes())], 0)?;
            file.sync_now()
        })
    }

    /// Marks the shutdown as clean. Everything must be synced.
    ///
    /// # Errors
    /// IO errors.
    pub(super) fn mark_clean(&mut self, disk: &dyn Disk) -> io::Result<()> {
        self.is_clean = true;
        self.write(disk)
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        replace_file(disk, &self.path, self.encode().as_bytes())
    }

    fn encode(&self) -> String {
        let Self { boot, is_clean, has_torn_logs, page_cache_lost, sync_failed, directories_lost, .. } = self;
        let failed_in = if self.is_page_cache_suspect { boot.as_str() } else { "" };
        let text = format!(
            "version=1\nboot={boot}\nended={is_clean}\ntorn={has_torn_logs}\npage.cache.lost={page_cache_lost}\n\
             sync.failed={sync_failed}\nsync.failed.in.boot={failed_in}\n{DIRECTORIES_LOST}={directories_lost}\nwal={}\n\
             durability.change={}\n",
            self.has_wal, self.synced_durability_change.0
        );
        format!("{text:<width$}\n", width = FILE_BYTES - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{
        Clock, Rng,
        simulated::{Crash, SimulatedDisk},
    };

    fn disk() -> SimulatedDisk {
        let disk = SimulatedDisk::new(Clock::system(), Rng::seeded(1));
        disk.mount("/meta".as_ref()).unwrap();
        disk
    }

    fn open(disk: &SimulatedDisk) -> ShutdownState {
        ShutdownState::open(disk, "/meta".as_ref(), true).unwrap()
    }

    #[tokio::test]
    async fn a_killed_process_loses_nothing_and_a_reboot_loses_the_page_cache() {
        let disk = disk();
        assert!(!ShutdownState::open(&disk, "/meta".as_ref(), false).unwrap().page_cache_lost);
        disk.crash(Crash::Process);
        assert!(!open(&disk).page_cache_lost, "only the process was killed");
        disk.crash(Crash::PowerLoss);
        assert!(open(&disk).page_cache_lost);
        assert!(open(&disk).page_cache_lost, "until it is reported");
        let mut state = open(&disk);
        state.mark_reported(&disk).unwrap();
        assert!(!open(&disk).page_cache_lost);
        assert!(open(&disk).has_torn_logs, "a log that was not opened since may still have a torn tail");
        open(&disk).mark_clean(&disk).unwrap();
        disk.crash(Crash::PowerLoss);
        let state = open(&disk);
        assert!(!state.page_cache_lost && !state.has_torn_logs, "after a clean shutdown");
    }

    #[tokio::test]
    async fn a_failed_fsync_is_kept_until_it_is_reported() {
        let disk = disk();
        let mut state = open(&disk);
        state.sync_failed(&disk).unwrap();
        state.mark_reported(&disk).unwrap();
        assert!(open(&disk).sync_failed, "the registration had been sent before the failure");
        open(&disk).mark_reported(&disk).unwrap();
        let state = open(&disk);
        assert!(!state.sync_failed && state.is_page_cache_suspect, "same page cache");
        disk.crash(Crash::PowerLoss);
        assert!(!open(&disk).is_page_cache_suspect, "the page cache is gone");
    }

    #[tokio::test]
    async fn a_failed_fsync_is_recorded_on_a_full_disk() {
        let disk = disk();
        let mut state = open(&disk);
        disk.set_capacity(Some(disk.used_bytes()));
        state.sync_failed(&disk).unwrap();
        disk.set_capacity(None);
        let state = open(&disk);
        assert!(state.sync_failed && state.is_page_cache_suspect);
    }

    #[tokio::test]
    async fn used_directories_without_the_file_may_have_lost_the_page_cache() {
        assert!(open(&disk()).page_cache_lost);
    }
}
