//! Syncs a log: files are collected under the replica's lock, synced without it, and the result is recorded under it
//! again.

use std::{
    io,
    io::IoSlice,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::FutureExt as _;
use smallvec::SmallVec;

use super::{
    error::{DiskFailure, SegmentError},
    file_names::{FileKind, file_path},
    files::Files,
    leader_epoch_cache::EPOCH_FILE,
    log::Log,
    parallel_syncs::{PendingSync, sync_in_parallel},
    partition_dir::{DirState, sync_new_dir, sync_topic_id},
    scan::SCAN_BYTES,
    segment::{Segment, Unsynced},
    state::{SyncPoint, SyncScope},
    transactions::{CHECKPOINT_FILE, IndexSync},
    wal::WalReleases,
};
use crate::{
    ids::Offset,
    runtime::{Disk, DiskFile, Open, TaskScope, is_out_of_descriptors, is_path_error},
};

/// A job keeps as many files open, beside pinned ones. It opens further ones by name, one at a time.
const OPEN_FILES_MAX: usize = 6;

#[derive(Default)]
struct UnsyncedFiles {
    open: SmallVec<[OpenFile; 2]>,
    closed: Vec<PathBuf>,
    /// The descriptor of a segment may be younger than its writes. It misses an error that another one has reported.
    has_unpinned: bool,
}

struct OpenFile {
    file: Arc<dyn DiskFile>,
    base: Offset,
    kind: FileKind,
}

impl UnsyncedFiles {
    fn add(&mut self, segment: &Segment, files: &Files, kind: FileKind) -> io::Result<()> {
        let base = segment.base();
        self.has_unpinned |= segment.unsynced.as_ref().is_some_and(|unsynced| unsynced.file.is_none());
        match kind {
            // A pinned file is open anyway.
            FileKind::Log if is_pinned(segment) || self.open.len() < OPEN_FILES_MAX => {
                self.open.push(OpenFile { file: segment.file(files)?, base, kind });
            }
            _ if self.open.len() >= OPEN_FILES_MAX => self.closed.push(files.path(base, kind)),
            // The indexes of thousands of logs would evict the files of their batches from the cache.
            _ => match files.take_cached(base, kind) {
                Some(file) => self.open.push(OpenFile { file, base, kind }),
                None => self.closed.push(files.path(base, kind)),
            },
        }
        Ok(())
    }
}

/// Syncs a log up to [`SyncJob::end`].
///
/// [`SyncJob::run`] needs no lock and may take long. After success pass the job to [`Log::finish_sync`]. After a
/// failure the kernel may have dropped the dirty pages although the next sync succeeds: end the process.
#[must_use = "the job syncs nothing until it runs"]
pub struct SyncJob {
    point: SyncPoint,
    scope: SyncScope,
    dir: PathBuf,
    disk: Arc<dyn Disk>,
    wal: Arc<WalReleases>,
    files: UnsyncedFiles,
    /// The content of the leader epoch checkpoint, if it has changed.
    epochs: Option<String>,
    aborted: Option<IndexSync>,
    syncs_directory: bool,
    is_new_dir: bool,
}

impl SyncJob {
    /// The log end offset that the job covers.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.point.end()
    }

    /// Syncs the files. On a real disk this blocks the polling thread.
    ///
    /// # Errors
    /// The disk failed. Every write since the last sync may be lost: do not retry.
    pub async fn run(&self) -> Result<(), DiskFailure> {
        self.sync().await.map_err(|source| self.failure(source))
    }

    /// Replaces [`SyncJob::run`] if acknowledgements wait: the segments and the names of a new or rolled log are synced at the
    /// same time.
    pub(crate) async fn run_for_acks(&self, tasks: &TaskScope) -> Result<(), DiskFailure> {
        let is_single = self.files.open.len() <= 1 && !self.syncs_directory && !self.is_new_dir;
        if is_single || self.scope == SyncScope::Full || !self.files.closed.is_empty() {
            self.run().await?;
        } else {
            let errors = sync_in_parallel(Some(tasks), OPEN_FILES_MAX, self.independent_syncs()).await;
            errors.into_iter().next().map_or(Ok(()), |source| Err(self.failure(source)))?;
        }
        let is_pinned = !self.files.has_unpinned && self.files.closed.is_empty();
        if is_pinned { Ok(()) } else { self.check_other_syncs().await }
    }

    /// Replaces [`SyncJob::run`] beside a job of [`SyncJob::run_for_acks`]. Linux reports an error once to each descriptor, so this
    /// job opens the segments again, and leaves the errors of the pinned descriptors to the other one.
    pub(crate) async fn run_in_background(&mut self) -> Result<(), DiskFailure> {
        self.close_segments().map_err(|source| self.failure(source))?;
        self.run().await?;
        self.check_other_syncs().await
    }

    /// Fails if a descriptor that was opened earlier has got the error of a file.
    async fn check_other_syncs(&self) -> Result<(), DiskFailure> {
        self.wal.segment_syncs.succeeded(&self.dir).await.map_err(|source| self.failure(source))
    }

    /// Replaces the open segments with their names.
    fn close_segments(&mut self) -> io::Result<()> {
        for open in self.files.open.iter().filter(|open| open.kind == FileKind::Log) {
            // Moves the bytes that the file buffers to the page cache, where other descriptors find them.
            open.file.len()?;
            self.files.closed.push(file_path(&self.dir, open.base, FileKind::Log));
        }
        self.files.open.retain(|open| open.kind != FileKind::Log);
        Ok(())
    }

    /// The syncs of open batches and their names. A power cut may keep any subset of them, as it may without a sync.
    fn independent_syncs(&self) -> Vec<PendingSync> {
        let segment = |open: &OpenFile| {
            let (wal, dir, file) = (self.wal.clone(), self.dir.clone(), open.file.clone());
            async move { wal.segment_syncs.sync(&dir, &*file).await }.boxed()
        };
        let mut syncs: Vec<PendingSync> = self.files.open.iter().map(segment).collect();
        let mut add = |sync: fn(&dyn Disk, &Path) -> io::Result<()>| {
            let (disk, dir) = (self.disk.clone(), self.dir.clone());
            syncs.push(async move { sync(&*disk, &dir) }.boxed());
        };
        if self.syncs_directory {
            add(|disk, dir| disk.sync_dir(dir));
        }
        if self.is_new_dir {
            add(sync_topic_id);
            add(|disk, dir| dir.parent().map_or(Ok(()), |parent| disk.sync_dir(parent)));
        }
        syncs
    }

    /// Replaces [`SyncJob::run`] for many logs at once: call this, sync the file system, call
    /// [`SyncJob::rename_files`], and sync the file system again if a job has renamed a file. Closes the job's files.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_files(&mut self) -> Result<(), DiskFailure> {
        self.close_segments().map_err(|source| self.failure(source))?;
        self.files = UnsyncedFiles::default();
        self.write_checkpoints().map(drop).map_err(|source| self.failure(source))
    }

    /// See [`SyncJob::write_files`]. Returns whether a file was renamed.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub fn rename_files(&self) -> Result<bool, DiskFailure> {
        self.rename_checkpoints().map_err(|source| self.failure(source))
    }

    async fn sync(&self) -> io::Result<()> {
        let mut syncs_directory = self.syncs_directory;
        for path in &self.files.closed {
            match self.disk.open(path, Open::Read) {
                // Retention or a truncation has removed the segment. A power cut must not bring it back without its batches.
                Err(error) if error.kind() == io::ErrorKind::NotFound && self.disk.exists(&self.dir)? => {
                    syncs_directory = true;
                }
                file => self.wal.segment_syncs.sync(&self.dir, &*file?).await?,
            }
        }
        let checkpoints = self.write_checkpoints()?;
        for file in self.files.open.iter().map(|open| &open.file).chain(&checkpoints) {
            self.wal.segment_syncs.sync(&self.dir, &**file).await?;
        }
        if self.rename_checkpoints()? || syncs_directory {
            self.disk.sync_dir(&self.dir)?;
        }
        if self.is_new_dir {
            sync_new_dir(&*self.disk, &self.dir)?;
        }
        Ok(())
    }

    /// The name and the content of each checkpoint that has changed.
    fn checkpoints(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let epochs = self.epochs.iter().map(|epochs| (EPOCH_FILE, epochs.as_bytes()));
        epochs.chain(self.aborted.iter().map(|aborted| (CHECKPOINT_FILE, aborted.checkpoint.as_slice())))
    }

    fn write_checkpoints(&self) -> io::Result<Vec<Arc<dyn DiskFile>>> {
        // Open files can be written and synced after their directory was removed.
        if self.scope == SyncScope::Full && !self.disk.exists(&self.dir)? {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the directory was removed while the node was running",
            ));
        }
        let write = |(name, content)| {
            let file = self.disk.open(&self.temporary(name), Open::Write)?;
            // ext4 flushes a file that was truncated when it is closed.
            if !file.is_empty()? {
                file.set_len(0)?;
            }
            file.write_at(&mut [IoSlice::new(content)], 0)?;
            Ok(file)
        };
        self.checkpoints().map(write).collect()
    }

    fn rename_checkpoints(&self) -> io::Result<bool> {
        for (name, _) in self.checkpoints() {
            self.disk.rename(&self.temporary(name), &self.dir.join(name))?;
        }
        Ok(self.checkpoints().next().is_some())
    }

    fn temporary(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.tmp"))
    }

    fn failure(&self, source: io::Error) -> DiskFailure {
        DiskFailure { path: self.dir.clone(), source }
    }
}

impl std::fmt::Debug for SyncJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SyncJob")
            .field("dir", &self.dir)
            .field("end", &self.point.end())
            .finish_non_exhaustive()
    }
}

impl Log {
    /// Returns whether the log has unsynced writes in this scope.
    #[must_use]
    pub fn needs_sync(&self, scope: SyncScope) -> bool {
        match scope {
            SyncScope::Batches => {
                self.synced_end() < self.end || self.segments.iter().any(has_unsynced_batches)
            }
            SyncScope::Full => {
                self.recovery_point() < self.end
                    || self.dir_state == DirState::Unsynced
                    || self.aborted.needs_sync()
                    || self.needs_sync(SyncScope::Batches)
            }
        }
    }

    /// Returns the job that syncs all writes up to now; `None` if there are none. Jobs must not [run](SyncJob::run) at
    /// the same time: only one of them would get the error of a file.
    ///
    /// # Errors
    /// A file cannot be opened, or an index cannot be written.
    pub fn begin_sync(&mut self, scope: SyncScope) -> Result<Option<SyncJob>, DiskFailure> {
        if !self.is_usable() || !self.needs_sync(scope) {
            return Ok(None);
        }
        let mut files = UnsyncedFiles::default();
        for at in 0..self.segments.len() {
            self.collect(at, scope, &mut files)?;
        }
        let epochs = (scope == SyncScope::Full).then(|| self.epochs.encode());
        let epochs = epochs.and_then(|epochs| self.durability.begin_epochs_write(epochs));
        let mut aborted = if scope == SyncScope::Full { self.aborted.begin_sync(&self.files) } else { None };
        files.closed.extend(aborted.iter_mut().flat_map(|aborted| aborted.files.drain(..)));
        Ok(Some(SyncJob {
            point: self.durability.sync_point(self.end),
            is_new_dir: self.dir_state == DirState::Unsynced,
            scope,
            dir: self.files.dir.clone(),
            disk: self.files.disk.clone(),
            wal: self.shared.wal.clone(),
            files,
            epochs,
            aborted,
            syncs_directory: self.durability.unsynced_dir_write().is_some(),
        }))
    }

    /// Adds the unsynced files of a segment.
    fn collect(&mut self, at: usize, scope: SyncScope, into: &mut UnsyncedFiles) -> Result<(), DiskFailure> {
        let collected = self.with_segment(at, |segment, files, config| {
            if has_unsynced_batches(segment) {
                into.add(segment, files, FileKind::Log)?;
            }
            if scope != SyncScope::Full || segment.unsynced_index_write == 0 || !segment.is_created() {
                return Ok(());
            }
            // An open file accepts writes after its removal.
            let path = files.path(segment.base(), FileKind::Log);
            if !files.disk.exists(&path)? {
                return Err(io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("{} was removed", path.display()),
                )
                .into());
            }
            segment.write_indexes(files, config, false)?;
            for &kind in FileKind::INDEXES {
                into.add(segment, files, kind)?;
            }
            Ok(())
        });
        collected.map_err(|failure| match failure {
            SegmentError::Disk(failure) => failure,
            SegmentError::Damaged(damage) => self.failure(io::Error::other(damage)),
        })
    }

    /// Records a successful sync and returns the synced end. A job from before a truncation is ignored.
    pub fn finish_sync(&mut self, job: SyncJob) -> Offset {
        if !self.durability.files_synced(job.point, job.scope, job.epochs) {
            return self.synced_end();
        }
        let is_full = job.scope == SyncScope::Full;
        if is_full {
            self.recent.free_copy();
        }
        for segment in &mut self.segments {
            if segment.unsynced.as_ref().is_some_and(|unsynced| job.point.covers(unsynced.write)) {
                segment.unsynced = None;
            }
            if is_full && job.point.covers(segment.unsynced_index_write) {
                segment.unsynced_index_write = 0;
            }
        }
        if let Some(aborted) = &job.aborted {
            self.aborted.finish_sync(aborted);
        }
        if job.is_new_dir {
            self.dir_state = DirState::Synced;
        }
        self.validate();
        self.synced_end()
    }

    /// The size of the batches above the synced end.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u64 {
        self.durability.unsynced_bytes()
    }

    /// Syncs the batches under the lock, before a truncation. Without `is_complete`, the active segment and the names of
    /// the segments are left to the truncation.
    pub(super) fn sync_batches_now(&mut self, is_complete: bool) -> Result<(), DiskFailure> {
        let Self { files, segments, dir_state, shared, .. } = &*self;
        let sync = || {
            for segment in segments
                .iter()
                .rev()
                .skip(usize::from(!is_complete))
                .filter(|segment| has_unsynced_batches(segment))
            {
                shared.wal.segment_syncs.sync_now(&files.dir, &*segment.file(files)?)?;
            }
            if is_complete {
                files.disk.sync_dir(&files.dir)?;
            }
            if *dir_state == DirState::Unsynced { sync_new_dir(&*files.disk, &files.dir) } else { Ok(()) }
        };
        sync().map_err(|error| match is_out_of_descriptors(&error) || is_path_error(&error) {
            true => self.failure(error),
            false => self.fail_log(error),
        })
    }

    /// Writes all bytes of the segments from `at` on again, unchanged, so that the next sync writes them to the disk.
    pub(super) fn rewrite_from(&self, at: usize) -> io::Result<()> {
        let mut buffer = vec![0; SCAN_BYTES];
        for segment in self.segments.iter().skip(at).filter(|segment| segment.is_created()) {
            let file = segment.file(&self.files)?;
            let mut position = 0;
            while position < u64::from(segment.size()) {
                let read = file.read_at(&mut buffer, position)?;
                let Some(bytes) = buffer.get(..read).filter(|bytes| !bytes.is_empty()) else { break };
                file.write_at(&mut [IoSlice::new(bytes)], position)?;
                position += read as u64;
            }
        }
        Ok(())
    }

    /// Marks the segments from `at` on as unsynced. Recovery does so for everything above the recovery point.
    pub(super) fn mark_unsynced_from(&mut self, at: usize) {
        self.durability.dir_changed();
        let write = self.durability.next_write();
        for segment in self.segments.iter_mut().skip(at).filter(|segment| segment.is_created()) {
            segment.unsynced = Some(Unsynced { write, file: None });
            segment.unsynced_index_write = write;
        }
    }
}

fn is_pinned(segment: &Segment) -> bool {
    segment.unsynced.as_ref().is_some_and(|unsynced| unsynced.file.is_some())
}

fn has_unsynced_batches(segment: &Segment) -> bool {
    segment.unsynced.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::testing::{Bench, append, batch, known},
        runtime::simulated::Crash,
    };

    #[tokio::test(start_paused = true)]
    async fn a_segment_that_is_deleted_before_its_sync_does_not_return_after_a_power_cut() {
        let mut bench = Bench::new(1);
        let (mut log, _) = bench.open(known(0));
        for offset in 0..2 {
            append(&mut log, &[&batch(offset, 1, 0, 0, 1500)]).unwrap();
        }
        let names = log.begin_dir_sync().unwrap();
        log.finish_dir_sync(&names, names.run()).unwrap();
        let mut job = log.begin_sync(SyncScope::Batches).unwrap().unwrap();
        assert_eq!(log.delete_before(Offset(1)).unwrap().segments, 1);
        job.run_in_background().await.unwrap();
        assert_eq!(log.finish_sync(job), Offset(2));
        let (log, _) = bench.crash(log, Crash::PowerLoss, known(0));
        assert_eq!((log.local_start(), log.end_offset()), (Offset(1), Offset(2)));
    }
}
