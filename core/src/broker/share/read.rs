//! Finds the batches of an acquisition. Only their headers are read: a response refers to the records in their files.

use std::{
    collections::BTreeSet,
    io,
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use quorate_protocol::{
    batch::{BatchHeader, HEADER_BYTES},
    errors::ErrorCode,
    fetch_response::AbortedTransaction,
    outgoing::{FileRegion, FramePart, TransferableRecords},
};

use super::partition::SharePartition;
use crate::{
    broker::remote_reads::{Tier, Waiter},
    ids::{LeaderEpoch, Offset},
    log::PrefetchTarget,
    partition::{
        replica::{FetchError, FetchQuery, Isolation, LogReadResult, Progress, Reader, Replica},
        share::{AcquiredRange, LogBatch},
        work_queue::WorkQueue,
    },
};

/// The smallest first read. The log loads and verifies all bytes of a read, so that begins near the size of the last response.
const READ_BYTES_MIN: u32 = 64 << 10;

/// After a smaller batch, one system call reads [`HEADERS_BYTES`] with the next headers.
const SMALL_BATCH_BYTES: usize = 1 << 10;
const HEADERS_BYTES: usize = 16 << 10;

/// The source and the limit of a read.
#[derive(Clone, Copy)]
pub(super) struct ShareRead<'a> {
    pub(super) replica: &'a Arc<Replica>,
    pub(super) isolation: Isolation,
    pub(super) bytes_max: usize,
    /// The first batch may exceed `bytes_max`.
    pub(super) at_least_one: bool,
    /// The queue that receives this place when records have arrived from the bucket.
    pub(super) woken: (&'a Arc<WorkQueue<usize>>, usize),
}

/// Consecutive batches of one segment.
#[derive(Default)]
pub(super) struct FoundBatches {
    pub(super) batches: Vec<LogBatch>,
    /// The end of each in `region`.
    ends: Vec<usize>,
    region: Option<FileRegion>,
    /// The batches end before the requested offsets, and the log has more.
    pub(super) has_more: bool,
    /// The batches are on their way from the bucket.
    pub(super) is_downloading: bool,
}

impl SharePartition {
    /// Returns the offsets of a replica that serves this leader epoch.
    pub(super) fn progress_of(&self, replica: &Replica) -> Result<Progress, ErrorCode> {
        let progress = replica.progress();
        if !progress.leads || progress.leader_epoch != self.leader_epoch {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if progress.is_out_of_service { Err(ErrorCode::KAFKA_STORAGE_ERROR) } else { Ok(progress) }
    }

    /// Finds the batches with `offsets`. If the log cleaner has removed the first of them, later ones take their place.
    pub(super) async fn find_batches(
        &self,
        read: ShareRead<'_>,
        offsets: &Range<i64>,
    ) -> Result<FoundBatches, ErrorCode> {
        let estimate = self.read_bytes.load(Relaxed).saturating_mul(2).max(READ_BYTES_MIN) as usize;
        let (mut bytes_max, mut bytes_before) = (estimate.min(read.bytes_max), 0);
        loop {
            let result = match self.read_log(ShareRead { bytes_max, ..read }, offsets.start).await? {
                Some((result, tier)) if tier != Tier::Loading => result,
                other => {
                    return Ok(FoundBatches {
                        has_more: true,
                        is_downloading: other.is_some(),
                        ..FoundBatches::default()
                    });
                }
            };
            let found = FoundBatches::scan(result, offsets).map_err(|error| {
                tracing::warn!("{}-{} cannot be read: {error}", read.replica.topic, self.id.partition.index);
                ErrorCode::KAFKA_STORAGE_ERROR
            })?;
            let bytes = found.ends.last().copied().unwrap_or(0);
            if !found.has_more || bytes_max >= read.bytes_max || (bytes > 0 && bytes == bytes_before) {
                self.read_bytes.store(u32::try_from(bytes).unwrap_or(u32::MAX), Relaxed);
                return Ok(found);
            }
            (bytes_max, bytes_before) = (bytes_max.max(bytes).saturating_mul(4).min(read.bytes_max), bytes);
        }
    }

    /// Returns the size of the batches from an offset on; `bytes_max` if there are more, and `None` if they are on their way
    /// from the bucket.
    pub(super) async fn bytes_from(
        &self,
        read: ShareRead<'_>,
        from: i64,
    ) -> Result<Option<usize>, ErrorCode> {
        Ok(match self.read_log(read, from).await? {
            Some((_, Tier::Loading)) => None,
            Some((result, _)) if result.has_more => Some(read.bytes_max),
            other => Some(other.and_then(|(result, _)| result.region).map_or(0, |region| region.length)),
        })
    }

    /// Returns `None` if the log start offset has passed `from`.
    async fn read_log(
        &self,
        read: ShareRead<'_>,
        from: i64,
    ) -> Result<Option<(LogReadResult, Tier)>, ErrorCode> {
        let (from, max_bytes) = (Offset(from), u32::try_from(read.bytes_max).unwrap_or(u32::MAX));
        if from < read.replica.progress().cached_start
            && read.replica.tiering().local_start().is_none_or(|start| start <= from)
        {
            let cold = (read.replica.clone(), PrefetchTarget::Batches { from, max_bytes });
            self.context.replication.storage.prefetch(vec![cold], read.bytes_max).await;
        }
        let query = FetchQuery {
            reader: Reader::Consumer,
            from,
            leader_epoch: self.leader_epoch,
            last_epoch: LeaderEpoch::NONE,
            max_bytes,
            at_least_one: read.at_least_one,
        };
        let waiter = || Waiter::new(read.woken.0, read.woken.1);
        match self.context.remote_reads.read(read.replica, &query, read.isolation, waiter) {
            Ok((_, Tier::Failed)) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
            Ok(result) => Ok(Some(result)),
            Err(FetchError::OutOfRange { .. }) => Ok(None),
            Err(error) if error.error_code() == ErrorCode::KAFKA_STORAGE_ERROR => {
                tracing::warn!("{}-{} cannot be read: {error}", read.replica.topic, self.id.partition.index);
                Err(ErrorCode::KAFKA_STORAGE_ERROR)
            }
            Err(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }
}

impl FoundBatches {
    fn scan(result: LogReadResult, offsets: &Range<i64>) -> io::Result<Self> {
        let mut found = Self { has_more: result.has_more, ..Self::default() };
        let Some(region) = result.region else { return Ok(found) };
        let mut aborted = AbortedProducers::new(result.aborted.unwrap_or_default());
        let (mut headers, mut until) = (Headers::new(&region), offsets.end);
        while let Some(header) = headers.read_next()? {
            if found.batches.is_empty() {
                until = until.saturating_add((header.base_offset.0 - offsets.start).max(0));
            }
            if header.base_offset.0 < until {
                let offsets = header.base_offset.0..header.next_offset().0;
                // Some clients never acknowledge a marker, and Java's stays idle after a response without a record.
                let is_skipped = aborted.contain(&header) || header.attributes.is_control();
                found.batches.push(LogBatch { offsets, is_skipped });
                found.ends.push(headers.position);
            }
            if header.next_offset().0 >= until {
                found.has_more = false;
                break;
            }
        }
        Ok(Self { region: Some(region), ..found })
    }

    /// Returns the batches with acquired offsets.
    pub(super) fn records_of(&self, acquired: &[AcquiredRange]) -> TransferableRecords {
        let (mut parts, mut ranges) = (Vec::<Range<usize>>::new(), acquired.iter().peekable());
        let starts = std::iter::once(&0).chain(&self.ends);
        for (batch, (start, end)) in self.batches.iter().zip(starts.zip(&self.ends)) {
            while ranges.next_if(|range| range.offsets.end <= batch.offsets.start).is_some() {}
            if ranges.peek().is_some_and(|range| range.offsets.start < batch.offsets.end) {
                match parts.last_mut() {
                    Some(last) if last.end == *start => last.end = *end,
                    _ => parts.push(*start..*end),
                }
            }
        }
        let file = |part: Range<usize>| {
            let FileRegion { file, position, .. } = self.region.clone()?;
            Some(FramePart::File(FileRegion {
                file,
                position: position + part.start as u64,
                length: part.len(),
            }))
        };
        TransferableRecords(parts.into_iter().filter_map(file).collect())
    }
}

/// Reads the headers of the whole batches in a region.
struct Headers<'a> {
    region: &'a FileRegion,
    /// The start of the next batch in the region.
    position: usize,
    last_batch_bytes: usize,
    buffer: Vec<u8>,
    buffer_position: usize,
}

impl<'a> Headers<'a> {
    fn new(region: &'a FileRegion) -> Self {
        Self { region, position: 0, last_batch_bytes: usize::MAX, buffer: Vec::new(), buffer_position: 0 }
    }

    fn read_next(&mut self) -> io::Result<Option<BatchHeader>> {
        let left = self.region.length - self.position;
        if left < HEADER_BYTES {
            return Ok(None);
        }
        if self.position + HEADER_BYTES > self.buffer_position + self.buffer.len() {
            let bytes = if self.last_batch_bytes < SMALL_BATCH_BYTES { HEADERS_BYTES } else { HEADER_BYTES };
            self.buffer.resize(bytes.min(left), 0);
            self.buffer_position = self.position;
            let read =
                self.region.file.read_at(&mut self.buffer, self.region.position + self.position as u64)?;
            self.buffer.truncate(read);
        }
        let bytes = self.buffer.get(self.position - self.buffer_position..).unwrap_or_default();
        let header = BatchHeader::parse(bytes).map_err(io::Error::other)?;
        if header.size_bytes > left {
            return Ok(None);
        }
        (self.position, self.last_batch_bytes) = (self.position + header.size_bytes, header.size_bytes);
        Ok(Some(header))
    }
}

/// Follows the aborted transactions through consecutive batches, as a consumer does.
struct AbortedProducers {
    /// The transactions that have not begun, the next one last.
    later: Vec<AbortedTransaction>,
    current: BTreeSet<i64>,
}

impl AbortedProducers {
    fn new(mut later: Vec<AbortedTransaction>) -> Self {
        later.sort_unstable_by_key(|transaction| std::cmp::Reverse(transaction.first));
        Self { later, current: BTreeSet::new() }
    }

    fn contain(&mut self, header: &BatchHeader) -> bool {
        while let Some(begun) = self.later.pop_if(|next| next.first <= header.last_offset()) {
            self.current.insert(begun.producer.0);
        }
        // The producer's next marker ends its transaction.
        if header.attributes.is_control() {
            self.current.remove(&header.producer_id.0);
        }
        header.attributes.is_transactional() && self.current.contains(&header.producer_id.0)
    }
}
