//! Search for offsets: log start, log end, and records by timestamp.

use quorate_protocol::{
    batch::{Batch, NO_TIMESTAMP},
    compression::{Codec, Decompressor, STORED_BYTES_MAX},
    errors::ErrorCode,
    records::{MalformedRecord, for_each_compressed_record, for_each_record},
};
use thiserror::Error;

use crate::{
    ids::{LeaderEpoch, Offset},
    log::{ReadError, StoredBatch},
};

use super::{Isolation, NotServed, Replica};

/// Offset to search for, with the timestamps of ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// −1: the end of the visible records.
    Latest,
    /// −2: the log start offset of both tiers. Also −4, the local log start offset, unless the topic is tiered.
    Earliest,
    /// −3: the record with the highest timestamp (KIP-734).
    MaxTimestamp,
    /// ≥ 0: the first record with at least this timestamp in ms.
    ForTimestamp(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// Timestamp of the record; −1 for log start and log end.
    pub timestamp: i64,
    /// Leader epoch of the record; [`LeaderEpoch::NONE`] if it is unknown.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug, Error)]
pub enum ListError {
    /// The partition is not served here.
    #[error(transparent)]
    NotServed(#[from] NotServed),
    /// The high watermark of a new leader has not reached that of the previous one yet (KIP-207).
    #[error("the high watermark of the new leader is not known yet")]
    NotAvailable,
    /// The log is out of service, or the disk has failed.
    #[error(transparent)]
    Storage(#[from] ReadError),
    /// A batch is unreadable.
    #[error(transparent)]
    Records(#[from] MalformedRecord),
}

impl ListError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::NotServed(reason) => reason.error_code(),
            Self::NotAvailable => ErrorCode::OFFSET_NOT_AVAILABLE,
            Self::Storage(_) | Self::Records(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

impl Replica {
    /// Finds an offset. With `is_consumer`, a leader searches up to the high watermark; otherwise any replica searches up to
    /// its log end. Returns `None` if there is no such record.
    ///
    /// # Errors
    /// [`ListError`].
    pub fn list_offset(
        &self,
        wanted: OffsetSpec,
        leader_epoch: LeaderEpoch,
        is_consumer: bool,
    ) -> Result<Option<FoundOffset>, ListError> {
        self.list_offset_with(wanted, leader_epoch, is_consumer.then_some(Isolation::ReadUncommitted))
    }

    /// As [`Replica::list_offset`]. A consumer has an isolation level, and finds only records that it can fetch.
    ///
    /// # Errors
    /// [`ListError`].
    pub fn list_offset_with(
        &self,
        wanted: OffsetSpec,
        leader_epoch: LeaderEpoch,
        isolation: Option<Isolation>,
    ) -> Result<Option<FoundOffset>, ListError> {
        let is_consumer = isolation.is_some();
        let mut state = self.lock_unless_truncating()?;
        let is_known = match state.leading_or_following(leader_epoch)? {
            Some(leader) => leader.is_high_watermark_known(state.high_watermark),
            None if is_consumer => return Err(NotServed::NotLeader.into()),
            None => false,
        };
        let current = state.leader_epoch();
        let (start, end) = (state.log.local_start(), state.log.end_offset());
        let visible =
            isolation.map_or(end, |isolation| isolation.end(state.high_watermark, state.last_stable()));
        let found = match wanted {
            OffsetSpec::Latest if is_consumer && !is_known => return Err(ListError::NotAvailable),
            OffsetSpec::Latest => {
                let found = FoundOffset { offset: visible, timestamp: NO_TIMESTAMP, leader_epoch: current };
                return Ok(Some(found));
            }
            OffsetSpec::Earliest => {
                let start = state.log.log_start();
                let leader_epoch = state.log.epochs().epoch_for_offset(start).unwrap_or(LeaderEpoch::NONE);
                return Ok(Some(FoundOffset { offset: start, timestamp: NO_TIMESTAMP, leader_epoch }));
            }
            OffsetSpec::MaxTimestamp => state.log.batch_with_max_timestamp(start)?,
            OffsetSpec::ForTimestamp(timestamp) => state.log.first_batch_since(timestamp)?,
        };
        // The matching records of a batch that contains the local start may all be deleted.
        let next = match (wanted, &found) {
            (OffsetSpec::ForTimestamp(timestamp), Some(first)) if first.header.base_offset < start => {
                state.log.next_batch_since(timestamp, first.header.next_offset())?
            }
            (OffsetSpec::MaxTimestamp, Some(first)) if first.header.base_offset < start => {
                state.log.batch_with_max_timestamp(first.header.next_offset())?
            }
            _ => None,
        };
        // A leader does not truncate its log, so that the batch can be read without the lock. On a follower that may fail.
        drop(state);
        let record =
            found.iter().chain(&next).try_fold(None, |best, batch| search(batch, wanted, start, best));
        let record = record.map_err(|error| match error {
            SearchError::Records(error) => ListError::Records(error),
            SearchError::Disk(error) => ListError::Storage(error),
            SearchError::Found => ListError::Records(MalformedRecord::Truncated),
        })?;
        match record {
            Some(record) if record.offset < visible => Ok(Some(record)),
            Some(_) if is_consumer && !is_known => Err(ListError::NotAvailable),
            _ => Ok(None),
        }
    }
}

enum SearchError {
    Records(MalformedRecord),
    Disk(ReadError),
    /// Ends the search before the last record.
    Found,
}

impl From<MalformedRecord> for SearchError {
    fn from(error: MalformedRecord) -> Self {
        Self::Records(error)
    }
}

/// The record of a batch that is wanted: the first that is late enough, or the latest; at or after `start`. `best` is
/// that of the batches before.
fn search(
    found: &StoredBatch,
    wanted: OffsetSpec,
    start: Offset,
    best: Option<FoundOffset>,
) -> Result<Option<FoundOffset>, SearchError> {
    if best.is_some() && wanted != OffsetSpec::MaxTimestamp {
        return Ok(best);
    }
    let bytes = found.region.read().map_err(|source| {
        let path = std::path::PathBuf::from("a segment");
        SearchError::Disk(ReadError::Disk(crate::log::DiskFailure { path, source }))
    })?;
    let (batch, _) = Batch::split_first(&bytes).map_err(|_| MalformedRecord::Truncated)?;
    let later = search_batch(&batch, wanted, start)?;
    Ok(later.filter(|later| best.is_none_or(|best| later.timestamp > best.timestamp)).or(best))
}

/// Returns the wanted record of a batch: the first that is late enough, or the latest; at or after `start`.
pub(crate) fn search_batch(
    batch: &Batch<'_>,
    wanted: OffsetSpec,
    start: Offset,
) -> Result<Option<FoundOffset>, MalformedRecord> {
    let (header, mut best) = (batch.header(), None::<FoundOffset>);
    let visit = |delta: i32, timestamp_delta: i64| {
        let offset = header.base_offset.plus(i64::from(delta));
        let timestamp = match header.attributes.is_log_append_time() {
            true => header.max_timestamp,
            false => header.base_timestamp.saturating_add(timestamp_delta),
        };
        let record = FoundOffset { offset, timestamp, leader_epoch: header.leader_epoch };
        if offset < start {
            return Ok(());
        }
        match wanted {
            OffsetSpec::ForTimestamp(since) if timestamp >= since => {
                best = Some(record);
                return Err(SearchError::Found);
            }
            OffsetSpec::MaxTimestamp if best.is_none_or(|best| timestamp > best.timestamp) => {
                best = Some(record)
            }
            _ => {}
        }
        Ok(())
    };
    match visit_records(batch, visit) {
        Err(SearchError::Records(error)) => Err(error),
        _ => Ok(best),
    }
}

fn visit_records(
    batch: &Batch<'_>,
    mut visit: impl FnMut(i32, i64) -> Result<(), SearchError>,
) -> Result<(), SearchError> {
    let header = batch.header();
    match header.codec() {
        Some(Codec::None) => for_each_record(batch.payload(), header.count, |summary| {
            visit(summary.offset_delta, summary.timestamp_delta)
        }),
        Some(codec) => {
            let source =
                Decompressor::new(codec, batch.payload(), STORED_BYTES_MAX).map_err(MalformedRecord::from)?;
            for_each_compressed_record(source, header.count, |summary| {
                visit(summary.offset_delta, summary.timestamp_delta)
            })
        }
        None => Err(MalformedRecord::Truncated.into()),
    }
}
