//! Writes a cleaned segment with its indexes into `.cleaned` files.

use std::{io, io::IoSlice, sync::Arc};

use quorate_protocol::batch::{BatchHeader, PREFIX_BYTES};

use crate::{
    ids::Offset,
    log::{
        AbortedTransaction, LogConfig,
        file_names::FileKind,
        files::Files,
        scan::ScanError,
        segment::{SEGMENT_BYTES_MAX, Segment},
        transactions::TransactionIndex,
    },
    runtime::DiskFile,
};

/// The write size.
const CHUNK_BYTES: usize = 1 << 20;

/// Bytes between two syncs. The syncs of producers' records wait behind a larger one.
const SYNC_BYTES: usize = 16 << 20;

pub(super) struct SegmentWriter {
    files: Files,
    config: LogConfig,
    file: Arc<dyn DiskFile>,
    segment: Segment,
    aborted: TransactionIndex,
    headers: Vec<BatchHeader>,
    buffer: Vec<u8>,
    unsynced_bytes: usize,
}

impl SegmentWriter {
    pub(super) fn create(files: Files, config: LogConfig, base: Offset, now_ms: i64) -> io::Result<Self> {
        let mut segment = Segment::empty(base, now_ms);
        segment.create(&files)?;
        let file = segment.file(&files)?;
        let (aborted, headers, buffer) = (TransactionIndex::new(base), Vec::new(), Vec::new());
        Ok(Self { files, config, file, segment, aborted, headers, buffer, unsynced_bytes: 0 })
    }

    /// Adds a whole batch. `aborted` is the transaction that it ends.
    pub(super) async fn push(
        &mut self,
        batch: &[u8],
        aborted: Option<AbortedTransaction>,
    ) -> Result<(), ScanError> {
        // Recompressed records can be larger than before.
        let size = self.segment.size() as usize + self.buffer.len() + batch.len();
        if size > SEGMENT_BYTES_MAX as usize {
            return Err(io::Error::from(io::ErrorKind::FileTooLarge).into());
        }
        let corrupt = |reason| ScanError::Corrupt { position: self.segment.size(), reason };
        self.headers.push(BatchHeader::parse(batch).map_err(corrupt)?);
        self.buffer.extend_from_slice(batch);
        if let Some(aborted) = aborted {
            self.aborted.push(aborted);
        }
        if self.buffer.len() >= CHUNK_BYTES { self.write().await } else { Ok(()) }
    }

    async fn write(&mut self) -> Result<(), ScanError> {
        self.file.write_at(&mut [IoSlice::new(&self.buffer)], self.segment.size().into())?;
        self.segment.extend(&self.files, &self.config, &self.headers)?;
        if !self.aborted.is_empty() {
            self.aborted.write(&self.files)?;
        }
        self.unsynced_bytes += self.buffer.len();
        self.headers.clear();
        self.buffer.clear();
        if self.unsynced_bytes >= SYNC_BYTES {
            self.unsynced_bytes = 0;
            self.file.sync().await?;
        }
        Ok(())
    }

    /// Makes the segment and its indexes durable.
    pub(super) async fn finish(mut self) -> Result<(Segment, TransactionIndex), ScanError> {
        debug_assert!(self.buffer.len() > PREFIX_BYTES || self.segment.size() > 0, "the last batch stays");
        self.write().await?;
        self.segment.write_indexes(&self.files, &self.config, true)?;
        self.file.sync().await?;
        for &kind in FileKind::INDEXES {
            self.files.open(self.segment.base(), kind)?.sync().await?;
        }
        self.aborted.sync(&self.files).await?;
        self.files.disk.sync_dir(&self.files.dir)?;
        Ok((self.segment, self.aborted))
    }
}
