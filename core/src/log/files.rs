//! The files in the directory of one partition, opened on first use.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use super::{
    file_cache::{FileCache, FileKey},
    file_names::{CLEANED, DELETED, FileKind, SWAP, file_path},
};
use crate::{
    ids::Offset,
    runtime::{Disk, DiskFile, Open},
};

#[derive(Clone)]
pub(super) struct Files {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) file_cache: Arc<FileCache>,
    log: u64,
    /// Follows the names of Kafka's files.
    suffix: &'static str,
    mode: Open,
    /// In [`Files::for_reader`], the files that `file_cache` lacked.
    reader_cache: Option<OnceLock<Arc<FileCache>>>,
}

impl Files {
    pub(super) fn new(disk: Arc<dyn Disk>, file_cache: Arc<FileCache>, dir: PathBuf) -> Self {
        let log = file_cache.next_log();
        Self { disk, dir, file_cache, log, suffix: "", mode: Open::Write, reader_cache: None }
    }

    /// The same files for a reader without the replica's lock. They bypass the node's cache, which must not get a file
    /// that the log is replacing.
    pub(super) fn read_only(&self) -> Self {
        Self { file_cache: FileCache::new(FileKind::SEGMENT.len()), mode: Open::Read, ..self.clone() }
    }

    /// As [`Files::read_only`], but uses the files that the node's cache has. Any of them may have been replaced since this call.
    pub(super) fn for_reader(&self) -> Self {
        Self { mode: Open::Read, reader_cache: Some(OnceLock::new()), ..self.clone() }
    }

    /// Returns a file that [`Files::for_reader`] has opened because the node's cache lacked it.
    pub(super) fn opened_by_reader(&self, base: Offset, kind: FileKind) -> Option<Arc<dyn DiskFile>> {
        let cache = self.reader_cache.as_ref()?.get()?;
        cache.get(self.key(base, kind), || Err(io::ErrorKind::WouldBlock.into())).ok()
    }

    /// The files of segments that the log cleaner writes into the same directory.
    pub(super) fn cleaned(&self) -> Self {
        Self { log: self.file_cache.next_log(), suffix: CLEANED, ..self.clone() }
    }

    fn key(&self, base: Offset, kind: FileKind) -> FileKey {
        FileKey { log: self.log, base, kind }
    }

    pub(super) fn path(&self, base: Offset, kind: FileKind) -> PathBuf {
        let mut path = file_path(&self.dir, base, kind).into_os_string();
        path.push(self.suffix);
        path.into()
    }

    /// The name of a cleaned segment while it replaces others.
    pub(super) fn swap_path(&self, base: Offset) -> PathBuf {
        let mut path = file_path(&self.dir, base, FileKind::Log).into_os_string();
        path.push(SWAP);
        path.into()
    }

    /// Opens an existing file. Never creates one: a missing file is an error, not an empty log.
    pub(super) fn open(&self, base: Offset, kind: FileKind) -> io::Result<Arc<dyn DiskFile>> {
        let cache = match &self.reader_cache {
            None => &self.file_cache,
            Some(_) if let Some(file) = self.get_open(base, kind) => return Ok(file),
            Some(cache) => cache.get_or_init(|| FileCache::new(FileKind::SEGMENT.len())),
        };
        cache.get(self.key(base, kind), || {
            let path = self.path(base, kind);
            if !self.disk.exists(&path)? {
                return Err(io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("{} is missing", path.display()),
                ));
            }
            self.disk.open(&path, self.mode)
        })
    }

    /// Returns a file only if it is open: opening one may wait for the disk.
    pub(super) fn get_open(&self, base: Offset, kind: FileKind) -> Option<Arc<dyn DiskFile>> {
        self.file_cache.get(self.key(base, kind), || Err(io::ErrorKind::WouldBlock.into())).ok()
    }

    /// Creates an empty file. An old file of that name, left by an unsynced deletion, is truncated.
    pub(super) fn create(&self, base: Offset, kind: FileKind) -> io::Result<Arc<dyn DiskFile>> {
        if self.mode == Open::Read {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.file_cache.remove(self.key(base, kind));
        let file = self
            .file_cache
            .get(self.key(base, kind), || self.disk.open(&self.path(base, kind), Open::Write))?;
        if !file.is_empty()? {
            file.set_len(0)?;
        }
        Ok(file)
    }

    /// Removes a file if it exists. Open descriptors stay readable.
    pub(super) fn remove(&self, base: Offset, kind: FileKind) -> io::Result<()> {
        self.file_cache.remove(self.key(base, kind));
        match self.disk.remove_file(&self.path(base, kind)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Removes the existing files of these kinds, in their order.
    pub(super) fn remove_all(&self, base: Offset, kinds: &[FileKind]) -> io::Result<()> {
        kinds.iter().try_for_each(|kind| self.remove(base, *kind))
    }

    /// Renames the batches of a segment to `.log.deleted`, and returns the new path.
    pub(super) fn rename_to_deleted(&self, base: Offset) -> io::Result<PathBuf> {
        self.close(base, FileKind::Log);
        let path = self.path(base, FileKind::Log);
        let mut deleted = path.clone().into_os_string();
        deleted.push(DELETED);
        // The log cleaner may replace a segment again before its predecessor is deleted.
        while self.disk.exists(deleted.as_ref())? {
            deleted.push(DELETED);
        }
        self.disk.rename(&path, deleted.as_ref())?;
        Ok(deleted.into())
    }

    /// Removes the files of a segment from the cache.
    pub(super) fn close_segment(&self, base: Offset) {
        FileKind::SEGMENT.iter().for_each(|kind| self.close(base, *kind));
    }

    /// Removes a file from the cache, and returns it.
    pub(super) fn take_cached(&self, base: Offset, kind: FileKind) -> Option<Arc<dyn DiskFile>> {
        self.file_cache.remove(self.key(base, kind))
    }

    /// Removes a file from the cache.
    pub(super) fn close(&self, base: Offset, kind: FileKind) {
        self.file_cache.remove(self.key(base, kind));
    }
}
