//! The copy of a replica's log in another log directory (KIP-113). It is appended to like the log of a follower, so it has
//! verified checksums and indexes of its own. The log cleaner must not run on the source meanwhile.

use std::{io, sync::Arc};

use quorate_protocol::batch::MemoryRecords;
use thiserror::Error;

use super::Replica;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        AppendError, DiskFailure, Log, PrefetchTarget, ReadError, ReadPace, ReadRequest, SyncScope,
        TruncateError, producer_states::ProducerStates,
    },
    partition::follower::{ReplicationError, check_replicated},
};

const CHUNK_BYTES: u32 = 1 << 20;

#[derive(Debug, Error)]
pub enum CopyError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("a segment cannot be read: {0}")]
    Segment(io::Error),
    #[error("a segment has an invalid batch")]
    Invalid(#[from] ReplicationError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Truncate(#[from] TruncateError),
    #[error(transparent)]
    Disk(#[from] DiskFailure),
    #[error("the copy ends at offset {copy}, the log at {source_end}")]
    Incomplete { copy: Offset, source_end: Offset },
}

/// The result of [`FutureLog::copy_chunk`].
#[derive(Clone, Copy, Debug)]
pub struct CopiedChunk {
    pub bytes: usize,
    pub has_more: bool,
}

/// Has one owner and no lock. Its methods block.
pub struct FutureLog {
    source: Arc<Replica>,
    log: Log,
    producers: ProducerStates,
    /// The truncations of the source when the last chunk was read.
    truncations: Truncations,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Truncations {
    all: u64,
    full: u64,
}

impl Truncations {
    fn of(log: &Log) -> Self {
        Self { all: log.truncations(), full: log.full_truncations() }
    }
}

impl FutureLog {
    /// `log` is empty.
    #[must_use]
    pub fn new(source: Arc<Replica>, log: Log) -> Self {
        Self {
            source,
            log: log.into_future(),
            producers: ProducerStates::default(),
            truncations: Truncations::default(),
        }
    }

    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Copies the next batches. Starts again if the source has truncated a copied record, or deleted all of them.
    ///
    /// # Errors
    /// [`CopyError`].
    pub fn copy_chunk(&mut self) -> Result<CopiedChunk, CopyError> {
        let (start, truncations, is_prefix) =
            self.source.with_log(|log, _| (log.local_start(), Truncations::of(log), self.is_prefix_of(log)));
        let from = if is_prefix { self.log.end_offset() } else { start };
        let read = self.read(from);
        // The batches were read without the lock.
        if self.source.with_log(|log, _| Truncations::of(log) != truncations || log.local_start() > from) {
            return Ok(CopiedChunk { bytes: 0, has_more: true });
        }
        let (bytes, has_more) = read?;
        let records = check_replicated(&bytes, Offset(0), LeaderEpoch::NONE, LeaderEpoch(i32::MAX))?;
        if !is_prefix {
            // The log start offset may be inside of the first batch.
            let base = records.headers().first().map_or(start, |first| first.base_offset.min(start));
            self.log.truncate_fully_and_start_at(base)?;
            self.producers = ProducerStates::default();
            self.inherit_producers(base)?;
        }
        self.truncations = truncations;
        self.log.set_mirror(self.source.with_log(|log, _| log.mirror()));
        self.append(&records)?;
        self.log.delete_before(start)?;
        Ok(CopiedChunk { bytes: records.bytes().len(), has_more })
    }

    /// The snapshots of a tiered log are uploaded, so they must include the producers of the records in the bucket.
    fn inherit_producers(&mut self, base: Offset) -> Result<(), CopyError> {
        let producers =
            self.source.with_log(|log, _| log.is_tiered().then(|| log.tiered_mut().producers_before(base)));
        if let Some(producers) = producers.transpose()?.filter(|producers| !producers.is_empty()) {
            self.log.write_producer_snapshot(&producers, base)?;
            self.producers = producers;
        }
        Ok(())
    }

    fn is_prefix_of(&self, source: &Log) -> bool {
        let (last, truncations) = (self.log.end_offset().plus(-1), Truncations::of(source));
        let is_same_record = truncations == self.truncations
            || (truncations.full == self.truncations.full
                && source.epochs().epoch_for_offset(last) == self.log.epochs().epoch_for_offset(last));
        is_same_record
            && self.log.local_start() <= source.local_start()
            && (source.local_start()..source.end_offset()).contains(&last)
    }

    /// Returns batches of the source, and whether more follow.
    fn read(&self, from: Offset) -> Result<(bytes::Bytes, bool), CopyError> {
        self.source.prefetch(PrefetchTarget::Batches { from, max_bytes: CHUNK_BYTES }, ReadPace::Full);
        let read = self.source.with_log(|log, _| {
            log.read(ReadRequest {
                from,
                below: log.end_offset(),
                max_bytes: CHUNK_BYTES,
                at_least_one: true,
            })
        })?;
        let bytes = read.region.map(|region| region.read()).transpose().map_err(CopyError::Segment)?;
        Ok((bytes.unwrap_or_default(), read.has_more))
    }

    fn append(&mut self, records: &MemoryRecords<'_>) -> Result<(), CopyError> {
        if records.headers().is_empty() {
            return Ok(());
        }
        let end = self.log.end_offset();
        if let Some(base) = self.log.append(records.headers(), &[records.bytes()])?.rolled {
            self.log.write_producer_snapshot(&self.producers, base)?;
        }
        self.log.apply_appended(&mut self.producers, end, records);
        self.source.expire_producers_before_gap(&mut self.producers);
        Ok(())
    }

    /// They may have the only copy of some records.
    pub(crate) fn copy_kept_segments(&mut self) -> io::Result<()> {
        self.log.kept().copy_from(&self.source.with_log(|log, _| log.kept().paths()))
    }

    /// Copies the rest of a [closed](Replica::close) source, and its state that the batches do not contain.
    ///
    /// # Errors
    /// [`CopyError`].
    pub fn complete(&mut self) -> Result<(), CopyError> {
        while self.copy_chunk()?.has_more {}
        let (source_end, removed_end, producers) = self
            .source
            .with_log(|log, producers| (log.end_offset(), log.removed_tombstones_end(), producers.clone()));
        if self.log.end_offset() != source_end {
            return Err(CopyError::Incomplete { copy: self.log.end_offset(), source_end });
        }
        self.log.raise_removed_tombstones_end(removed_end)?;
        self.log.set_compacted_since(self.source.with_log(|log, _| log.compacted_since()))?;
        self.log.write_producer_snapshot(&producers, source_end)?;
        if let Some(write) = self.source.with_log(|log, _| log.tiered().checkpoint_for(&self.log)) {
            let synced = self.log.tiered().begin_snapshot_sync(self.log.local_start()).run();
            self.log.tiered_mut().finish_snapshot_sync(synced.and_then(|()| write.run()))?;
        }
        Ok(())
    }

    /// Raises the recovery point to the end of the copy.
    ///
    /// # Errors
    /// As [`SyncJob::run`](crate::log::SyncJob::run).
    pub async fn sync(&mut self) -> Result<(), DiskFailure> {
        // The partition is closed while the copy is opened, which replays it from a snapshot below the high watermark.
        if self.log.has_markers() && self.log.is_producer_snapshot_due() {
            let written = self.log.write_producer_snapshot(&self.producers, self.log.end_offset());
            if let Err(error) = written {
                tracing::debug!("the producer state snapshot was not written: {error}");
            }
        }
        if let Some(job) = self.log.begin_sync(SyncScope::Full)? {
            job.run().await?;
            self.log.finish_sync(job);
        }
        Ok(())
    }
}
