//! Write-back: syncs the segments that have entries in a WAL file, and releases the file for reuse.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
    sync::Arc,
};

use tokio::sync::Mutex;

use super::{
    WalNumber, WalReleases, WalWriter,
    format::{ALIGNMENT, Header, RELEASED_SALT},
    writer::{ActiveFile, DirtyLogFiles},
};
use crate::{
    ids::DirectoryId,
    log::{
        FileSystemSync,
        file_names::{FileKind, parse_file_name},
        partition_dir::sync_new_dir,
    },
    runtime::{Disk, DiskFile, Open, Rng, is_path_error},
};

const FILE_BYTES_MIN: u64 = 4 * ALIGNMENT as u64;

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
            Some(file) => {
                let header = self.write_header(&*file, self.rng.next_u64().max(RELEASED_SALT + 1)).await?;
                Some(ActiveFile { file, header, position: ALIGNMENT as u64 })
            }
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
        self.releases.segment_syncs.succeeded().await?;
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
        let mut has_unopened = false;
        for log in logs {
            match self.sync_log(log).await {
                Err(error) if is_path_error(&error) => has_unopened = true,
                synced => synced?,
            }
        }
        // Covers files that were denied or moved, so that one partition does not stop the WAL of all.
        if has_unopened || has_unpinned { self.file_system.sync().await } else { Ok(()) }
    }

    async fn sync_log(&self, log: &DirtyLogFiles) -> io::Result<()> {
        let dir = self.dir.join(&log.dir_name);
        for name in self.disk.list(&dir)? {
            if matches!(parse_file_name(&name), Some((base, FileKind::Log)) if base >= log.first_segment) {
                match self.disk.open(&dir.join(name), Open::Read) {
                    // Deleted since. The sync of the directory makes that durable.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    file => file?.sync().await?,
                }
            }
        }
        self.disk.sync_dir(&dir)?;
        if log.is_new_dir { sync_new_dir(&*self.disk, &dir) } else { Ok(()) }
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
