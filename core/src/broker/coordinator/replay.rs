//! Reads the records of a coordinator's partition.

use std::fmt::Display;

use bytes::Bytes;
use quorate_protocol::{
    batch::{Batch, BatchError, Batches},
    record_filter::DecompressedBatch,
    records::Records,
    transaction::MarkerRecord,
};

use crate::{
    coordinator::{Record, Shard},
    ids::{LeaderEpoch, Offset, ProducerId},
};

/// The position after the last record that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) next: Offset,
    /// The leader epoch of the last batch; [`LeaderEpoch::NONE`] before the first one.
    pub(super) epoch: LeaderEpoch,
    /// [`Replica::full_truncations`](crate::partition::replica::Replica::full_truncations) at the first record.
    pub(super) full_truncations: u64,
}

/// Applies records to a shard. Unreadable ones are skipped, counted and logged with their partition.
pub(super) struct Replay<'a, S> {
    shard: &'a mut S,
    topic: &'a str,
    index: i32,
}

impl<'a, S: Shard> Replay<'a, S> {
    pub(super) fn new(shard: &'a mut S, topic: &'a str, index: i32) -> Self {
        Self { shard, topic, index }
    }

    /// Applies the records from `position` on, and returns the position after them. A cut batch at the end is ignored.
    pub(super) fn batches(&mut self, bytes: &Bytes, mut position: Position) -> Result<Position, BatchError> {
        for batch in Batches::of(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Incomplete { .. }) => break,
                Err(error) => return Err(error),
            };
            let header = batch.header();
            if !header.attributes.is_control() {
                self.batch(&batch, position.next);
            } else if let Some(marker) = MarkerRecord::read(&batch) {
                self.shard.apply_marker(header.base_offset, header.producer_id, marker.result);
            }
            position = Position { next: header.next_offset(), epoch: header.leader_epoch, ..position };
        }
        Ok(position)
    }

    /// Applies a record, which may be part of a producer's transaction.
    pub(super) fn record(&mut self, offset: Offset, transaction: Option<ProducerId>, record: &Record) {
        let applied = match transaction {
            Some(producer) => self.shard.apply_transactional(producer, record),
            None => self.shard.apply(offset, record),
        };
        if let Err(error) = applied {
            self.skip(offset, 1, &error);
        }
    }

    /// After a malformed record the start of the next one is unknown, so that the rest of the batch is skipped.
    fn batch(&mut self, batch: &Batch<'_>, from: Offset) {
        let header = batch.header();
        let payload = match DecompressedBatch::new(batch).map(DecompressedBatch::into_bytes) {
            Ok(payload) => payload,
            Err(error) => return self.skip(header.base_offset, header.count, &error),
        };
        let transaction = header.attributes.is_transactional().then_some(header.producer_id);
        let mut next = header.base_offset;
        for (read, record) in (0..).zip(Records::of(&payload, header.count)) {
            let record = match record {
                Ok(record) => record,
                Err(error) => return self.skip(next, header.count.saturating_sub(read), &error),
            };
            let offset = header.base_offset.plus(i64::from(record.offset_delta));
            next = offset.plus(1);
            if offset < from {
                continue;
            }
            let value = record.value.map(|value| payload.slice_ref(value));
            match record.key {
                Some(key) => self.record(offset, transaction, &Record { key: payload.slice_ref(key), value }),
                None => self.skip(offset, 1, &"the record has no key"),
            }
        }
    }

    fn skip(&mut self, offset: Offset, records: i32, reason: &dyn Display) {
        // The record count of an invalid batch may be wrong as well.
        let records = u64::from(records.max(1).unsigned_abs());
        let (topic, index) = (self.topic, self.index);
        tracing::warn!(records, "{topic}-{index}: unreadable records skipped at offset {offset}: {reason}");
        self.shard.count_skipped(records);
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{
        batch::{BatchHeader, rewrite},
        builder::BatchBuilder,
        compression::Codec,
    };

    use super::*;
    use crate::{
        coordinator::{
            Call as _, Context, RequestId,
            group::{GroupConfig, GroupShard, request::ReadMetrics},
        },
        metadata::Image,
        runtime::{Moment, Rng},
    };

    /// A batch with a valid checksum and one record, whose value is a committed offset of version 0.
    fn batch(offset: i64, key: Option<&[u8]>, change: fn(&mut BatchHeader)) -> Vec<u8> {
        let builder = BatchBuilder::new(Codec::None.into()).position(Offset(offset), LeaderEpoch(0));
        let mut bytes = builder.simple(0, key, Some(&[0; 20])).build().unwrap();
        let mut header = Batches::of(&bytes).next().unwrap().unwrap().header().to_owned();
        change(&mut header);
        rewrite(&mut bytes, &header);
        bytes
    }

    #[test]
    fn unreadable_records_and_batches_are_counted_and_the_other_groups_load() {
        let key = |group: u8| [0, 1, 0, 1, group, 0, 1, b't', 0, 0, 0, 0];
        let log = [
            batch(0, Some(b"\x7f\x7f"), |_| ()),
            batch(1, None, |_| ()),
            batch(2, Some(&key(b'a')), |header| {
                header.attributes = header.attributes.with_codec(Codec::Gzip)
            }),
            batch(3, Some(&key(b'b')), |header| (header.count, header.last_offset_delta) = (3, 2)),
            batch(6, Some(&key(b'c')), |_| ()),
        ];
        let mut shard = GroupShard::new(GroupConfig::default());
        let start = Position { next: Offset(0), epoch: LeaderEpoch::NONE, full_truncations: 0 };
        let end = Replay::new(&mut shard, "offsets", 0).batches(&log.concat().into(), start).unwrap();
        assert_eq!(end.next, Offset(7));

        let context = Context { now: Moment(1), wall_ms: 1, image: &Image::default(), rng: &Rng::seeded(1) };
        let mut output = shard.handle(RequestId(0), ReadMetrics { offsets_max: 10 }.into_request(), &context);
        let metrics = ReadMetrics::response(output.reads.remove(0).1.unwrap()).unwrap();
        let groups: Vec<&str> = metrics.offsets.iter().map(|offset| &*offset.group).collect();
        assert_eq!((metrics.skipped_records, groups), (5, vec!["b", "c"]));
    }
}
