//! A cache of open files with a limit. A partition opens its files on first use; the least recently used are closed
//! first.
//!
//! The cache of a node borrows descriptors from the share of connections, and returns one for each open connection.
//!
//! The use of an open file locks only the stripe of its log. Opening and closing one lock the whole cache.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;

use super::file_names::FileKind;
use crate::{
    ids::Offset,
    runtime::{Descriptors, DiskFile, is_out_of_descriptors},
};

/// Limits the kernel's memory for open files under a very high limit of descriptors.
const BORROWED_MAX: usize = 65_536;

/// A small cache has one stripe.
const FILES_PER_STRIPE: usize = 16;
/// Enough that the threads of a large machine rarely meet at a lock.
const STRIPES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FileKey {
    pub(super) log: u64,
    pub(super) base: Offset,
    pub(super) kind: FileKind,
}

/// The open files of all logs of a node.
///
/// A file stays open while a reader or writer holds it, even if the cache has evicted it, and further readers share
/// it. The limit covers the cached files and must leave descriptors for those in use.
pub struct FileCache {
    budget: usize,
    /// Further files that are cached while no connection is open.
    borrowed_max: usize,
    next_log: AtomicU64,
    /// Locked before a stripe of `index`.
    ring: Mutex<Ring>,
    index: Index,
    /// Each [`PinnedFile`] has a reference.
    pins: Arc<()>,
}

/// A file that stays open although the cache evicts it.
#[derive(Clone)]
pub(super) struct PinnedFile {
    pub(super) file: Arc<dyn DiskFile>,
    _permit: Arc<()>,
}

/// The descriptor of a connection, which the cache may borrow again when this is dropped.
pub(crate) struct ReservedDescriptor(Arc<FileCache>);

impl Drop for ReservedDescriptor {
    fn drop(&mut self) {
        if let Some(connections) = &mut self.0.ring.lock().connections {
            *connections -= 1;
        }
    }
}

/// The CLOCK algorithm: the hand skips files that were used since its last round and evicts the first that was not.
#[derive(Default)]
struct Ring {
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    hand: usize,
    /// `None` before the first reservation: the cache borrows nothing from a server that does not count its connections.
    connections: Option<usize>,
}

struct Slot {
    key: FileKey,
    file: Arc<dyn DiskFile>,
}

/// Finds the files of the ring, and evicted ones that are in use, for example by a response that its client has not read yet.
struct Index(SmallVec<[Stripe; 1]>);

/// The files of a share of the logs, with a cache line of its own.
#[derive(Default)]
#[repr(align(64))]
struct Stripe(Mutex<HashMap<FileKey, Entry>>);

struct Entry {
    file: Weak<dyn DiskFile>,
    /// The slot in the ring; `None` after the eviction.
    place: Option<usize>,
    used: bool,
}

impl FileCache {
    /// Creates a cache of at most `budget` open files; at least one.
    #[must_use]
    pub fn new(budget: usize) -> Arc<Self> {
        Self::sharing(Descriptors { files: budget, connections: 0 })
    }

    /// Creates the cache of a node. It never borrows the last quarter of the share of connections, because they are accepted
    /// before they [reserve](Self::reserve_descriptor) their descriptors.
    pub(crate) fn sharing(descriptors: Descriptors) -> Arc<Self> {
        let borrowed_max = (descriptors.connections / 4 * 3).min(BORROWED_MAX);
        let stripes =
            (descriptors.files.saturating_add(borrowed_max) / FILES_PER_STRIPE).clamp(1, STRIPES_MAX);
        Arc::new(Self {
            budget: descriptors.files.max(1),
            borrowed_max,
            next_log: AtomicU64::new(1),
            ring: Mutex::default(),
            index: Index(std::iter::repeat_with(Stripe::default).take(stripes).collect()),
            pins: Arc::default(),
        })
    }

    /// The number of cached open files.
    #[must_use]
    pub fn open_files(&self) -> usize {
        self.ring.lock().len()
    }

    /// Counts a connection, and closes a file if the cache has borrowed its descriptor.
    pub(crate) fn reserve_descriptor(self: &Arc<Self>) -> ReservedDescriptor {
        let mut ring = self.ring.lock();
        *ring.connections.get_or_insert(0) += 1;
        let evicted = (ring.len() > self.capacity(&ring)).then(|| ring.evict(&self.index));
        drop((ring, evicted)); // Closes the file outside the lock.
        ReservedDescriptor(self.clone())
    }

    fn capacity(&self, ring: &Ring) -> usize {
        self.budget + ring.connections.map_or(0, |connections| self.borrowed_max.saturating_sub(connections))
    }

    /// Returns a unique number for an open log. A recreated directory never gets a cached file of the deleted one.
    pub(super) fn next_log(&self) -> u64 {
        self.next_log.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the file from the cache, or opens it. If the process is out of file descriptors, closes the unused files
    /// and retries.
    pub(super) fn get(
        &self,
        key: FileKey,
        mut open: impl FnMut() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.index.get(key) {
            return Ok(file);
        }
        let file = match open() {
            Err(error) if is_out_of_descriptors(&error) => {
                self.clear();
                open()?
            }
            opened => opened?,
        };
        let mut ring = self.ring.lock();
        let capacity = self.capacity(&ring);
        let evicted = ring.insert(&self.index, Slot { key, file: file.clone() }, capacity);
        drop((ring, evicted)); // Closes the file outside the lock.
        Ok(file)
    }

    /// Keeps a file open; `None` if half as many are pinned as the cache holds without borrowing.
    pub(super) fn pin(&self, file: Arc<dyn DiskFile>) -> Option<PinnedFile> {
        (Arc::strong_count(&self.pins) <= self.budget.div_ceil(2))
            .then(|| PinnedFile { file, _permit: self.pins.clone() })
    }

    /// Removes all files from the cache. Files in use are closed by their last user.
    pub(crate) fn clear(&self) {
        let all = self.ring.lock().take(&self.index);
        drop(all);
    }

    /// Removes a file from the cache.
    pub(super) fn remove(&self, key: FileKey) -> Option<Arc<dyn DiskFile>> {
        self.ring.lock().remove(&self.index, key).map(|slot| slot.file)
    }
}

impl std::fmt::Debug for FileCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileCache").field("budget", &self.budget).finish_non_exhaustive()
    }
}

impl Index {
    #[expect(clippy::indexing_slicing, reason = "there is at least one stripe")]
    fn stripe(&self, key: FileKey) -> MutexGuard<'_, HashMap<FileKey, Entry>> {
        self.0[key.log as usize % self.0.len()].0.lock()
    }

    fn get(&self, key: FileKey) -> Option<Arc<dyn DiskFile>> {
        let mut stripe = self.stripe(key);
        let entry = stripe.get_mut(&key)?;
        entry.used = true;
        entry.file.upgrade()
    }

    fn insert(&self, slot: &Slot, place: usize) {
        let mut stripe = self.stripe(slot.key);
        // Closed files are removed before the table grows, and it then has space for as many again as it keeps.
        if stripe.len() == stripe.capacity() {
            stripe.retain(|_, entry| entry.file.strong_count() > 0);
            let kept = stripe.len();
            stripe.reserve(kept);
        }
        stripe.insert(slot.key, Entry { file: Arc::downgrade(&slot.file), place: Some(place), used: true });
    }

    /// Returns whether a file was used since the last call.
    fn take_used(&self, key: FileKey) -> bool {
        self.stripe(key).get_mut(&key).is_some_and(|entry| std::mem::take(&mut entry.used))
    }

    /// Forgets a file that has left the ring, unless it is in use.
    fn evict(&self, slot: &Slot) {
        let mut stripe = self.stripe(slot.key);
        if Arc::strong_count(&slot.file) == 1 {
            stripe.remove(&slot.key);
        } else if let Some(entry) = stripe.get_mut(&slot.key) {
            entry.place = None;
        }
    }
}

impl Ring {
    fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn take(&mut self, index: &Index) -> Vec<Option<Slot>> {
        self.free.clear();
        self.hand = 0;
        let slots = std::mem::take(&mut self.slots);
        slots.iter().flatten().for_each(|slot| index.evict(slot));
        slots
    }

    fn insert(&mut self, index: &Index, slot: Slot, budget: usize) -> Option<Slot> {
        let evicted = match self.remove(index, slot.key) {
            None if self.len() >= budget => self.evict(index),
            replaced => replaced,
        };
        let place = match self.free.pop() {
            Some(place) => place,
            None => {
                self.slots.push(None);
                self.slots.len() - 1
            }
        };
        index.insert(&slot, place);
        if let Some(target) = self.slots.get_mut(place) {
            *target = Some(slot);
        }
        evicted
    }

    fn evict(&mut self, index: &Index) -> Option<Slot> {
        let round = self.slots.len();
        for step in 0..round * 2 {
            self.hand = if self.hand + 1 < round { self.hand + 1 } else { 0 };
            // The second round takes any file, because other threads may use all of them again meanwhile.
            if let Some(Some(slot)) = self.slots.get(self.hand)
                && (step >= round || !index.take_used(slot.key))
            {
                index.evict(slot);
                return self.vacate(self.hand);
            }
        }
        None
    }

    fn remove(&mut self, index: &Index, key: FileKey) -> Option<Slot> {
        let place = index.stripe(key).remove(&key)?.place?;
        self.vacate(place)
    }

    fn vacate(&mut self, place: usize) -> Option<Slot> {
        self.free.push(place);
        self.slots.get_mut(place)?.take()
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::mpsc, time::Duration};

    use super::*;
    use crate::runtime::{Disk, Open, RealDisk};

    fn key(base: i64) -> FileKey {
        FileKey { log: 1, base: Offset(base), kind: FileKind::Log }
    }

    fn open(dir: &Path, base: i64) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(&dir.join(base.to_string()), Open::Write)
    }

    #[test]
    fn the_cache_keeps_the_newest_file_and_stays_within_its_budget() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::new(3);
        for base in 0..3 {
            file_cache.get(key(base), || open(dir.path(), base)).unwrap();
        }
        for base in 3..20 {
            file_cache.get(key(base), || open(dir.path(), base)).unwrap();
            assert_eq!(file_cache.open_files(), 3);
            // The newest file is cached and not opened again.
            file_cache.get(key(base), || panic!("opened twice")).unwrap();
        }
    }

    #[test]
    fn an_evicted_file_is_shared_while_it_is_in_use_and_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::new(1);
        let get = |base| file_cache.get(key(base), || open(dir.path(), base)).unwrap();
        let in_use: Vec<_> = (0..100).map(get).collect();
        file_cache.clear();
        assert!((0..).zip(&in_use).all(|(base, file)| Arc::ptr_eq(file, &get(base))));
        file_cache.remove(key(0));
        assert!(!Arc::ptr_eq(&in_use[0], &get(0)));
    }

    #[test]
    fn the_cache_borrows_the_descriptors_that_connections_do_not_use() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::sharing(Descriptors::share(16));
        let fill = || {
            (0..20).for_each(|base| drop(file_cache.get(key(base), || open(dir.path(), base)).unwrap()));
            file_cache.open_files()
        };
        assert_eq!(fill(), 4);
        drop(file_cache.reserve_descriptor());
        assert_eq!(fill(), 10);
        let mut connections = Vec::new();
        for files in [9, 8, 7, 6, 5, 4, 4, 4] {
            connections.push(file_cache.reserve_descriptor());
            assert_eq!((file_cache.open_files(), fill()), (files, files));
        }
        drop(connections);
        assert_eq!(fill(), 10);
    }

    #[test]
    fn the_use_of_an_open_file_waits_neither_for_the_ring_nor_for_another_log() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::new(1024);
        file_cache.get(key(0), || open(dir.path(), 0)).unwrap();
        let _locks = (file_cache.ring.lock(), file_cache.index.stripe(FileKey { log: 2, ..key(0) }));
        let ((found, result), shared) = (mpsc::channel(), file_cache.clone());
        let get = move || found.send(shared.get(key(0), || panic!("opened twice")).is_ok());
        std::thread::Builder::new().spawn(get).unwrap();
        assert_eq!(result.recv_timeout(Duration::from_secs(60)), Ok(true));
    }

    #[test]
    fn the_logs_of_all_stripes_share_the_budget_and_a_used_file_stays() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::new(64);
        let get = |log| file_cache.get(FileKey { log, ..key(0) }, || open(dir.path(), 0)).unwrap();
        (0..70).for_each(|log| drop(get(log)));
        let busy = Arc::downgrade(&get(69));
        for log in 70..1000 {
            drop((get(log), get(69)));
            assert_eq!((file_cache.open_files(), busy.strong_count()), (64, 1));
        }
        assert_eq!(file_cache.index.0.iter().map(|stripe| stripe.0.lock().len()).sum::<usize>(), 64);
    }

    #[test]
    fn a_removed_file_is_opened_again() {
        let dir = tempfile::tempdir().unwrap();
        let file_cache = FileCache::new(3);
        file_cache.get(key(0), || open(dir.path(), 0)).unwrap();
        file_cache.remove(key(0));
        assert_eq!(file_cache.open_files(), 0);
        let mut opened = false;
        let again = || {
            opened = true;
            open(dir.path(), 0)
        };
        file_cache.get(key(0), again).unwrap();
        assert!(opened);
    }
}
