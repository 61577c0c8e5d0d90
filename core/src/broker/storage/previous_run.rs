//! The report of a node's previous run, and the file `quorate.life` that carries it from one process to the next. Losses stay in
//! the file until the controller has committed them, however often the node starts before that.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use parking_lot::Mutex;
use quorate_consensus::LogId;
use uuid::Uuid;

use crate::{
    broker::node::{LOGGER, NodeContext},
    controller::MissingDirectories,
    ids::{DirectoryId, LogIndex},
    log::PageCache,
    runtime::{Disk, Open, read_file, replace_file},
};

const NAME: &str = "quorate.life";
/// More than the file ever has.
const FILE_BYTES_MAX: u64 = 4096;
/// The file is padded to one sector, so that it can be overwritten on a full disk.
const FILE_BYTES: usize = 512;

const DIRECTORIES_LOST: &str = "log.dirs.lost";

/// The state in which the previous run has left a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PreviousRun {
    pub(crate) storage: StorageState,
    /// The process has synced all logs, or there was none.
    pub(crate) was_clean: bool,
    /// The log directories have WAL files.
    pub(crate) had_wal: bool,
    /// The machine went down since the last clean shutdown: the tails of logs may be torn.
    pub(crate) has_torn_logs: bool,
    /// An fsync failed in this boot: the kernel may have marked pages as clean that were never written. After a
    /// reboot, reads return the content of the disk.
    pub(crate) is_page_cache_suspect: bool,
}

/// The identity and the losses of a node's directories: the public part of the report of its previous run.
///
/// The caller of [`start`](crate::broker::start::Bound::start) sets `cluster`, `generation` and `directories`, and may report
/// losses. The start adds the losses that it detects, and sets `synced_durability_change`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageState {
    /// The cluster id in `meta.properties`; `None` for new directories.
    pub cluster: Option<Uuid>,
    /// The generation of the metadata log, from 1.
    pub generation: u64,
    /// The ids of the log directories, in the order of `log.dirs`.
    pub directories: Vec<DirectoryId>,
    /// Unsynced records were lost, and the controller has not committed that yet.
    pub page_cache_lost: bool,
    /// An fsync failed, and the controller has not committed that yet.
    pub sync_failed: bool,
    /// The state of log directories that this node had before and misses now, see
    /// [`accept_loss`](super::log_dirs::accept_loss).
    pub missing_directories: MissingDirectories,
    /// The last change of a topic to `synced` after which the earlier records were synced; 0 if none.
    pub synced_durability_change: LogIndex,
}

impl Default for StorageState {
    /// The report for new directories.
    fn default() -> Self {
        Self {
            cluster: None,
            generation: 1,
            directories: Vec::new(),
            page_cache_lost: false,
            sync_failed: false,
            missing_directories: MissingDirectories::MayReturn,
            synced_durability_change: LogIndex(0),
        }
    }
}

impl PreviousRun {
    pub(crate) fn page_cache(&self) -> PageCache {
        if self.has_torn_logs || self.storage.page_cache_lost { PageCache::Lost } else { PageCache::Kept }
    }

    /// The metadata log that the log directories belong to; `None` for new ones.
    pub(crate) fn log_id(&self) -> Option<LogId> {
        Some(LogId::of(self.storage.cluster?, self.storage.generation))
    }

    fn has_lost_directories(&self) -> bool {
        self.storage.missing_directories != MissingDirectories::MayReturn
    }
}

/// The open file. Its methods block on the disk, and return its errors.
#[derive(Debug)]
pub(crate) struct RunFile {
    pub(crate) previous: PreviousRun,
    /// The content of the file: the report for the next start.
    next: Mutex<PreviousRun>,
    /// An fsync failed in this process: a registration reports only earlier ones. Accessed under the lock of `next`.
    has_failed: AtomicBool,
    /// Held during a change of [`quorate.offline`](super::identity::offline_epochs).
    pub(super) offline_file: Mutex<()>,
    path: PathBuf,
    /// The boot id of the machine.
    boot: String,
}

impl RunFile {
    /// Completes the `given` report from the file, and durably marks this run as not clean. `is_used` states whether the
    /// node's directories have content.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path, is_used: bool, given: StorageState) -> io::Result<Self> {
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
        let stored = StorageState {
            page_cache_lost: page_cache_lost || is_set("page.cache.lost"),
            sync_failed: is_set("sync.failed"),
            missing_directories: match is_set(DIRECTORIES_LOST) {
                true => MissingDirectories::Lost { intact: Vec::new() },
                false => MissingDirectories::MayReturn,
            },
            synced_durability_change: LogIndex(
                value("durability.change").and_then(|index| index.parse().ok()).unwrap_or(0),
            ),
            ..given
        };
        let next = PreviousRun {
            storage: stored.clone(),
            was_clean: false,
            had_wal: is_set("wal"),
            has_torn_logs: page_cache_lost || (is_set("torn") && !is_set("ended")),
            is_page_cache_suspect: value("sync.failed.in.boot") == Some(boot.as_str()),
        };
        let storage = StorageState {
            page_cache_lost: stored.page_cache_lost || given.page_cache_lost,
            sync_failed: stored.sync_failed || given.sync_failed,
            missing_directories: given.missing_directories,
            ..stored
        };
        let previous = PreviousRun { storage, was_clean: is_set("ended") || !is_used, ..next };
        let file = Self {
            previous,
            next: Mutex::new(next),
            has_failed: AtomicBool::new(false),
            offline_file: Mutex::default(),
            path,
            boot,
        };
        file.write(disk, &file.next.lock())?;
        Ok(file)
    }

    /// True if an operator has accepted the loss of log directories, and the controller has not committed that yet.
    pub(crate) fn has_lost_directories(&self) -> bool {
        self.next.lock().has_lost_directories()
    }

    /// Records that the WALs are open. Records that a damaged one `has_lost` are reported like those of a failed fsync.
    pub(crate) fn mark_wal_opened(&mut self, disk: &dyn Disk, has_lost: bool) -> io::Result<()> {
        if self.previous.had_wal && !has_lost {
            return Ok(());
        }
        self.previous.storage.sync_failed |= has_lost;
        let mut next = self.next.lock();
        next.had_wal = true;
        next.storage.sync_failed |= has_lost;
        self.write(disk, &next)
    }

    /// Clears the losses that the controller has committed.
    pub(crate) fn mark_reported(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut next = self.next.lock();
        if !next.storage.page_cache_lost && !next.storage.sync_failed && !next.has_lost_directories() {
            return Ok(());
        }
        next.storage.page_cache_lost = false;
        next.storage.sync_failed = self.has_failed.load(Relaxed);
        next.storage.missing_directories = MissingDirectories::MayReturn;
        self.write(disk, &next)
    }

    /// Records that the replicas have synced their records from before this change of a topic to `synced`.
    pub(crate) fn mark_durability_synced(&self, disk: &dyn Disk, change: LogIndex) -> io::Result<()> {
        let mut next = self.next.lock();
        next.storage.synced_durability_change = change;
        self.write(disk, &next)
    }

    /// Marks the shutdown as clean. Everything must be synced.
    pub(crate) fn mark_clean(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut next = self.next.lock();
        next.was_clean = true;
        self.write(disk, &next)
    }

    /// Records a failed fsync for the next start, and fails the node.
    pub(crate) fn fail_sync(&self, node: &NodeContext, reason: &str) {
        if let Err(error) = self.mark_sync_failed(node.disk.unmonitored()) {
            tracing::error!(
                target: LOGGER,
                %error,
                "the failed fsync was not recorded: reboot the machine before the node starts again"
            );
        }
        node.fail(reason);
    }

    /// Sets [`PreviousRun::is_page_cache_suspect`] for the next start.
    pub(super) fn mark_page_cache_suspect(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut next = self.next.lock();
        next.is_page_cache_suspect = true;
        self.write(disk, &next)
    }

    /// If the file cannot be replaced, it is overwritten: until a reboot, the page cache suffices.
    fn mark_sync_failed(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut next = self.next.lock();
        (next.storage.sync_failed, next.is_page_cache_suspect) = (true, true);
        self.has_failed.store(true, Relaxed);
        self.write(disk, &next).or_else(|_| {
            let file = disk.open(&self.path, Open::Write)?;
            file.write_at(&mut [IoSlice::new(self.encode(&next).as_bytes())], 0)?;
            file.sync_now()
        })
    }

    fn write(&self, disk: &dyn Disk, run: &PreviousRun) -> io::Result<()> {
        replace_file(disk, &self.path, self.encode(run).as_bytes())
    }

    fn encode(&self, run: &PreviousRun) -> String {
        let PreviousRun { was_clean, has_torn_logs, had_wal, .. } = run;
        let StorageState { page_cache_lost, sync_failed, .. } = run.storage;
        let boot = self.boot.as_str();
        let failed_in = if run.is_page_cache_suspect { boot } else { "" };
        let text = format!(
            "version=1\nboot={boot}\nended={was_clean}\ntorn={has_torn_logs}\npage.cache.lost={page_cache_lost}\n\
             sync.failed={sync_failed}\nsync.failed.in.boot={failed_in}\n{DIRECTORIES_LOST}={}\nwal={had_wal}\n\
             durability.change={}\n",
            run.has_lost_directories(),
            run.storage.synced_durability_change.0
        );
        format!("{text:<width$}\n", width = FILE_BYTES - 1)
    }
}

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

    fn open(disk: &SimulatedDisk) -> RunFile {
        RunFile::open(disk, "/meta".as_ref(), true, StorageState::default()).unwrap()
    }

    #[tokio::test]
    async fn a_killed_process_loses_nothing_and_a_reboot_loses_the_page_cache() {
        let disk = disk();
        assert!(
            !RunFile::open(&disk, "/meta".as_ref(), false, StorageState::default())
                .unwrap()
                .previous
                .storage
                .page_cache_lost
        );
        disk.crash(Crash::Process);
        assert!(!open(&disk).previous.storage.page_cache_lost, "only the process was killed");
        disk.crash(Crash::PowerLoss);
        assert!(open(&disk).previous.storage.page_cache_lost);
        assert!(open(&disk).previous.storage.page_cache_lost, "until it is reported");
        let state = open(&disk);
        state.mark_reported(&disk).unwrap();
        assert!(!open(&disk).previous.storage.page_cache_lost);
        assert!(
            open(&disk).previous.has_torn_logs,
            "a log that was not opened since may still have a torn tail"
        );
        open(&disk).mark_clean(&disk).unwrap();
        disk.crash(Crash::PowerLoss);
        let state = open(&disk);
        assert!(
            !state.previous.storage.page_cache_lost && !state.previous.has_torn_logs,
            "after a clean shutdown"
        );
    }

    #[tokio::test]
    async fn a_failed_fsync_is_kept_until_it_is_reported() {
        let disk = disk();
        let state = open(&disk);
        state.mark_sync_failed(&disk).unwrap();
        state.mark_reported(&disk).unwrap();
        assert!(
            open(&disk).previous.storage.sync_failed,
            "the registration had been sent before the failure"
        );
        open(&disk).mark_reported(&disk).unwrap();
        let state = open(&disk);
        assert!(
            !state.previous.storage.sync_failed && state.previous.is_page_cache_suspect,
            "same page cache"
        );
        disk.crash(Crash::PowerLoss);
        assert!(!open(&disk).previous.is_page_cache_suspect, "the page cache is gone");
    }

    #[tokio::test]
    async fn a_failed_fsync_is_recorded_on_a_full_disk() {
        let disk = disk();
        let state = open(&disk);
        disk.set_capacity(Some(disk.used_bytes()));
        state.mark_sync_failed(&disk).unwrap();
        disk.set_capacity(None);
        let state = open(&disk);
        assert!(state.previous.storage.sync_failed && state.previous.is_page_cache_suspect);
    }

    #[tokio::test]
    async fn used_directories_without_the_file_may_have_lost_the_page_cache() {
        assert!(open(&disk()).previous.storage.page_cache_lost);
    }
}
