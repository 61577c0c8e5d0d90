//! Reads a snapshot.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use quorate_consensus::{
    LogId, Snapshot, SnapshotError, SnapshotMeta,
    runtime::{Disk, DiskFile},
};

use super::{
    HEADER_BYTES, SNAPSHOT_CHUNK_BYTES, SnapshotFileError, SnapshotHeader, chunk_crc, open_for_reading,
    storage,
};
use crate::{
    codec::{Take, crc32c},
    config::REPLACE_DISK_AND_VOTER,
};

/// A durable snapshot, open for reading.
pub struct SnapshotFile {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    header: SnapshotHeader,
}

impl SnapshotFile {
    pub(super) fn open(disk: &Arc<dyn Disk>, path: &Path, log: LogId) -> Result<Self, SnapshotFileError> {
        let file = open_for_reading(disk, path)?;
        let mut fixed = [0; HEADER_BYTES];
        file.read_at(&mut fixed, 0).map_err(|error| storage("read", path, &error))?;
        let (mut header, membership_length, crc) = SnapshotHeader::decode(&fixed).map_err(|version| match version {
            Some(version) => SnapshotFileError::Foreign(format!(
                "{} has version {version} of the format, which this build does not support; use a newer one",
                path.display()
            )),
            None => damaged(path, 0),
        })?;
        let mut membership = vec![0; membership_length];
        file.read_at(&mut membership, HEADER_BYTES as u64).map_err(|error| storage("read", path, &error))?;
        let covered = fixed.get(..HEADER_BYTES - 4).unwrap_or_default();
        if crc != crc32c(&[covered, &membership]) {
            return Err(damaged(path, 0));
        }
        if header.log != log {
            return Err(SnapshotFileError::Foreign(format!(
                "{} belongs to the log {}, not to {log}; restore the directory of this cluster",
                path.display(),
                header.log
            )));
        }
        header.membership = Bytes::from(membership);
        Ok(Self { path: path.to_owned(), file, header })
    }

    #[must_use]
    pub fn meta(&self) -> SnapshotMeta {
        self.header.meta
    }

    /// Returns the encoded membership.
    #[must_use]
    pub fn membership(&self) -> &Bytes {
        &self.header.membership
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the chunks. The stream ends after an error; without one all checksums were valid.
    pub fn chunks(self: Arc<Self>) -> BoxStream<'static, Result<Bytes, SnapshotError>> {
        let start = Some((HEADER_BYTES as u64 + self.header.membership.len() as u64, 0_u64));
        Box::pin(stream::unfold((self, start), |(file, state)| async move {
            let (position, read) = state?;
            match file.chunk(position, read) {
                Ok(Some(chunk)) => {
                    let length = chunk.len() as u64;
                    Some((Ok(chunk), (file, Some((position + 8 + length, read + length)))))
                }
                Ok(None) => None,
                Err(error) => Some((Err(SnapshotError(error.to_string())), (file, None))),
            }
        }))
    }

    #[must_use]
    pub fn snapshot(self: Arc<Self>) -> Snapshot {
        Snapshot { meta: self.meta(), chunks: self.chunks() }
    }

    /// Reads the chunk at a position, after `read` bytes of earlier chunks. Returns `None` at the end.
    fn chunk(&self, position: u64, read: u64) -> Result<Option<Bytes>, SnapshotFileError> {
        let wrong = || damaged(&self.path, position);
        let mut frame = [0; 8];
        self.read(&mut frame, position)?;
        let mut take = Take(&frame);
        let (length, crc) = (take.u32().ok_or_else(wrong)?, take.u32().ok_or_else(wrong)?);
        if length == 0 {
            let total = chunk_crc(&self.header.file, position, &read.to_le_bytes());
            let whole = total == crc && read == self.header.meta.bytes;
            return if whole { Ok(None) } else { Err(wrong()) };
        }
        let length = usize::try_from(length).ok().filter(|length| *length <= SNAPSHOT_CHUNK_BYTES);
        let mut data = vec![0; length.ok_or_else(wrong)?];
        self.read(&mut data, position + 8)?;
        if crc != chunk_crc(&self.header.file, position, &data) {
            return Err(wrong());
        }
        Ok(Some(Bytes::from(data)))
    }

    fn read(&self, buffer: &mut [u8], position: u64) -> Result<(), SnapshotFileError> {
        let read =
            self.file.read_at(buffer, position).map_err(|error| storage("read", &self.path, &error))?;
        if read == buffer.len() { Ok(()) } else { Err(damaged(&self.path, position)) }
    }
}

fn damaged(path: &Path, position: u64) -> SnapshotFileError {
    SnapshotFileError::Damaged(format!(
        "{} is damaged at offset {position}; {REPLACE_DISK_AND_VOTER}",
        path.display()
    ))
}
