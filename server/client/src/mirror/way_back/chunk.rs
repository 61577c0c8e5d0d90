//! Converts stored batches to batches that a broker accepts from a producer: committed records only, without gaps, and
//! with their timestamps in the records. Pure.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
use quorate_protocol::{
    batch::{Attributes, Batch, BatchHeader, HEADER_BYTES, rewrite},
    builder::{BatchBuilder, NewRecord},
    compression::{Codec, Decompressor, decompressed_bytes_max},
    transaction::MarkerRecord,
};

use super::producer::{RECORDS_PRODUCER, is_filler};
use crate::records::{FetchedBatches, Outcome, records_of};

/// A part of a log. Compaction or retention has removed the records of the offsets below `end` that no span has.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) spans: VecDeque<Span>,
    pub(super) end: i64,
    /// That of the last batch.
    pub(super) leader_epoch: Option<LeaderEpoch>,
}

#[derive(Debug)]
pub(super) struct Span {
    pub(super) offsets: Range<i64>,
    pub(super) producer: ProducerId,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    /// A committed record at each offset.
    Records(PlainBatch),
    /// A marker, or aborted records.
    Hidden,
    /// A marker that a return has written for this offset, at which it has found no batch.
    Filler,
}

/// A batch without producer and transaction.
#[derive(Debug)]
pub(super) struct PlainBatch {
    header: BatchHeader,
    payload: Bytes,
}

impl Chunk {
    pub(super) fn empty(end: i64) -> Self {
        Self { spans: VecDeque::new(), end, leader_epoch: None }
    }

    /// Converts the records of a `read_committed` response, from the offset `from` on.
    pub(super) fn new(fetched: &FetchedBatches, from: i64) -> Result<Self, String> {
        let mut chunk = Self::empty(from);
        for (batch, outcome) in fetched.to_vec() {
            let invalid = |error: String| format!("invalid batch after offset {}: {error}", chunk.end - 1);
            // The new checksum would hide a damage.
            batch.check_crc().map_err(|error| invalid(error.to_string()))?;
            let end = batch.header().next_offset().0;
            if end > chunk.end {
                let spans = spans_of(&fetched.bytes, &batch, outcome == Outcome::Committed, chunk.end)
                    .map_err(invalid)?;
                chunk.spans.extend(spans);
                (chunk.end, chunk.leader_epoch) = (end, Some(batch.header().leader_epoch));
            }
        }
        Ok(chunk)
    }
}

impl PlainBatch {
    fn new(header: &BatchHeader, payload: Bytes) -> Self {
        let header = BatchHeader {
            base_offset: Offset(0),
            leader_epoch: LeaderEpoch::NONE,
            attributes: Attributes::default().with_codec(header.codec().unwrap_or(Codec::None)),
            producer_id: RECORDS_PRODUCER,
            producer_epoch: 0,
            ..*header
        };
        Self { header, payload }
    }

    pub(super) fn count(&self) -> i32 {
        self.header.count
    }

    /// Encodes the batch for Produce.
    pub(super) fn encode(&self, base_sequence: i32) -> Vec<u8> {
        let mut bytes = [&[0; HEADER_BYTES][..], &self.payload].concat();
        rewrite(&mut bytes, &BatchHeader { base_sequence, ..self.header });
        bytes
    }

    /// If true, both have the same records.
    pub(super) fn has_encoding_of(&self, other: &Self) -> bool {
        let fields = |batch: &Self| (batch.header.attributes, batch.header.base_timestamp);
        fields(self) == fields(other) && self.payload == other.payload
    }

    pub(super) fn records(&self) -> Result<Vec<NewRecord>, String> {
        Ok(decode(&self.header, &self.payload)?.into_iter().map(|(_, record)| record).collect())
    }
}

fn spans_of(bytes: &Bytes, batch: &Batch<'_>, is_committed: bool, from: i64) -> Result<Vec<Span>, String> {
    let header = batch.header();
    let offsets = header.base_offset.0.max(from)..header.next_offset().0;
    let span = |offsets, content| Span { offsets, producer: header.producer_id, content };
    if header.count == 0 {
        return Ok(Vec::new());
    }
    if header.attributes.is_control() || !is_committed {
        let is_filler = MarkerRecord::read(batch).is_some_and(|marker| is_filler(header, &marker));
        return Ok(vec![span(offsets, if is_filler { Content::Filler } else { Content::Hidden })]);
    }
    let codec = header.codec().ok_or("unknown compression codec")?;
    let is_whole = header.base_offset.0 >= from && i64::from(header.count) == offsets.end - offsets.start;
    if is_whole && !header.attributes.is_log_append_time() && !header.attributes.has_delete_horizon() {
        let plain = PlainBatch::new(header, bytes.slice_ref(batch.payload()));
        return Ok(vec![span(offsets, Content::Records(plain))]);
    }
    let mut records = decode(header, batch.payload())?;
    records.retain(|(offset, _)| offsets.contains(offset));
    let runs = records.chunk_by(|one, next| one.0 + 1 == next.0).map(|run| {
        let builder =
            run.iter().map(|(_, record)| record).fold(BatchBuilder::new(codec.into()), BatchBuilder::record);
        let built = Bytes::from(builder.build().map_err(|error| error.to_string())?);
        let header = BatchHeader::parse(&built).map_err(|error| error.to_string())?;
        let start = run.first().map_or(from, |(offset, _)| *offset);
        let plain = PlainBatch::new(&header, built.slice(HEADER_BYTES..));
        Ok(span(start..start + i64::from(header.count), Content::Records(plain)))
    });
    runs.collect()
}

/// Returns the records with their offsets, and with the timestamps that a consumer sees.
fn decode(header: &BatchHeader, payload: &[u8]) -> Result<Vec<(i64, NewRecord)>, String> {
    let mut plain = Vec::new();
    let payload = match header.codec().ok_or("unknown compression codec")? {
        Codec::None => payload,
        codec => {
            let stream = Decompressor::new(codec, payload, decompressed_bytes_max(payload.len()));
            stream
                .and_then(|mut stream| stream.read_to_end(&mut plain))
                .map_err(|error| error.to_string())?;
            &plain
        }
    };
    let records = records_of(header, payload).map(|stored| {
        let stored = stored.map_err(|error| error.to_string())?;
        let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers =
            stored.record.headers.map(|header| (header.name.to_vec(), owned(header.value))).collect();
        let (key, value) = (owned(stored.record.key), owned(stored.record.value));
        Ok((stored.offset, NewRecord { timestamp: stored.timestamp, key, value, headers }))
    });
    records.collect()
}
