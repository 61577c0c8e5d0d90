//! The file `snapshot`: a header, the state and its CRC.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::{StreamExt as _, stream};
use quorate_consensus::{
    Chain, Epoch, LogId, LogIndex, SNAPSHOT_CHUNK_BYTES, Snapshot, SnapshotError, SnapshotMeta,
};

use crate::files::{FieldReader, add_checksum, sync_folder, verify_checksum};

const FILE_NAME: &str = "snapshot";
const MAGIC: &[u8; 8] = b"QSFSNAP1";
const HEADER_BYTES: usize = 72;

fn digest() -> Digest {
    Digest::new(CrcAlgorithm::Crc32IsoHdlc)
}

/// Writes a snapshot to a temporary file.
pub(crate) struct SnapshotWriter {
    pub(crate) meta: SnapshotMeta,
    path: PathBuf,
    file: File,
    crc: Digest,
    remaining: u64,
}

impl SnapshotWriter {
    /// Creates the file. `name` must be unique.
    pub(crate) fn create(folder: &Path, name: &str, id: LogId, meta: SnapshotMeta) -> io::Result<Self> {
        let path = folder.join(format!("{FILE_NAME}.{name}"));
        let mut header = MAGIC.to_vec();
        header.extend(id.0);
        header.extend(meta.index.0.to_le_bytes());
        header.extend(meta.epoch.0.to_le_bytes());
        header.extend(meta.bytes.to_le_bytes());
        header.extend(meta.chain.0);
        let mut file = File::create(&path)?;
        file.write_all(&add_checksum(header))?;
        Ok(Self { meta, path, file, crc: digest(), remaining: meta.bytes })
    }

    /// Appends a chunk. Returns false if the chunks exceed the length in the meta.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> io::Result<bool> {
        let Some(remaining) = self.remaining.checked_sub(chunk.len() as u64) else { return Ok(false) };
        self.remaining = remaining;
        self.crc.update(chunk);
        self.file.write_all(chunk)?;
        Ok(true)
    }

    /// Syncs the file. Returns false if the chunks do not reach the length in the meta.
    pub(crate) fn finish(&mut self) -> io::Result<bool> {
        let sum = self.crc.finalize() as u32;
        self.file.write_all(&sum.to_le_bytes())?;
        self.file.sync_all()?;
        Ok(self.remaining == 0)
    }

    /// Replaces the current snapshot. Needs the lock.
    pub(crate) fn publish(&self, folder: &Path) -> io::Result<()> {
        fs::rename(&self.path, folder.join(FILE_NAME))?;
        sync_folder(folder)
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        // After `publish` the temporary file does not exist.
        let _ = fs::remove_file(&self.path);
    }
}

/// The meta and the file of the current snapshot.
pub(crate) fn current(folder: &Path) -> io::Result<Option<(SnapshotMeta, File)>> {
    let file = match File::open(folder.join(FILE_NAME)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, 0)?;
    let meta = verify_checksum(&header).and_then(|record| record.strip_prefix(MAGIC)).and_then(parse);
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the file 'snapshot' is damaged");
    Ok(Some((meta.ok_or_else(damaged)?, file)))
}

fn parse(record: &[u8]) -> Option<SnapshotMeta> {
    let mut fields = FieldReader(record);
    let _id: [u8; 16] = fields.take()?;
    let (index, epoch) = (LogIndex(fields.number()?), Epoch(fields.number()?));
    let bytes = fields.number()?;
    Some(SnapshotMeta { index, epoch, bytes, chain: Chain(fields.take()?) })
}

/// Converts to the port's snapshot, whose chunks are read on demand.
pub(crate) fn read(meta: SnapshotMeta, file: File) -> Snapshot {
    let reader = SnapshotReader { file, crc: digest(), offset: 0, bytes: meta.bytes };
    let chunks = stream::unfold(Some(reader), |reader| async move {
        let mut reader = reader?;
        match reader.next() {
            Ok(None) => None,
            Ok(Some(chunk)) => Some((Ok(chunk), Some(reader))),
            Err(error) => Some((Err(SnapshotError(error.to_string())), None)),
        }
    });
    Snapshot { meta, chunks: chunks.boxed() }
}

struct SnapshotReader {
    file: File,
    crc: Digest,
    offset: u64,
    bytes: u64,
}

impl SnapshotReader {
    fn next(&mut self) -> io::Result<Option<Bytes>> {
        let remaining = self.bytes - self.offset;
        if remaining == 0 {
            return Ok(None);
        }
        let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(SNAPSHOT_CHUNK_BYTES);
        let mut chunk = vec![0; length];
        self.file.read_exact_at(&mut chunk, HEADER_BYTES as u64 + self.offset)?;
        self.crc.update(&chunk);
        self.offset += length as u64;
        if self.offset == self.bytes {
            let mut sum = [0; 4];
            self.file.read_exact_at(&mut sum, HEADER_BYTES as u64 + self.bytes)?;
            if u32::from_le_bytes(sum) != self.crc.finalize() as u32 {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the file 'snapshot' is damaged"));
            }
        }
        Ok(Some(chunk.into()))
    }
}
