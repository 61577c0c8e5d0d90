//! Removes records from a stored batch, for log compaction. Kafka's `MemoryRecords.filterTo`.
//!
//! The remaining records keep their offsets, timestamps, keys, values and headers, and the batch keeps its offset range,
//! producer and sequence numbers.

use std::borrow::Cow;

use bytes::Bytes;
use thiserror::Error;

use super::{
    batch::{Batch, BatchHeader, HEADER_BYTES, NO_TIMESTAMP, rewrite},
    builder::{write_nullable, write_varlong},
    compression::{Codec, Compression, CompressionError, Decompressor, STORED_BYTES_MAX, compress},
    records::{MalformedRecord, Record, Records, split_at_timestamp},
};

/// The records of a batch cannot be read or written.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FilterError {
    #[error(transparent)]
    Record(#[from] MalformedRecord),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("unknown compression codec")]
    Codec,
}

/// A batch with decompressed records.
pub struct DecompressedBatch<'a> {
    header: BatchHeader,
    codec: Codec,
    records: Cow<'a, [u8]>,
}

impl<'a> DecompressedBatch<'a> {
    /// Decompresses the records of a stored batch.
    ///
    /// # Errors
    /// [`FilterError`].
    pub fn new(batch: &Batch<'a>) -> Result<Self, FilterError> {
        let header = *batch.header();
        let codec = header.codec().ok_or(FilterError::Codec)?;
        if codec == Codec::None || header.count == 0 {
            return Ok(Self { header, codec, records: Cow::Borrowed(batch.payload()) });
        }
        let mut records = Vec::new();
        Decompressor::new(codec, batch.payload(), STORED_BYTES_MAX)?.read_to_end(&mut records)?;
        Ok(Self { header, codec, records: Cow::Owned(records) })
    }

    /// Returns the encoded records in a buffer that can be shared.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        match self.records {
            Cow::Borrowed(records) => Bytes::copy_from_slice(records),
            Cow::Owned(records) => records.into(),
        }
    }

    #[must_use]
    pub fn records(&self) -> Records<'_> {
        Records::of(&self.records, self.header.count)
    }

    /// Encodes the batch with the records for which `retains` returns true. With a delete horizon, in ms, it is stored
    /// as the base timestamp, and the timestamp deltas are adapted.
    ///
    /// # Errors
    /// [`FilterError`].
    pub fn retain(
        &self,
        mut retains: impl FnMut(&Record<'_>) -> bool,
        delete_horizon_ms: Option<i64>,
    ) -> Result<Vec<u8>, FilterError> {
        let mut header = self.header;
        (header.count, header.max_timestamp) = (0, NO_TIMESTAMP);
        if let Some(horizon) = delete_horizon_ms {
            header.attributes = header.attributes.with_delete_horizon(true);
            header.base_timestamp = horizon;
        }
        let shift = self.header.base_timestamp.wrapping_sub(header.base_timestamp);
        let mut retained = Vec::with_capacity(self.records.len());
        let mut records = self.records();
        while let Some(record) = records.next_encoded() {
            let (record, encoded) = record?;
            if !retains(&record) {
                continue;
            }
            let timestamp = self.header.base_timestamp.wrapping_add(record.timestamp_delta);
            header.max_timestamp = header.max_timestamp.max(timestamp);
            header.count += 1;
            if shift == 0 {
                retained.extend_from_slice(encoded);
            } else {
                write_with_timestamp(&mut retained, encoded, record.timestamp_delta.wrapping_add(shift))?;
            }
        }
        if header.attributes.is_log_append_time() {
            header.max_timestamp = self.header.max_timestamp;
        }
        let mut bytes = vec![0; HEADER_BYTES];
        compress(Compression::from(self.codec), &retained, &mut bytes)?;
        rewrite(&mut bytes, &header);
        Ok(bytes)
    }
}

/// Encodes a batch without records. It keeps the offset range, and the producer with its last sequence number. It has no
/// largest timestamp, because a search by timestamp would find no record in it. That becomes the base timestamp, for the
/// expiration of the producer.
#[must_use]
pub fn without_records(header: &BatchHeader) -> Vec<u8> {
    let attributes = header.attributes.with_codec(Codec::None).with_delete_horizon(false);
    let (base_timestamp, max_timestamp) = (header.last_timestamp(), NO_TIMESTAMP);
    let mut bytes = vec![0; HEADER_BYTES];
    rewrite(&mut bytes, &BatchHeader { attributes, base_timestamp, max_timestamp, count: 0, ..*header });
    bytes
}

/// Writes an encoded record with another timestamp delta.
fn write_with_timestamp(into: &mut Vec<u8>, encoded: &[u8], delta: i64) -> Result<(), MalformedRecord> {
    let (attributes, rest) = split_at_timestamp(encoded)?;
    let mut body = Vec::with_capacity(encoded.len() + 10);
    body.push(attributes);
    write_varlong(&mut body, delta);
    body.extend_from_slice(rest);
    write_nullable(into, Some(&body));
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};

    use super::*;
    use crate::builder::{BatchBuilder, NewRecord};

    const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    type Content = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>, usize);

    /// Offset, timestamp, key, value and number of headers of each record.
    fn content(bytes: &[u8]) -> Vec<Content> {
        let (batch, rest) = Batch::split_first(bytes).unwrap();
        assert!(rest.is_empty() && batch.check_crc().is_ok());
        let header = *batch.header();
        let decompressed = DecompressedBatch::new(&batch).unwrap();
        let content = |record: Record<'_>| {
            let offset = header.base_offset.0 + i64::from(record.offset_delta);
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            let (key, value) = (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
            (offset, timestamp, key, value, record.headers.len())
        };
        decompressed.records().map(|record| content(record.unwrap())).collect()
    }

    proptest! {
        #[test]
        fn retained_records_are_unchanged(
            codec in prop::sample::select(&CODECS),
            records in prop::collection::vec((0..i64::MAX / 4, any::<Option<Vec<u8>>>(), 0..3_usize, any::<bool>()), 1..12),
            horizon in prop::option::of(0..i64::MAX / 4),
        ) {
            let mut builder = BatchBuilder::new(codec.into())
                .producer(ProducerId(7), 1, 40)
                .position(Offset(100), LeaderEpoch(3));
            for (timestamp, value, headers, _) in &records {
                let headers = vec![(b"name".to_vec(), Some(b"value".to_vec())); *headers];
                builder = builder.record(&NewRecord {
                    timestamp: *timestamp, key: Some(b"key".to_vec()), value: value.clone(), headers,
                });
            }
            let bytes = builder.build().unwrap();
            let (batch, _) = Batch::split_first(&bytes).unwrap();
            let mut retains = records.iter().map(|(.., retains)| *retains);
            let filtered = DecompressedBatch::new(&batch).unwrap().retain(|_| retains.next().unwrap(), horizon).unwrap();
            let mut expected = content(&bytes);
            let mut retains = records.iter().map(|(.., retains)| *retains);
            expected.retain(|_| retains.next().unwrap());
            let newest = expected.iter().map(|(_, timestamp, ..)| *timestamp).max().unwrap_or(NO_TIMESTAMP);
            prop_assert_eq!(content(&filtered), expected);
            let (before, after) = (*batch.header(), BatchHeader::parse(&filtered).unwrap());
            prop_assert_eq!(after.max_timestamp, newest);
            prop_assert_eq!(after.delete_horizon_ms(), horizon);
            prop_assert_eq!(after.next_offset(), before.next_offset());
            prop_assert_eq!(after.last_sequence(), before.last_sequence());
        }
    }

    #[test]
    fn a_batch_without_records_keeps_offsets_and_sequence_numbers() {
        let bytes = BatchBuilder::new(Codec::Gzip.into())
            .producer(ProducerId(7), 1, 40)
            .position(Offset(100), LeaderEpoch(3))
            .simple(5, Some(b"a"), Some(b"1"))
            .simple(6, Some(b"a"), Some(b"2"))
            .build()
            .unwrap();
        let before = BatchHeader::parse(&bytes).unwrap();
        let emptied = without_records(&before);
        assert_eq!(content(&emptied), []);
        let after = BatchHeader::parse(&emptied).unwrap();
        assert_eq!((after.next_offset(), after.last_sequence()), (Offset(102), 41));
        assert_eq!((after.producer_id, after.producer_epoch), (ProducerId(7), 1));
        assert_eq!((after.leader_epoch, after.max_timestamp), (LeaderEpoch(3), NO_TIMESTAMP));
        let again = BatchHeader::parse(&without_records(&after)).unwrap();
        assert_eq!([before, after, again].map(|header| header.last_timestamp()), [6; 3]);
    }
}
