//! Reads the records that dead letters copy, one batch at a time. It blocks for the disk, but not for the bucket.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::Arc,
    task::{Poll, ready},
};

use bytes::Bytes;
use quorate_protocol::{
    batch::Batch,
    compression::{Codec, Decompressor},
    errors::ErrorCode,
    records::Records,
};

use super::batch::Content;
use crate::{
    broker::remote_reads::{RemoteReads, Tier, Waiter},
    ids::{LeaderEpoch, Offset},
    partition::replica::{FetchError, FetchQuery, Isolation, LogReadResult, Reader, Replica},
};

/// The records of a compressed batch beyond this size are not copied. Producers limit a batch to 1 MiB before compression,
/// unless they are configured otherwise.
const DECOMPRESSED_BYTES_MAX: u64 = 64 << 20;

/// Limits the records of a batch that are listed at a time. A batch of letters has fewer.
const LISTED_OFFSETS_MAX: i64 = 10_000;

pub(super) struct Source {
    replica: Arc<Replica>,
    reads: Arc<RemoteReads>,
    /// Is woken when a pending read may succeed.
    waiter: Waiter,
    /// The offsets whose records are listed, if the log has them.
    listed: Range<i64>,
    records: BTreeMap<i64, Content>,
}

impl Source {
    pub(super) fn new(replica: Arc<Replica>, reads: Arc<RemoteReads>, waiter: Waiter) -> Self {
        Self { replica, reads, waiter, listed: 0..0, records: BTreeMap::new() }
    }

    /// Returns `None` for a record that retention or the log cleaner has removed.
    pub(super) fn read(&mut self, offset: i64) -> Poll<Result<Option<Content>, ErrorCode>> {
        if !self.listed.contains(&offset) {
            self.records.clear();
            self.listed = 0..0;
            self.listed = offset..ready!(self.list(offset))?.max(offset + 1);
        }
        Poll::Ready(Ok(self.records.get(&offset).cloned()))
    }

    /// Lists the records of the first batch from `offset` on, and returns the end of the listed offsets.
    fn list(&mut self, offset: i64) -> Poll<Result<i64, ErrorCode>> {
        let query = FetchQuery {
            reader: Reader::Consumer,
            from: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            last_epoch: LeaderEpoch::NONE,
            max_bytes: 1,
            at_least_one: true,
        };
        let read = self.reads.read(&self.replica, &query, Isolation::ReadUncommitted, || self.waiter.clone());
        Poll::Ready(match read {
            Ok((_, Tier::Loading)) => return Poll::Pending,
            Ok((_, Tier::Failed)) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
            Ok((read, _)) => self.list_batch(read, offset),
            Err(FetchError::OutOfRange { start, .. }) => Ok(start.0),
            Err(error) => Err(error.error_code()),
        })
    }

    fn list_batch(&mut self, read: LogReadResult, offset: i64) -> Result<i64, ErrorCode> {
        let Some(region) = read.region else {
            // The high watermark of a new leader may be below records that were delivered.
            let is_uncommitted = (read.high_watermark.0..self.replica.progress().log_end.0).contains(&offset);
            return if is_uncommitted || read.has_more {
                Err(ErrorCode::OFFSET_NOT_AVAILABLE)
            } else {
                Ok(offset)
            };
        };
        let bytes = region.read().map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
        let (batch, _) = Batch::split_first(&bytes).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        let header = batch.header();
        let end = header.next_offset().0.min(offset + LISTED_OFFSETS_MAX);
        if !header.attributes.is_control() {
            let payload = payload(&bytes, &batch);
            let records = Records::of(&payload, header.count)
                .map_while(Result::ok)
                .map(|record| (header.base_offset.0 + i64::from(record.offset_delta), record));
            for (at, record) in records.skip_while(|(at, _)| *at < offset).take_while(|(at, _)| *at < end) {
                let [key, value] = [record.key, record.value].map(|field| Some(payload.slice_ref(field?)));
                self.records.insert(at, Content { key, value });
            }
        }
        Ok(end)
    }
}

/// Returns the encoded records of a batch in `bytes`, as far as they can be decompressed.
fn payload(bytes: &Bytes, batch: &Batch<'_>) -> Bytes {
    let Some(codec) =
        batch.header().codec().filter(|codec| *codec != Codec::None && batch.header().count > 0)
    else {
        return bytes.slice_ref(batch.payload());
    };
    let mut records = Vec::new();
    let decompressor = Decompressor::new(codec, batch.payload(), DECOMPRESSED_BYTES_MAX);
    if let Err(error) = decompressor.and_then(|mut decompressor| decompressor.read_to_end(&mut records)) {
        let offset = batch.header().base_offset;
        tracing::warn!("dead letters for the batch at offset {offset} may have only headers: {error}");
    }
    records.into()
}
