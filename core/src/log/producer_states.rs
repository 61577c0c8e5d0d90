//! State of the idempotent producers of one partition (KIP-98): detects duplicate and missing batches.
//!
//! A producer id writes with an epoch. Within an epoch its batches have consecutive sequence numbers, modulo 2³¹. The
//! last five batches of each producer are kept, so that a retried batch is answered with its original offset. The log
//! applies every batch in order with [`ProducerStates::apply`] and stores [`ProducerStates::encode`]'s bytes in
//! `.snapshot` files, in Kafka's format.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use quorate_protocol::{
    batch::{Batch, BatchHeader, MemoryRecords, NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP},
    transaction::{Marker, MarkerRecord, TransactionVersion},
};
use thiserror::Error;

use super::transactions::{AbortedTransaction, UnstableTransactions};
use crate::{
    ids::{LeaderEpoch, Offset, ProducerId},
    runtime::Moment,
};

/// Batches kept per producer. An idempotent client has at most five requests in flight
/// (`max.in.flight.requests.per.connection`), so that no retry is older.
pub const RETAINED_BATCHES: usize = 5;

/// Expired producers whose next sequence number is kept in memory, 16 bytes each.
const EXPIRED_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerStates {
    entries: BTreeMap<ProducerId, ProducerState>,
    /// The end of the last gap between applied batches, until [`ProducerStates::expire_before_gap`].
    gap_end: Option<Offset>,
    /// Id, epoch and next sequence number of the producers that have expired last, oldest first.
    expired: VecDeque<(ProducerId, i16, i32)>,
    /// The offset after the last marker of an expired producer.
    expired_marker_end: Offset,
    pub(super) unstable: UnstableTransactions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub epoch: i16,
    /// The largest timestamp of the last batch, in ms.
    pub last_timestamp: i64,
    /// The epoch of the transaction coordinator that wrote the last marker; −1 without one.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction.
    pub transaction_start: Option<Offset>,
    /// The time of the first [`ProducerStates::expire`] call after the last batch.
    idle_since: Option<Moment>,
    batches: VecDeque<BatchMetadata>,
    /// The offset after the last marker, and the epoch whose transaction it has ended. Snapshots have neither: they are needed
    /// only for the markers that a leader has appended itself.
    marker_end: Offset,
    ended_epoch: i16,
}

/// A transaction that has records in the partition, and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerId,
    pub producer_epoch: i16,
    /// See [`ProducerState::coordinator_epoch`].
    pub coordinator_epoch: i32,
    pub first: Offset,
    /// The time since this replica has appended or recovered the first batch. Record timestamps are the client's choice.
    pub age: Duration,
}

/// An appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub last_offset: Offset,
    /// The number of records − 1.
    pub offset_delta: i32,
    /// The largest timestamp, in ms.
    pub timestamp: i64,
}

/// The result of a valid sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    Append,
    /// The batch was appended before. Its response was lost and must be sent again.
    Duplicate(BatchMetadata),
}

/// A produced batch with an invalid sequence number, epoch or transaction state.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum SequenceError {
    /// A batch is missing, or this one is outdated.
    #[error("producer {producer} sent sequence number {sent}, the last one in the log is {last}")]
    OutOfOrder {
        producer: ProducerId,
        /// The first sequence number of the batch.
        sent: i32,
        /// −1 without a batch in this epoch.
        last: i32,
    },
    /// A newer epoch has fenced the producer.
    #[error("producer {producer} is fenced: it sent epoch {sent}, the current epoch is {current}")]
    OldEpoch { producer: ProducerId, sent: i16, current: i16 },
    /// A non-transactional batch during an open transaction.
    #[error("producer {0} sent a non-transactional batch during an open transaction")]
    OutsideTransaction(ProducerId),
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SnapshotDecodeError {
    /// The file is truncated or has bytes after its last entry.
    #[error("the producer snapshot has {0} bytes, which does not match its number of entries")]
    Length(usize),
    #[error("the producer snapshot has version {0}, expected 1")]
    Version(i16),
    #[error("the producer snapshot is damaged: invalid checksum")]
    Checksum,
}

impl BatchMetadata {
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }

    #[must_use]
    pub fn base_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        let wrapped = if first < 0 { first + i64::from(i32::MAX) + 1 } else { first };
        i32::try_from(wrapped).unwrap_or(NO_SEQUENCE)
    }
}

impl ProducerState {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            last_timestamp: NO_TIMESTAMP,
            coordinator_epoch: -1,
            transaction_start: None,
            idle_since: None,
            batches: VecDeque::new(),
            marker_end: Offset(0),
            ended_epoch: NO_PRODUCER_EPOCH,
        }
    }

    /// The last batches of the current epoch, at most [`RETAINED_BATCHES`], oldest first.
    pub fn batches(&self) -> impl Iterator<Item = &BatchMetadata> {
        self.batches.iter()
    }

    /// The last sequence number in the log; [`NO_SEQUENCE`] without a batch in this epoch.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// No producer awaits a batch of a transaction that has ended. Its sequence numbers may be in use again: a cluster on copied or
    /// restored disks repeats the epochs of a transactional id, and can get the earlier batches from the bucket.
    fn duplicate_of(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        if header.producer_epoch != self.epoch {
            return None;
        }
        let start = if header.attributes.is_transactional() { self.transaction_start? } else { Offset(0) };
        let sequences = (header.base_sequence, header.last_sequence());
        let mut awaited = self.batches.iter().filter(|batch| batch.last_offset >= start);
        awaited.find(|batch| (batch.base_sequence(), batch.last_sequence) == sequences).copied()
    }

    fn enter_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    fn append(&mut self, header: &BatchHeader) {
        self.enter_epoch(header.producer_epoch);
        if self.batches.len() == RETAINED_BATCHES {
            self.batches.pop_front();
        }
        let timestamp = header.last_timestamp();
        self.batches.push_back(BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp,
        });
        self.last_timestamp = timestamp;
        self.idle_since = None;
    }

    fn is_expired(&mut self, now: Moment, expiration: Duration) -> bool {
        let since = *self.idle_since.get_or_insert(now);
        self.transaction_start.is_none() && now.since(since) >= expiration
    }
}

impl ProducerStates {
    /// Checks the sequence number and epoch of a produced batch. Batches without a producer id always pass. The offsets
    /// in `header` are ignored.
    ///
    /// Any sequence number passes if the producer [is unknown](ProducerStates::is_unknown).
    ///
    /// # Errors
    /// [`SequenceError`].
    pub fn check(&self, header: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        if !header.has_producer() {
            return Ok(SequenceCheck::Append);
        }
        let producer = header.producer_id;
        let Some(known) = self.entries.get(&producer) else { return Ok(SequenceCheck::Append) };
        if let Some(written) = known.duplicate_of(header) {
            return Ok(SequenceCheck::Duplicate(written));
        }
        let (sent, current) = (header.producer_epoch, known.epoch);
        if sent < current {
            return Err(SequenceError::OldEpoch { producer, sent, current });
        }
        let last = if sent == current { known.last_sequence() } else { NO_SEQUENCE };
        if current != NO_PRODUCER_EPOCH && header.base_sequence != next_sequence(last) {
            return Err(SequenceError::OutOfOrder { producer, sent: header.base_sequence, last });
        }
        if known.transaction_start.is_some() && !header.attributes.is_transactional() {
            return Err(SequenceError::OutsideTransaction(producer));
        }
        Ok(SequenceCheck::Append)
    }

    /// Returns whether a batch has a producer without state, unless it directly follows the last batch of an expired one.
    #[must_use]
    pub fn is_unknown(&self, header: &BatchHeader) -> bool {
        header.has_producer()
            && !self.entries.contains_key(&header.producer_id)
            && !self.expired.contains(&(header.producer_id, header.producer_epoch, header.base_sequence))
    }

    /// Updates the state with an appended, replicated or recovered batch. The leader has checked it before.
    pub fn apply(&mut self, batch: &Batch<'_>) {
        let header = batch.header();
        if header.attributes.is_control() {
            self.apply_marker(batch);
        } else {
            self.apply_data(header);
        }
    }

    /// Applies batches that were copied from another log, which the log cleaner may have left with gaps. `end` is the log end
    /// offset before them.
    pub fn apply_copied(&mut self, end: Offset, records: &MemoryRecords<'_>) {
        self.apply_all(end, records, None, drop);
    }

    /// As [`ProducerStates::apply_copied`], and passes the transactions that the batches abort to `index`. See
    /// [`ProducerStates::reach`] for `promotion`.
    pub(super) fn apply_all(
        &mut self,
        mut end: Offset,
        records: &MemoryRecords<'_>,
        mut promotion: Option<LeaderEpoch>,
        mut index: impl FnMut(AbortedTransaction),
    ) {
        for batch in records.batches() {
            self.reach(batch.header(), &mut promotion);
            self.note_gap(end, batch.header());
            end = batch.header().next_offset();
            if !batch.header().attributes.is_control() {
                self.apply_data(batch.header());
            } else if let Some(aborted) = self.apply_marker(&batch) {
                index(aborted);
            }
        }
    }

    /// Precedes each batch. Drops the copied states at the first one in the leader epoch of a pending `promotion`, or a later one.
    pub(super) fn reach(&mut self, next: &BatchHeader, promotion: &mut Option<LeaderEpoch>) {
        if promotion.take_if(|epoch| *epoch <= next.leader_epoch).is_some() {
            self.drop_copied();
        }
    }

    /// Drops the states of another cluster's producers: a batch of this cluster with the same id would count as a duplicate. A
    /// transaction that is still open stays so until its marker, without its sequence numbers.
    pub(crate) fn drop_copied(&mut self) {
        self.entries.retain(|_, producer| {
            producer.batches.clear();
            producer.transaction_start.is_some()
        });
        self.expired.clear();
    }

    /// Updates the state with a batch of data, not of control records.
    pub fn apply_data(&mut self, header: &BatchHeader) {
        if !header.has_producer() {
            return;
        }
        let producer = self.entry(header);
        producer.append(header);
        // The log cleaner empties only batches of transactions that have ended.
        if header.attributes.is_transactional() && header.count > 0 && producer.transaction_start.is_none() {
            producer.transaction_start = Some(header.base_offset);
            self.unstable.begin(header.producer_id, header.base_offset);
        }
    }

    /// Ends the producer's transaction, and returns it if it is aborted and has records. A control batch without a record, which
    /// compaction leaves after the records of its transaction, has no outcome.
    pub(super) fn apply_marker(&mut self, batch: &Batch<'_>) -> Option<AbortedTransaction> {
        let (header, record) = (batch.header(), MarkerRecord::read(batch));
        let (id, marker) = (header.producer_id, header.base_offset);
        if let Some(record) = record {
            let producer = self.entry(header);
            producer.enter_epoch(header.producer_epoch);
            producer.coordinator_epoch = record.coordinator_epoch;
            (producer.last_timestamp, producer.idle_since) = (record.timestamp, None);
            (producer.marker_end, producer.ended_epoch) = (header.next_offset(), header.producer_epoch);
        } else if header.count > 0 {
            return None;
        }
        let first = self.entries.get_mut(&id)?.transaction_start.take()?;
        self.unstable.end(id, first, marker);
        let last_stable = self.unstable.first_open().unwrap_or(header.next_offset());
        (!record?.result.is_commit()).then_some(AbortedTransaction {
            producer: id,
            first,
            marker,
            last_stable,
        })
    }

    fn entry(&mut self, header: &BatchHeader) -> &mut ProducerState {
        self.entries.entry(header.producer_id).or_insert_with(|| ProducerState::new(header.producer_epoch))
    }

    /// Records the version of an applied marker, which its batch lacks. One of version 2 ends the epoch before its own.
    pub fn note_version(&mut self, marker: &Marker) {
        if let Some(producer) = self.entries.get_mut(&marker.producer) {
            let bump = i16::from(marker.version == TransactionVersion::V2);
            producer.ended_epoch = marker.producer_epoch.saturating_sub(bump);
        }
    }

    /// Returns whether a marker at `offset` or later has ended the transaction of `epoch`; `None` if the state of such a marker
    /// may have expired.
    #[must_use]
    pub fn has_ended_since(&self, producer: ProducerId, epoch: i16, offset: Offset) -> Option<bool> {
        let has_ended = |known: &ProducerState| known.marker_end > offset && known.ended_epoch >= epoch;
        (self.expired_marker_end <= offset).then(|| self.get(producer).is_some_and(has_ended))
    }

    /// Removes producers that have written nothing for `expiration` (`producer.id.expiration.ms`) and have no open
    /// transaction. The time counts from the first call after their last batch, not from record timestamps: a producer
    /// of old records may still retry one.
    pub fn expire(&mut self, now: Moment, expiration: Duration) {
        for (id, producer) in self.entries.extract_if(.., |_, producer| producer.is_expired(now, expiration))
        {
            self.expired_marker_end = self.expired_marker_end.max(producer.marker_end);
            if self.expired.len() == EXPIRED_MAX {
                self.expired.pop_front();
            }
            self.expired.push_back((id, producer.epoch, next_sequence(producer.last_sequence())));
        }
    }

    /// Removes producers after a restart, for which the time of the last write is unknown: those whose last record is older than
    /// `expiration` at `wall_ms`, unless it is at `active` or later, the start of the active segment. Producers of old records
    /// may write there and retry a batch.
    pub fn expire_recovered(&mut self, wall_ms: i64, expiration: Duration, active: Offset) {
        let expiration_ms = i64::try_from(expiration.as_millis()).unwrap_or(i64::MAX);
        self.entries.retain(|_, producer| {
            producer.transaction_start.is_some()
                || producer.batches.back().is_some_and(|last| last.last_offset >= active)
                || wall_ms.saturating_sub(producer.last_timestamp) < expiration_ms
        });
    }

    /// Notes a gap if the next batch of the log starts after `previous_end`, the end of the one before it.
    pub fn note_gap(&mut self, previous_end: Offset, next: &BatchHeader) {
        if next.base_offset > previous_end {
            self.gap_end = Some(next.base_offset);
        }
    }

    /// Removes producers whose last known batch is older than `expiration` at `wall_ms`, and precedes a noted gap. The log
    /// cleaner may have removed the last batch of an expired producer there, and with the sequence number of an earlier one
    /// its next batch would be rejected.
    pub fn expire_before_gap(&mut self, wall_ms: i64, expiration: Duration) {
        if let Some(end) = self.gap_end.take() {
            self.expire_recovered(wall_ms, expiration, end);
        }
    }

    #[must_use]
    pub fn get(&self, producer: ProducerId) -> Option<&ProducerState> {
        self.entries.get(&producer)
    }

    /// All producers, by id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerState)> {
        self.entries.iter().map(|(id, producer)| (*id, producer))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The first offset of the oldest open transaction.
    #[must_use]
    pub fn first_open_transaction(&self) -> Option<Offset> {
        self.unstable.first_open()
    }

    /// The open transactions, oldest first.
    pub fn open_transactions(&self, now: Moment) -> impl Iterator<Item = OpenTransaction> {
        self.unstable.open().filter_map(move |(first, producer, since)| {
            let ProducerState { epoch: producer_epoch, coordinator_epoch, .. } = *self.get(producer)?;
            let age = now.since(since.unwrap_or(now));
            Some(OpenTransaction { producer, producer_epoch, coordinator_epoch, first, age })
        })
    }

    #[must_use]
    pub fn open_transaction_count(&self) -> usize {
        self.unstable.open().len()
    }

    /// The first offset of a transaction without a marker below `high_watermark`, at most `high_watermark`.
    #[must_use]
    pub fn last_stable(&self, high_watermark: Offset) -> Offset {
        self.unstable.last_stable(high_watermark)
    }

    /// Removes the transactions that have become stable, and starts the age of new ones.
    pub fn advance(&mut self, high_watermark: Offset, now: Moment) {
        self.unstable.remove_stable(high_watermark);
        self.unstable.date(now);
    }

    pub(super) fn has_markers(&self) -> bool {
        self.entries.values().any(|producer| producer.coordinator_epoch >= 0)
    }

    /// Encodes Kafka's `.snapshot` file, version 1. The file is named after the log end offset at that time.
    ///
    /// Kafka writes only the last batch of a producer, and rejects the retry of an earlier one after a restart. Here each
    /// retained batch has an entry, oldest first. Kafka reads such a file too: it keeps the last entry of a producer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count: usize = self.entries.values().map(|producer| producer.batches.len().max(1)).sum();
        let mut entries = Vec::with_capacity(4 + ENTRY_BYTES * count);
        entries.extend_from_slice(&i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes());
        for (id, producer) in &self.entries {
            for batch in producer.batches.iter().take(producer.batches.len().saturating_sub(1)) {
                encode_entry(*id, producer, *batch, &mut entries);
            }
            let last = producer.batches.back().copied().unwrap_or(NO_BATCH);
            encode_entry(
                *id,
                producer,
                BatchMetadata { timestamp: producer.last_timestamp, ..last },
                &mut entries,
            );
        }
        let mut bytes = VERSION.to_be_bytes().to_vec();
        bytes.extend_from_slice(&crc_fast::crc32_iscsi(&entries).to_be_bytes());
        bytes.extend_from_slice(&entries);
        bytes
    }

    /// Decodes a `.snapshot` file, also one that Kafka wrote.
    ///
    /// # Errors
    /// [`SnapshotDecodeError`]. The caller deletes the file and uses an older one.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotDecodeError> {
        let length = SnapshotDecodeError::Length(bytes.len());
        let (version, rest) = bytes.split_first_chunk().ok_or(length.clone())?;
        let version = i16::from_be_bytes(*version);
        if version != VERSION {
            return Err(SnapshotDecodeError::Version(version));
        }
        let (crc, rest) = rest.split_first_chunk().ok_or(length.clone())?;
        if u32::from_be_bytes(*crc) != crc_fast::crc32_iscsi(rest) {
            return Err(SnapshotDecodeError::Checksum);
        }
        let (count, rest) = rest.split_first_chunk().ok_or(length.clone())?;
        let (entries, tail) = rest.as_chunks::<ENTRY_BYTES>();
        if !tail.is_empty() || usize::try_from(i32::from_be_bytes(*count)) != Ok(entries.len()) {
            return Err(length);
        }
        let mut producers = Self::default();
        for (id, mut producer) in entries.iter().map(|entry| decode_entry(entry)) {
            let earlier = producers.entries.remove(&id).into_iter().flat_map(|earlier| earlier.batches);
            earlier.rev().take(RETAINED_BATCHES - 1).for_each(|batch| producer.batches.push_front(batch));
            producers.entries.insert(id, producer);
        }
        for (id, producer) in &producers.entries {
            if let Some(first) = producer.transaction_start {
                producers.unstable.begin(*id, first);
            }
        }
        Ok(producers)
    }
}

const VERSION: i16 = 1;
const ENTRY_BYTES: usize = 46;

/// The values of an entry whose producer has no batch in its epoch.
const NO_BATCH: BatchMetadata = BatchMetadata {
    last_sequence: NO_SEQUENCE,
    last_offset: Offset(-1),
    offset_delta: 0,
    timestamp: NO_TIMESTAMP,
};

fn encode_entry(id: ProducerId, producer: &ProducerState, batch: BatchMetadata, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&id.0.to_be_bytes());
    bytes.extend_from_slice(&producer.epoch.to_be_bytes());
    bytes.extend_from_slice(&batch.last_sequence.to_be_bytes());
    bytes.extend_from_slice(&batch.last_offset.0.to_be_bytes());
    bytes.extend_from_slice(&batch.offset_delta.to_be_bytes());
    bytes.extend_from_slice(&batch.timestamp.to_be_bytes());
    bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
    bytes.extend_from_slice(&producer.transaction_start.map_or(-1, |start| start.0).to_be_bytes());
}

fn decode_entry(mut bytes: &[u8]) -> (ProducerId, ProducerState) {
    let id = ProducerId(i64::from_be_bytes(take(&mut bytes)));
    let epoch = i16::from_be_bytes(take(&mut bytes));
    let last_sequence = i32::from_be_bytes(take(&mut bytes));
    let last_offset = Offset(i64::from_be_bytes(take(&mut bytes)));
    let offset_delta = i32::from_be_bytes(take(&mut bytes));
    let timestamp = i64::from_be_bytes(take(&mut bytes));
    let coordinator_epoch = i32::from_be_bytes(take(&mut bytes));
    let start = i64::from_be_bytes(take(&mut bytes));
    let last = BatchMetadata { last_sequence, last_offset, offset_delta, timestamp };
    let producer = ProducerState {
        last_timestamp: timestamp,
        coordinator_epoch,
        transaction_start: (start >= 0).then_some(Offset(start)),
        batches: (last_offset.0 >= 0).then_some(last).into_iter().collect(),
        ..ProducerState::new(epoch)
    };
    (id, producer)
}

/// Takes the next field of an entry. Entries have a fixed size, so that it is always present.
fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let Some((field, rest)) = bytes.split_first_chunk() else { return [0; N] };
    *bytes = rest;
    *field
}

fn next_sequence(last: i32) -> i32 {
    if last == i32::MAX { 0 } else { last + 1 }
}

#[cfg(test)]
#[path = "producer_states_test.rs"]
mod tests;
