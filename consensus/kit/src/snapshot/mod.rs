//! Stores snapshots in files. A snapshot is written to a temporary file, and renamed when it is complete and synced.
//!
//! ```text
//! file   = header membership chunk* end
//! header = magic "QRSN" version:u16 zero:u16 file:[16] log:[16] index:u64 epoch:u64 chain:[16] bytes:u64
//!          membership_length:u32 crc:u32                                   the checksum covers both
//! chunk  = length:u32 crc:u32 data                                     1 to 1 MiB
//! end    = 0:u32 crc:u32                                               covers the length of all chunks
//! ```
//! `membership` is the membership at the snapshot, in the encoding of the backend. Checksums cover the random id of the file and the
//! position, as in the log.

mod read;
#[cfg(test)]
mod tests;
mod write;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    Chain, LogId, SNAPSHOT_CHUNK_BYTES, SnapshotMeta,
    ids::{Epoch, LogIndex},
    runtime::{Disk, DiskFile, Open, Runtime, create_dir_durably},
};
use thiserror::Error;

pub use read::SnapshotFile;
pub use write::{SnapshotWriter, StagedSnapshot};

use crate::{
    codec::{Put, Take, crc32c},
    disk::{remove_temporary_files, run_on_thread},
    log::LogPosition,
};

const MAGIC: [u8; 4] = *b"QRSN";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 88;
const MEMBERSHIP_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SnapshotFileError {
    #[error("{0}")]
    Storage(String),
    #[error("{0}")]
    Full(String),
    #[error("{0}")]
    Damaged(String),
    /// The file belongs to another log, or has a newer format.
    #[error("{0}")]
    Foreign(String),
    /// The chunks do not match the announced snapshot.
    #[error("{0}")]
    Malformed(String),
}

/// The newest snapshot of a node.
pub struct Snapshots {
    dir: PathBuf,
    log: LogId,
    runtime: Runtime,
    newest: Mutex<Option<Arc<SnapshotFile>>>,
    /// Locked from the comparison with the newest snapshot until the new one has replaced it: a compaction and a snapshot of the
    /// leader may be published concurrently.
    publishing: tokio::sync::Mutex<()>,
    attempts: Mutex<u64>,
}

impl Snapshots {
    /// Opens the directory of the snapshots, creates it if it is missing, and removes temporary files.
    ///
    /// # Errors
    /// The disk failed, the newest snapshot is damaged, or it belongs to another log.
    pub fn open(dir: PathBuf, log: LogId, runtime: &Runtime) -> Result<Self, SnapshotFileError> {
        let disk = &runtime.disk;
        create_dir_durably(&**disk, &dir).map_err(|error| storage("create", &dir, &error))?;
        remove_temporary_files(disk, &dir)
            .map_err(|error| storage("remove temporary files in", &dir, &error))?;
        // The previous process may have ended between the rename of a snapshot and this sync.
        disk.sync_dir(&dir).map_err(|error| storage("sync", &dir, &error))?;
        let names = disk.list(&dir).map_err(|error| storage("list", &dir, &error))?;
        let newest = names.iter().rev().find(|name| name.ends_with(".snapshot"));
        let newest = newest.map(|name| SnapshotFile::open(disk, &dir.join(name), log)).transpose()?;
        let snapshots = Self {
            dir,
            log,
            runtime: runtime.clone(),
            newest: Mutex::new(newest.map(Arc::new)),
            publishing: tokio::sync::Mutex::new(()),
            attempts: Mutex::new(0),
        };
        snapshots.remove_older()?;
        Ok(snapshots)
    }

    /// Returns the newest durable snapshot.
    #[must_use]
    pub fn newest(&self) -> Option<Arc<SnapshotFile>> {
        self.newest.lock().clone()
    }

    /// Creates a temporary file for a snapshot. It is removed unless it is published.
    ///
    /// # Errors
    /// The disk failed or is full.
    pub fn begin(&self, meta: SnapshotMeta, membership: Bytes) -> Result<SnapshotWriter, SnapshotFileError> {
        let attempt = {
            let mut attempts = self.attempts.lock();
            *attempts += 1;
            *attempts
        };
        let path = self.dir.join(format!("{attempt:06}.new"));
        let file_id = *self.runtime.rng.uuid().as_bytes();
        let header = SnapshotHeader { file: file_id, log: self.log, meta, membership };
        SnapshotWriter::create(self.runtime.disk.clone(), path, header)
    }

    /// Makes a complete snapshot durable, unless there is a newer one, and deletes older ones. Returns the newest snapshot.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn publish(&self, staged: StagedSnapshot) -> Result<Arc<SnapshotFile>, SnapshotFileError> {
        let _one_at_a_time = self.publishing.lock().await;
        if let Some(newest) = self.newest().filter(|newest| newest.meta().index >= staged.meta().index) {
            return Ok(newest);
        }
        let meta = staged.meta();
        let path = self.dir.join(format!("{:020}-{:020}.snapshot", meta.index.0, meta.epoch.0));
        let stopping = || SnapshotFileError::Storage("the node is stopping".to_owned());
        let publishing = staged.publish(path.clone());
        run_on_thread(&self.runtime.tasks, "consensus-snapshot", publishing).await.ok_or_else(stopping)??;
        let file = Arc::new(SnapshotFile::open(&self.runtime.disk, &path, self.log)?);
        *self.newest.lock() = Some(file.clone());
        self.remove_older()?;
        Ok(file)
    }

    /// Deletes older snapshots. A reader that has opened one can still read it.
    fn remove_older(&self) -> Result<(), SnapshotFileError> {
        let Some(newest) = self.newest() else { return Ok(()) };
        let disk = &self.runtime.disk;
        let names = disk.list(&self.dir).map_err(|error| storage("list", &self.dir, &error))?;
        for path in names.iter().filter(|name| name.ends_with(".snapshot")).map(|name| self.dir.join(name)) {
            if path != newest.path() {
                disk.remove_file(&path).map_err(|error| storage("remove", &path, &error))?;
            }
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SnapshotHeader {
    file: [u8; 16],
    log: LogId,
    meta: SnapshotMeta,
    membership: Bytes,
}

impl SnapshotHeader {
    fn encode(&self) -> Option<Vec<u8>> {
        let length = u32::try_from(self.membership.len())
            .ok()
            .filter(|_| self.membership.len() <= MEMBERSHIP_BYTES_MAX)?;
        let mut out = Vec::with_capacity(HEADER_BYTES + self.membership.len());
        out.bytes(&MAGIC);
        out.u16(VERSION);
        out.u16(0);
        out.bytes(&self.file);
        out.bytes(&self.log.0);
        out.u64(self.meta.index.0);
        out.u64(self.meta.epoch.0);
        out.bytes(&self.meta.chain.0);
        out.u64(self.meta.bytes);
        out.u32(length);
        let crc = crc32c(&[&out, &self.membership]);
        out.u32(crc);
        out.bytes(&self.membership);
        Some(out)
    }

    /// Decodes the fixed part. Returns the length of the membership and the checksum too.
    fn decode(fixed: &[u8]) -> Result<(Self, usize, u32), Option<u16>> {
        let mut take = Take(fixed);
        if take.array() != Some(MAGIC) {
            return Err(None);
        }
        match take.u16() {
            Some(VERSION) => {}
            other => return Err(other),
        }
        Self::decode_fields(&mut take).ok_or(None)
    }

    fn decode_fields(take: &mut Take<'_>) -> Option<(Self, usize, u32)> {
        let _zero = take.u16()?;
        let file = take.array()?;
        let log = LogId(take.array()?);
        let meta = SnapshotMeta {
            index: LogIndex(take.u64()?),
            epoch: Epoch(take.u64()?),
            chain: Chain(take.array()?),
            bytes: take.u64()?,
        };
        let membership_length =
            usize::try_from(take.u32()?).ok().filter(|length| *length <= MEMBERSHIP_BYTES_MAX)?;
        let crc = take.u32()?;
        Some((Self { file, log, meta, membership: Bytes::new() }, membership_length, crc))
    }
}

fn chunk_crc(file: &[u8; 16], position: u64, data: &[u8]) -> u32 {
    crc32c(&[file, &position.to_le_bytes(), data])
}

/// Returns the position of a snapshot in the log.
#[must_use]
pub fn position(meta: &SnapshotMeta) -> LogPosition {
    LogPosition { index: meta.index, epoch: meta.epoch, chain: meta.chain }
}

fn storage(action: &str, path: &Path, error: &io::Error) -> SnapshotFileError {
    let reason = format!("cannot {action} {}: {error}", path.display());
    if crate::disk::is_full(error) {
        SnapshotFileError::Full(reason)
    } else {
        SnapshotFileError::Storage(reason)
    }
}

fn open_for_reading(disk: &Arc<dyn Disk>, path: &Path) -> Result<Arc<dyn DiskFile>, SnapshotFileError> {
    disk.open(path, Open::Read).map_err(|error| storage("open", path, &error))
}
