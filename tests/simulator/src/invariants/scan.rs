//! Content of a replica's log, read from start to end.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
use quorate_core::{
    log::{EpochEntry, Log, ReadRequest, producer_states::ProducerState},
    metadata::mirror::EPOCH_DISTANCE_MIN,
    partition::replica::{Progress, Replica},
    protocol::{
        batch::{Batch, BatchHeader, Batches, NO_SEQUENCE},
        records::{Record, Records},
    },
};

use super::{HAS_MIRRORS, Violation, ensure, transaction_scan::TransactionScan};
use crate::{
    client::Identity,
    topics::{self, TRANSACTIONS},
};

/// Offset, leader epoch and value of a record.
pub(super) type Recorded = (i64, LeaderEpoch, String);

#[derive(Clone, Debug)]
pub(super) struct LogScan {
    pub(super) progress: Progress,
    /// The first offset of the scan. It is above the log start offset if the bucket has earlier records.
    pub(super) start: Offset,
    pub(super) batches: Vec<BatchHeader>,
    /// Records in order.
    pub(super) records: Vec<Recorded>,
    pub(super) epochs: Vec<EpochEntry>,
    /// The records of a compacted topic, without markers and aborted ones; `None` for other topics.
    pub(super) keyed: Option<Vec<KeyedRecord>>,
    /// The epoch and the last offset of each producer, from its state.
    pub(super) last_offsets: Vec<(ProducerId, i16, Offset)>,
    pub(super) transactions: TransactionScan,
    /// The last epoch of each producer in the committed records of a transaction coordinator.
    pub(super) stored_epochs: BTreeMap<ProducerId, i16>,
    /// The last producer of each transactional id in these records.
    pub(super) stored_producers: BTreeMap<String, ProducerId>,
}

#[derive(Clone, Debug)]
pub(super) struct KeyedRecord {
    pub(super) key: String,
    pub(super) offset: i64,
    pub(super) has_value: bool,
    /// The offset whose replication makes the record visible.
    pub(super) commit: Offset,
    /// The record, and the commit marker of its transaction, are below the high watermark.
    pub(super) is_visible: bool,
}

impl LogScan {
    /// Reads a local log. Returns `None` if it is out of service.
    pub(super) fn of(replica: &Arc<Replica>) -> Result<Option<Self>, Violation> {
        Self::after(&[], replica)
    }

    /// As [`LogScan::of`], and begins with the batches that precede the local log in the bucket.
    pub(super) fn after(remote: &[u8], replica: &Arc<Replica>) -> Result<Option<Self>, Violation> {
        let name = format!("{}-{}", replica.topic, replica.partition.index);
        let suffix = topics::value_suffix(replica.partition.topic);
        let progress = replica.progress();
        let read = replica.with_log(|log, producers| {
            let mut bytes = read_from(log, log.local_start())?;
            bytes.splice(..0, remote.iter().copied());
            let first = BatchHeader::parse(remote).map_or(log.local_start(), |first| first.base_offset);
            let last_offset = |(id, producer): (ProducerId, &ProducerState)| {
                producer.batches().last().map(|batch| (id, producer.epoch, batch.last_offset))
            };
            let last_offsets = producers.iter().filter_map(last_offset).collect();
            let aborted = log.aborted_transactions(log.local_start()..log.end_offset()).ok()?;
            Some((
                first.max(progress.log_start),
                bytes,
                log.epochs().entries().to_vec(),
                last_offsets,
                aborted,
            ))
        });
        let Some((start, bytes, epochs, last_offsets, aborted)) = read else { return Ok(None) };
        let keyed = replica.settings().compacted.then(Vec::new);
        let (batches, records, stored_epochs) = (Vec::new(), Vec::new(), BTreeMap::new());
        let transactions = TransactionScan::of(Batches::of(&bytes).map_while(Result::ok));
        let mut scan = Self {
            progress,
            start,
            batches,
            records,
            epochs,
            keyed,
            last_offsets,
            transactions,
            stored_epochs,
            stored_producers: BTreeMap::new(),
        };
        for batch in Batches::of(&bytes) {
            let batch = batch.map_err(|error| Violation::new(20, format!("{name}: {error}")))?;
            scan.add(replica, (&name, &suffix), &batch)?;
        }
        scan.check_structure(&name)?;
        let is_complete = scan.keyed.is_none() && start == Offset(0);
        scan.transactions.check_last_stable(&name, &progress, is_complete)?;
        if remote.is_empty() {
            scan.transactions.check_index(&name, &aborted)?;
        }
        // A copy halts if its source has compacted a marker away.
        if scan.keyed.is_none() || !HAS_MIRRORS.get() {
            scan.transactions.check_epochs(&name)?;
        }
        Ok(Some(scan))
    }

    fn add(
        &mut self,
        replica: &Replica,
        (name, suffix): (&str, &str),
        batch: &Batch<'_>,
    ) -> Result<(), Violation> {
        let header = batch.header();
        ensure!(38, batch.check_crc().is_ok(), "{name}: a wrong checksum at offset {}", header.base_offset);
        for record in Records::of(batch.payload(), header.count).map_while(Result::ok) {
            let offset = header.base_offset.0 + i64::from(record.offset_delta);
            // DeleteRecords may cut a batch.
            if offset < self.start.0 {
                continue;
            }
            let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
            let is_marker = header.attributes.is_control();
            let is_tombstone = self.keyed.is_some() && record.value.is_none();
            let own =
                is_tombstone || value.ends_with(suffix) || is_marker || topics::is_internal(&replica.topic);
            ensure!(
                25,
                own,
                "{name}: '{value}' at offset {offset} belongs to another topic: its values end with {suffix}"
            );
            self.records.push((offset, header.leader_epoch, value));
            if let Some(keyed) = &mut self.keyed
                && !is_marker
                && let Some(commit) = self.transactions.commit_offset(header)
            {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
                let is_visible = commit < self.progress.high_watermark;
                keyed.push(KeyedRecord {
                    key,
                    offset,
                    has_value: record.value.is_some(),
                    commit,
                    is_visible,
                });
            }
            if *replica.topic == *TRANSACTIONS.name
                && offset < self.progress.high_watermark.0
                && let Some((producer, epoch)) = record.value.and_then(stored_epoch)
            {
                self.stored_epochs.insert(producer, epoch);
                // The key has a version and a length before the transactional id.
                let id = record.key.and_then(|key| key.get(4..)).unwrap_or_default();
                self.stored_producers.insert(String::from_utf8_lossy(id).into_owned(), producer);
            }
        }
        self.batches.push(*header);
        Ok(())
    }

    /// Checks the log by itself.
    fn check_structure(&self, name: &str) -> Result<(), Violation> {
        let mut next: Option<Offset> = None;
        let mut epoch = LeaderEpoch::NONE;
        let mut boundaries: Vec<EpochEntry> = Vec::new();
        for batch in &self.batches {
            let base = batch.base_offset;
            let follows = |next| next == base || (self.keyed.is_some() && next < base);
            ensure!(20, next.is_none_or(follows), "{name}: offset {base} follows {next:?}");
            let this = batch.leader_epoch;
            ensure!(9, this >= epoch, "{name}: epoch {this} at {base} follows {epoch}");
            if this > epoch {
                boundaries.push(EpochEntry { epoch: this, start: base.max(self.start) });
            }
            (next, epoch) = (Some(batch.next_offset()), this);
        }
        let end = self.progress.log_end;
        ensure!(
            20,
            next.is_none_or(|next| next == end),
            "{name}: the last batch ends at {next:?}, the log end is {end}"
        );
        // A leader that has written nothing yet is in the cache too, with the log end as its start.
        let mut written: Vec<EpochEntry> =
            self.epochs.iter().copied().filter(|entry| entry.start < end).collect();
        if self.start > self.progress.log_start {
            // The cache also has the epochs of the records in the bucket.
            let remote = written.partition_point(|entry| entry.start <= self.start);
            written.drain(..if self.start < end { remote.saturating_sub(1) } else { remote });
            written.iter_mut().for_each(|entry| entry.start = entry.start.max(self.start));
        }
        // The log cleaner may have removed the first batches of an epoch.
        let is_listed = |first: &EpochEntry| {
            written.iter().any(|one| one.epoch == first.epoch && one.start <= first.start)
        };
        ensure!(
            9,
            written == boundaries || (self.keyed.is_some() && boundaries.iter().all(is_listed)),
            "{name}: the leader epoch cache {written:?} differs from the batches {boundaries:?}"
        );
        Ok(())
    }

    /// Checks that batches of each producer are in sequence, and that producer epochs never decrease. `from_first` is
    /// false if earlier batches may be deleted, and `is_lost` true for a producer whose first ones may be lost.
    pub(super) fn check_sequences(
        &self,
        name: &str,
        mut from_first: bool,
        is_lost: &dyn Fn(Identity) -> bool,
    ) -> Result<(), Violation> {
        let mut last = BTreeMap::new();
        let mut epochs = BTreeMap::new();
        let mut leader_epoch = self.batches.first().map_or(0, |batch| batch.leader_epoch.0);
        for batch in self.batches.iter().filter(|batch| batch.has_producer()) {
            // After a promotion, other producers may have the same ids.
            let step = batch.leader_epoch.0 - std::mem::replace(&mut leader_epoch, batch.leader_epoch.0);
            if HAS_MIRRORS.get() && step >= EPOCH_DISTANCE_MIN / 2 {
                (last, epochs, from_first) = (BTreeMap::new(), BTreeMap::new(), false);
            }
            let producer = (batch.producer_id, batch.producer_epoch);
            let (sequence, base) = (batch.base_sequence, batch.base_offset);
            let newest = *epochs.get(&producer.0).unwrap_or(&producer.1);
            ensure!(
                28,
                newest <= producer.1 || !from_first,
                "{name}: a batch of producer {producer:?} at {base} follows one of its epoch {newest}"
            );
            epochs.insert(producer.0, newest.max(producer.1));
            // Markers and offsets have no sequence numbers.
            if sequence == NO_SEQUENCE {
                continue;
            }
            // A replaced leader lacks batches, and accepts any sequence number of an unknown producer. That is never committed.
            let is_first = || from_first && base < self.progress.high_watermark && !is_lost(producer);
            let expected = last.get(&producer).copied().or_else(|| is_first().then_some(0));
            let expected = expected.filter(|_| self.keyed.is_none());
            ensure!(
                27,
                expected.is_none_or(|expected| sequence == expected),
                "{name}: a batch of producer {producer:?} at {base} has sequence {sequence}, expected {expected:?}"
            );
            last.insert(producer, sequence.wrapping_add(batch.count));
        }
        Ok(())
    }

    /// Checks that two logs with a batch of equal offset and leader epoch are equal up to it.
    pub(super) fn check_common_history(&self, other: &Self) -> Result<(), String> {
        if self.keyed.is_some() {
            return self.check_common_records(other);
        }
        let start = self.first().max(other.first());
        let (mine, theirs) = (self.batches_from(start), other.batches_from(start));
        let key = |batch: &BatchHeader| (batch.base_offset, batch.leader_epoch, batch.crc);
        let common = mine.iter().zip(theirs).take_while(|(a, b)| key(a) == key(b)).count();
        let rest = theirs.get(common..).unwrap_or_default();
        for batch in mine.get(common..).unwrap_or_default() {
            let same = |other: &&BatchHeader| {
                other.base_offset == batch.base_offset && other.leader_epoch == batch.leader_epoch
            };
            if rest.iter().any(|other| same(&other)) {
                let (offset, epoch) = (batch.base_offset, batch.leader_epoch);
                return Err(format!(
                    "both have offset {offset} of epoch {epoch}, but differ at or before it"
                ));
            }
        }
        Ok(())
    }

    /// Checks that two compacted logs have the same record where both have one of the same epoch.
    fn check_common_records(&self, other: &Self) -> Result<(), String> {
        let theirs: BTreeMap<i64, &Recorded> =
            other.records.iter().map(|record| (record.0, record)).collect();
        let differs = |(offset, epoch, value): &&Recorded| {
            theirs.get(offset).is_some_and(|(_, other_epoch, other)| other_epoch == epoch && other != value)
        };
        match self.records.iter().find(differs) {
            Some(record) => Err(format!("both have {record:?}, but with another value")),
            None => Ok(()),
        }
    }

    /// Returns the first batch below `end` that `other` lacks, if `other` does not start later.
    pub(super) fn first_missing(&self, other: &Self, end: Offset) -> Option<BatchHeader> {
        if self.keyed.is_some() {
            // Replicas clean their logs at different times; invariant 34 covers what must stay.
            return None;
        }
        let start = self.first().max(other.first());
        let (mine, theirs) = (self.batches_from(start), other.batches_from(start));
        let below = mine.iter().take_while(|batch| batch.next_offset() <= end);
        let key = |batch: &BatchHeader| (batch.base_offset, batch.leader_epoch, batch.crc);
        let mut pairs = below.enumerate().map(|(at, batch)| (batch, theirs.get(at)));
        let missing = pairs.find(|(batch, other)| other.is_none_or(|other| key(other) != key(batch)));
        missing.map(|(batch, _)| *batch)
    }

    /// Returns the start of the first batch, or of an empty log.
    fn first(&self) -> Offset {
        self.batches.first().map_or(self.start, |batch| batch.base_offset)
    }

    fn batches_from(&self, start: Offset) -> &[BatchHeader] {
        let at = self.batches.partition_point(|batch| batch.base_offset < start);
        self.batches.get(at..).unwrap_or_default()
    }
}

/// Returns the batches of a log from an offset on; `None` if it is out of service.
pub(super) fn read_from(log: &mut Log, mut from: Offset) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while from < log.end_offset() {
        let request = ReadRequest { from, below: log.end_offset(), max_bytes: 1 << 30, at_least_one: true };
        let region = log.read(request).ok()?.region?;
        let part = region.read().ok()?;
        let last = Batches::of(&part).map_while(Result::ok).last()?;
        from = last.header().next_offset();
        bytes.extend_from_slice(&part);
    }
    Some(bytes)
}

/// Visits the records of a log, with the header of their batch.
pub(super) fn for_each_record(replica: &Replica, mut visit: impl FnMut(&BatchHeader, Record<'_>)) {
    let bytes = replica.with_log(|log, _| read_from(log, log.local_start())).unwrap_or_default();
    let start = replica.progress().log_start.0;
    for batch in Batches::of(&bytes).map_while(Result::ok) {
        let header = batch.header();
        Records::of(batch.payload(), header.count)
            .map_while(Result::ok)
            .filter(|record| header.base_offset.0 + i64::from(record.offset_delta) >= start)
            .for_each(|record| visit(header, record));
    }
}

/// Reads producer id and epoch, which follow the version in a value of `__transaction_state`.
fn stored_epoch(value: &[u8]) -> Option<(ProducerId, i16)> {
    let (producer, rest) = value.get(2..)?.split_first_chunk()?;
    Some((ProducerId(i64::from_be_bytes(*producer)), i16::from_be_bytes(*rest.first_chunk()?)))
}
