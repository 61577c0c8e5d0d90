//! Write-back: syncs the segments that have entries in a WAL file, and releases the file for reuse.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
    sync::Arc,
};

use futures_util::FutureExt as _;
use tokio::sync::Mutex;

use super::{
    WalNumber, WalReleases, WalWriter,
    format::{ALIGNMENT, Header, RELEASED_SALT},
    writer::{ActiveFile, DirtyLogFiles},
};
use crate::{
    ids::{DirectoryId, Offset},
    log::{
        FileSystemSync,
        file_names::{FileKind, parse_file_name},
        partition_dir::sync_new_dir,
        sync_in_parallel,
    },
    runtime::{Disk, DiskFile, Open, Rng, TaskScope, is_out_of_space, is_path_error},
};

const FILE_BYTES_MIN: u64 = 4 * ALIGNMENT as u64;

/// A file that is half full is replaced by one that is this much larger, up to its maximum size.
const GROWTH_FACTOR: u64 = 8;

/// The zeros are synced in steps, so that a commit never waits behind many of them. One step is the initial size.
const GROWTH_STEP_BYTES: u64 = 256 << 10;

/// Zeros take only a small part of the free space.
const FREE_BYTES_PER_GROWTH: u64 = 32;

/// More syncs at a time would lengthen the disk's queue for the commits.
const PARALLEL_SYNCS_MAX: usize = 8;

/// Alternates between the two files of a WAL. It opens segments by name, and needs neither their logs nor their locks.
pub struct WriteBack {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) directory: DirectoryId,
    pub(super) rng: Rng,
    pub(super) file_system: FileSystemSync,
    pub(super) writer: Arc<Mutex<WalWriter>>,
    pub(super) releases: Arc<WalReleases>,
    /// The file of the writer.
    pub(super) active: Option<Arc<dyn DiskFile>>,
    /// Released files.
    pub(super) free: Vec<Arc<dyn DiskFile>>,
    pub(super) sealed: Option<SealedFiles>,
    /// The size up to which a file is filled with zeros before its use.
    pub(super) wanted_bytes: u64,
    /// Without it, the logs are synced one after the other.
    pub(crate) tasks: Option<TaskScope>,
}

/// WAL files that take no more entries and are not released.
pub(super) struct SealedFiles {
    pub(super) files: Vec<Arc<dyn DiskFile>>,
    pub(super) number: WalNumber,
    pub(super) dirty: Vec<DirtyLogFiles>,
}

impl WriteBack {
    /// Returns whether the WAL has unreleased entries.
    pub async fn has_entries(&self) -> bool {
        self.sealed.is_some() || self.writer.lock().await.has_entries()
    }

    /// Releases all entries up to now, while the writer continues in the other file. The WAL takes entries after the
    /// first call. On a real disk this blocks the polling thread.
    ///
    /// # Errors
    /// The disk failed. Only a lack of file descriptors may be retried.
    pub async fn run(&mut self) -> io::Result<()> {
        self.release_sealed().await?;
        let next = match self.free.pop() {
            Some(file) => Some(self.activate(file).await?),
            None => None,
        };
        self.switch(next).await
    }

    /// Releases all entries, after which the WAL takes no more.
    ///
    /// # Errors
    /// As [`WriteBack::run`].
    pub async fn close(&mut self) -> io::Result<()> {
        self.release_sealed().await?;
        self.switch(None).await
    }

    async fn switch(&mut self, next: Option<ActiveFile>) -> io::Result<()> {
        let previous = std::mem::replace(&mut self.active, next.as_ref().map(|next| next.file.clone()));
        let (number, dirty) = self.writer.lock().await.switch(next);
        self.sealed = Some(SealedFiles { files: previous.into_iter().collect(), number, dirty });
        self.release_sealed().await
    }

    async fn release_sealed(&mut self) -> io::Result<()> {
        let Some(sealed) = &self.sealed else { return Ok(()) };
        self.sync_logs(&sealed.dirty).await?;
        self.releases.segment_syncs.succeeded(&self.dir).await?;
        for file in &sealed.files {
            self.write_header(&**file, RELEASED_SALT).await?;
        }
        self.releases.set_released(sealed.number);
        self.free.extend(self.sealed.take().into_iter().flat_map(|sealed| sealed.files));
        Ok(())
    }

    async fn sync_logs(&self, logs: &[DirtyLogFiles]) -> io::Result<()> {
        let has_unpinned = logs.iter().any(|log| !log.is_pinned);
        if self.file_system.is_preferred_for(logs.len(), has_unpinned) {
            return self.file_system.sync().await;
        }
        let sync = |log: &DirtyLogFiles| {
            let dir = self.dir.join(&log.dir_name);
            sync_log(self.disk.clone(), self.releases.clone(), dir, log.first_segment, log.is_new_dir).boxed()
        };
        let syncs = logs.iter().map(sync).collect();
        let errors = sync_in_parallel(self.tasks.as_ref(), PARALLEL_SYNCS_MAX, syncs).await;
        let has_unopened = !errors.is_empty();
        errors.into_iter().find(|error| !is_path_error(error)).map_or(Ok(()), Err)?;
        // Covers files that were denied or moved, so that one partition does not stop the WAL of all.
        if has_unopened || has_unpinned { self.file_system.sync().await } else { Ok(()) }
    }

    /// Makes a released file ready for entries.
    async fn activate(&mut self, file: Arc<dyn DiskFile>) -> io::Result<ActiveFile> {
        let (bytes_max, is_outgrown) = {
            let writer = self.writer.lock().await;
            (writer.file_bytes_max, writer.is_switch_due())
        };
        let factor = if is_outgrown { GROWTH_FACTOR } else { 1 };
        self.wanted_bytes = (self.wanted_bytes * factor).max(GROWTH_STEP_BYTES).min(bytes_max);
        let has_grown = self.grow(&*file).await?;
        let header = self.write_header(&*file, self.rng.next_u64().max(RELEASED_SALT + 1)).await?;
        let can_grow = has_grown && header.file_bytes < bytes_max;
        let switch_position = if can_grow { header.file_bytes / 2 } else { bytes_max / 8 * 7 };
        let position = ALIGNMENT as u64;
        Ok(ActiveFile { file, header, position, switch_position: switch_position.max(position) })
    }

    /// Fills a released file with zeros up to the wanted size: the sync of a block that grows its file also commits the file
    /// system's journal. Returns false if the disk lacks the space.
    async fn grow(&self, file: &dyn DiskFile) -> io::Result<bool> {
        let mut len = file.len()?;
        let needed = self.wanted_bytes.saturating_sub(len);
        if self.disk.free_bytes(&self.dir).is_ok_and(|free| free / FREE_BYTES_PER_GROWTH < needed) {
            return Ok(false);
        }
        while len < self.wanted_bytes {
            let zeros = vec![0; GROWTH_STEP_BYTES.min(self.wanted_bytes - len) as usize];
            let written = file.write_at(&mut [IoSlice::new(&zeros)], len);
            // Also after a partial write: the length that the header states must be durable.
            file.sync().await?;
            match written {
                Err(error) if is_out_of_space(&error) => return Ok(false),
                written => written?,
            }
            len += zeros.len() as u64;
        }
        Ok(true)
    }

    async fn write_header(&self, file: &dyn DiskFile, salt: u64) -> io::Result<Header> {
        let header = Header { directory: self.directory, salt, file_bytes: file.len()? };
        // The length that the next header states must be durable. It exceeds the first block, so that a cut is detected.
        if salt == RELEASED_SALT && header.file_bytes < FILE_BYTES_MIN {
            file.set_len(FILE_BYTES_MIN)?;
        }
        file.write_at(&mut [IoSlice::new(&header.encode())], 0)?;
        file.sync().await?;
        Ok(header)
    }
}

async fn sync_log(
    disk: Arc<dyn Disk>,
    releases: Arc<WalReleases>,
    dir: PathBuf,
    first_segment: Offset,
    is_new_dir: bool,
) -> io::Result<()> {
    for name in disk.list(&dir)? {
        if matches!(parse_file_name(&name), Some((base, FileKind::Log)) if base >= first_segment) {
            match disk.open(&dir.join(name), Open::Read) {
                // Deleted since. The sync of the directory makes that durable.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => releases.segment_syncs.sync(&dir, &*file?).await?,
            }
        }
    }
    disk.sync_dir(&dir)?;
    if is_new_dir { sync_new_dir(&*disk, &dir) } else { Ok(()) }
}
