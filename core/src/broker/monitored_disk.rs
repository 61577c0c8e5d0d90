//! The disk of a node. It counts every call in the [`DiskHealth`] of its directory, and classifies every error.
//!
//! A call costs two additions to an atomic counter and a store. It takes no lock and reads no clock.

use std::{
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;

use crate::{
    log::{CallKind, DiskHealth, FileCache},
    runtime::{Descriptors, Disk, DiskFile, ErrorClass, Open, is_out_of_descriptors},
};

/// The suffix of a segment that is being deleted.
const DELETED: &str = ".deleted";

/// A file that never exists. The attempt to remove it writes nothing, and blocks on a frozen file system.
pub(super) const PROBE: &str = ".quorate-probe";

/// Limits the estimate for a file that was written through another descriptor: only a fast disk has more unsynced bytes.
const UNSYNCED_BYTES_MAX: u64 = 128 << 20;

/// The estimate for a sync of a whole file system, which includes the writes of other processes.
const FILE_SYSTEM_BYTES: u64 = 1 << 30;

/// A [`Disk`] with one [`DiskHealth`] for each of some directories. Calls for other paths pass unchanged.
pub(crate) struct MonitoredDisk {
    inner: Arc<dyn Disk>,
    /// The longest path first, so that a directory inside of another one has its own calls.
    directories: Vec<(PathBuf, Arc<DiskHealth>)>,
    /// Gives up its descriptors when any call lacks one, so that the retry of that call succeeds.
    pub(super) file_cache: Arc<FileCache>,
}

impl MonitoredDisk {
    pub(crate) fn new<'a>(inner: Arc<dyn Disk>, directories: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let mut paths: Vec<&PathBuf> = directories.into_iter().collect();
        paths.sort_by_key(|path| (std::cmp::Reverse(path.components().count()), *path));
        paths.dedup();
        let file_cache = FileCache::sharing(Descriptors::share(inner.descriptors_max()));
        Self {
            inner,
            file_cache,
            directories: paths.into_iter().map(|path| (path.clone(), Arc::default())).collect(),
        }
    }

    /// The monitored directories.
    pub(crate) fn directories(&self) -> impl Iterator<Item = (&Path, &DiskHealth)> {
        self.directories.iter().map(|(path, health)| (path.as_path(), &**health))
    }

    /// The state of the monitored directory that contains `path`.
    pub(crate) fn health_of(&self, path: &Path) -> Option<&Arc<DiskHealth>> {
        self.directories.iter().find(|(dir, _)| path.starts_with(dir)).map(|(_, health)| health)
    }

    /// The disk without monitoring, on which a failure is recorded: a failed directory refuses every sync.
    pub(crate) fn unmonitored(&self) -> &dyn Disk {
        &*self.inner
    }

    fn begin_call(&self, path: &Path, kind: CallKind) -> Option<impl Drop> {
        self.health_of(path).map(|health| health.begin_call(kind))
    }

    fn call<T>(&self, path: &Path, call: impl FnOnce(&dyn Disk) -> io::Result<T>) -> io::Result<T> {
        let _call = self.begin_call(path, CallKind::Background);
        self.record(path, call(&*self.inner))
    }

    fn record<T>(&self, path: &Path, result: io::Result<T>) -> io::Result<T> {
        if result.as_ref().is_err_and(is_out_of_descriptors) {
            self.file_cache.clear();
        }
        if let Err(error) = &result
            && let Some(health) = self.health_of(path)
        {
            health.record_error(path, error);
        }
        result
    }

    fn monitor(&self, path: &Path, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let Some(health) = self.health_of(path).cloned() else { return inner };
        Arc::new(MonitoredFile { inner, health, path: path.into(), unsynced_bytes: AtomicU64::new(0) })
    }
}

impl Disk for MonitoredDisk {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.monitor(path, self.call(path, |disk| disk.open(path, open))?))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.monitor(path, self.call(path, |disk| disk.create_private(path))?))
    }

    /// An error is no fault of the disk: the caller writes through the page cache instead.
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let _call = self.begin_call(path, CallKind::Background);
        Ok(self.monitor(path, self.inner.open_direct(path)?))
    }

    fn direct_block_bytes(&self) -> usize {
        self.inner.direct_block_bytes()
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        // A denied change of a mode is no fault of the disk.
        self.inner.make_private(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.call(path, |disk| disk.create_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.call(path, |disk| disk.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.call(path, |disk| disk.exists(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(from, |disk| disk.rename(from, to))
    }

    /// The deletion of a renamed segment has no time limit, as in [`Self::remove_dir_all`].
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        if path.as_os_str().as_encoded_bytes().ends_with(DELETED.as_bytes()) {
            return self.record(path, self.inner.remove_file(path));
        }
        let kind = if path.ends_with(PROBE) { CallKind::Foreground } else { CallKind::Background };
        let _call = self.begin_call(path, kind);
        self.record(path, self.inner.remove_file(path))
    }

    /// Has no time limit: a working disk needs minutes for a large partition, and no request waits for it.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.record(path, self.inner.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let Some(health) = self.health_of(path) else { return self.inner.sync_dir(path) };
        self.call(path, |disk| {
            disk.sync_dir(path).map_err(|error| match ErrorClass::of(&error) {
                // The directory was not opened.
                ErrorClass::NoDescriptors | ErrorClass::Path => error,
                _ => health.record_failed_sync(path, error),
            })
        })?;
        health.check_no_lost_writes()
    }

    fn boot_id(&self) -> io::Result<String> {
        self.inner.boot_id()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.inner.lock(path)
    }

    /// An error does not fail the directory: some file systems do not report their size.
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let _call = self.begin_call(path, CallKind::Foreground);
        self.inner.free_bytes(path)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let _call = self.begin_call(path, CallKind::Background);
        self.inner.total_bytes(path)
    }

    fn descriptors_max(&self) -> usize {
        self.inner.descriptors_max()
    }

    fn is_same_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        self.call(one, |disk| disk.is_same_file_system(one, other))
    }
}

struct MonitoredFile {
    inner: Arc<dyn DiskFile>,
    health: Arc<DiskHealth>,
    path: Box<Path>,
    /// Written through this descriptor since its last sync.
    unsynced_bytes: AtomicU64,
}

impl MonitoredFile {
    fn call<T>(&self, kind: CallKind, call: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        let _call = self.health.begin_call(kind);
        call(&*self.inner).inspect_err(|error| self.health.record_error(&self.path, error))
    }

    /// Estimates the bytes that the next sync writes.
    fn take_unsynced_bytes(&self) -> u64 {
        match self.unsynced_bytes.swap(0, Ordering::Relaxed) {
            0 => self.len().map_or(0, |len| len.min(UNSYNCED_BYTES_MAX)),
            bytes => bytes,
        }
    }

    fn synced(&self, result: io::Result<()>) -> io::Result<()> {
        result.map_err(|error| self.health.record_failed_sync(&self.path, error))?;
        self.health.check_no_lost_writes()
    }
}

#[async_trait]
impl DiskFile for MonitoredFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.call(CallKind::Background, |file| file.read_at(buffer, offset).map_err(ErrorClass::mark_read))
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        let bytes = slices.iter().map(|slice| slice.len() as u64).sum();
        self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.call(CallKind::Foreground, |file| file.write_at(slices, offset))
    }

    fn len(&self) -> io::Result<u64> {
        self.call(CallKind::Background, |file| file.len())
    }

    fn modified_ms(&self) -> Option<i64> {
        let _call = self.health.begin_call(CallKind::Background);
        self.inner.modified_ms()
    }

    fn may_have_links(&self) -> bool {
        let _call = self.health.begin_call(CallKind::Background);
        self.inner.may_have_links()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call(CallKind::Background, |file| file.set_len(len))
    }

    async fn sync(&self) -> io::Result<()> {
        let _call = self.health.begin_sync(self.take_unsynced_bytes());
        self.synced(self.inner.sync().await)
    }

    fn sync_now(&self) -> io::Result<()> {
        let _call = self.health.begin_sync(self.take_unsynced_bytes());
        self.synced(self.inner.sync_now())
    }

    fn can_sync_file_system(&self) -> bool {
        let _call = self.health.begin_call(CallKind::Background);
        self.inner.can_sync_file_system()
    }

    /// Has no time limit: it waits for the writes of other processes, and no acknowledgement waits for it.
    async fn sync_file_system(&self) -> io::Result<()> {
        let _call = self.health.begin_untimed_sync(FILE_SYSTEM_BYTES);
        self.synced(self.inner.sync_file_system().await)
    }

    fn is_cached(&self, offset: u64, len: u64) -> bool {
        self.inner.is_cached(offset, len)
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        let _call = self.health.begin_call(CallKind::Background);
        self.inner.read_ahead(offset, len);
    }

    fn advise_sequential(&self) {
        self.inner.advise_sequential();
    }

    fn start_write_back(&self, len: u32) {
        let _call = self.health.begin_call(CallKind::Background);
        self.inner.start_write_back(len);
    }

    fn preallocate(&self, offset: u64, len: u64) {
        let _call = self.health.begin_call(CallKind::Foreground);
        self.inner.preallocate(offset, len);
    }

    /// An error is no fault of the disk: the write that follows reports it.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        let _call = self.health.begin_call(CallKind::Foreground);
        self.inner.allocate(offset, len)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.inner.descriptor()
    }
}

#[cfg(test)]
#[path = "monitored_disk_test.rs"]
mod tests;
