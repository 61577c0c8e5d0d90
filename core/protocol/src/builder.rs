//! Builds record batches for clients and tests. The broker appends produced batches unchanged.

use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};

use super::{
    batch::{
        Attributes, BatchHeader, HEADER_BYTES, NO_PRODUCER, NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP,
        rewrite,
    },
    compression::{Codec, Compression, CompressionError, compress},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// In ms since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
    /// Names and values, in order.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

#[derive(Clone, Debug)]
pub struct BatchBuilder {
    header: BatchHeader,
    compression: Compression,
    records: Vec<u8>,
}

impl BatchBuilder {
    #[must_use]
    pub fn new(compression: Compression) -> Self {
        let header = BatchHeader {
            base_offset: Offset(0),
            size_bytes: HEADER_BYTES,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: Attributes::default().with_codec(compression.codec),
            last_offset_delta: -1,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: NO_PRODUCER,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            count: 0,
        };
        Self { header, compression, records: Vec::new() }
    }

    /// Sets the idempotent producer and the sequence number of the first record.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: i16, base_sequence: i32) -> Self {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Makes the batch a part of its producer's transaction.
    #[must_use]
    pub fn transactional(self) -> Self {
        self.attributes(|attributes| attributes.with_transactional(true))
    }

    /// Sets base offset and leader epoch, as in a log.
    #[must_use]
    pub fn position(mut self, base_offset: Offset, epoch: LeaderEpoch) -> Self {
        self.header.base_offset = base_offset;
        self.header.leader_epoch = epoch;
        self
    }

    /// Changes the attributes other than the codec.
    #[must_use]
    pub fn attributes(mut self, change: impl FnOnce(Attributes) -> Attributes) -> Self {
        self.header.attributes = change(self.header.attributes);
        self
    }

    #[must_use]
    pub fn record(mut self, record: &NewRecord) -> Self {
        if self.header.count == 0 {
            self.header.base_timestamp = record.timestamp;
        }
        let delta = record.timestamp.wrapping_sub(self.header.base_timestamp);
        write_record(&mut self.records, delta, self.header.count, record);
        self.header.max_timestamp = self.header.max_timestamp.max(record.timestamp);
        self.header.count += 1;
        self.header.last_offset_delta += 1;
        self
    }

    /// Appends a record without headers.
    #[must_use]
    pub fn simple(self, timestamp: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        let (key, value) = (key.map(<[u8]>::to_vec), value.map(<[u8]>::to_vec));
        self.record(&NewRecord { timestamp, key, value, headers: Vec::new() })
    }

    /// Encodes the batch.
    pub fn build(&self) -> Result<Vec<u8>, CompressionError> {
        let mut bytes = vec![0; HEADER_BYTES];
        compress(self.compression, &self.records, &mut bytes)?;
        rewrite(&mut bytes, &self.header);
        Ok(bytes)
    }

    /// Encodes the batch without compression, which cannot fail.
    #[must_use]
    pub fn build_uncompressed(&self) -> Vec<u8> {
        let mut bytes = [&[0; HEADER_BYTES][..], &self.records].concat();
        let attributes = self.header.attributes.with_codec(Codec::None);
        rewrite(&mut bytes, &BatchHeader { attributes, ..self.header });
        bytes
    }
}

fn write_record(into: &mut Vec<u8>, timestamp_delta: i64, offset_delta: i32, record: &NewRecord) {
    let mut body = vec![0];
    write_varlong(&mut body, timestamp_delta);
    write_varint(&mut body, offset_delta);
    write_nullable(&mut body, record.key.as_deref());
    write_nullable(&mut body, record.value.as_deref());
    write_varint(&mut body, i32::try_from(record.headers.len()).unwrap_or(i32::MAX));
    for (name, value) in &record.headers {
        write_nullable(&mut body, Some(name));
        write_nullable(&mut body, value.as_deref());
    }
    write_nullable(into, Some(&body));
}

pub(super) fn write_nullable(into: &mut Vec<u8>, bytes: Option<&[u8]>) {
    let Some(bytes) = bytes else { return write_varint(into, -1) };
    write_varint(into, i32::try_from(bytes.len()).unwrap_or(i32::MAX));
    into.extend_from_slice(bytes);
}

/// Writes a zigzag varint.
pub(super) fn write_varint(into: &mut Vec<u8>, value: i32) {
    write_varlong(into, i64::from(value));
}

pub(super) fn write_varlong(into: &mut Vec<u8>, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while raw > 0x7f {
        into.push((raw & 0x7f) as u8 | 0x80);
        raw >>= 7;
    }
    into.push(raw as u8);
}
