//! The position of a return in one partition of the source, and its next write. Pure.
//!
//! A broker gives a write the next offset, whatever has become of the one before. Only sequence numbers make a batch
//! depend on its predecessor. So batches are pipelined behind batches, and nothing behind or as markers.

use std::ops::Range;

use bytes::Bytes;
use quorate_consensus::ids::ProducerId;
use quorate_protocol::{batch::sequence_plus, transaction::Marker};

use super::{
    chunk::{Chunk, Content, Span},
    producer::{RECORDS_PRODUCER, filler, marker_producer, placeholder},
    validation::ReadPosition,
};

/// The Produce requests in flight on a connection. `join_all` polls up to 30 futures in their order.
const BATCHES_MAX: usize = 24;
/// Kafka appends each marker on its own, on the thread of the request.
const MARKERS_MAX: i64 = 1000;

#[derive(Debug, Default)]
pub(super) struct Cursor {
    pub(super) promotion_end: i64,
    /// The source is known to have the offsets below this one.
    pub(super) end: i64,
    pub(super) read: ReadPosition,
    /// That of the next batch. `None` if the source has no state of the producer, and accepts any.
    sequence: Option<i32>,
    marker_epoch: i16,
    /// The producer id and the coordinator epoch of the last marker in the source.
    last_marker: Option<(ProducerId, i32)>,
    /// This run or an earlier one has filled an offset with a marker.
    pub(super) has_markers: bool,
    /// Another client has written to the source.
    pub(super) has_foreign_records: bool,
    /// A marker with `marker_epoch` was sent.
    has_fenced: bool,
}

/// The state of a producer in the source, from DescribeProducers.
pub(super) struct ProducerState {
    pub(super) id: ProducerId,
    pub(super) epoch: i16,
    pub(super) last_sequence: i32,
    pub(super) coordinator_epoch: i32,
}

#[derive(Debug)]
pub(super) enum Write {
    /// Each with the offsets that it must get.
    Batches(Vec<(Range<i64>, Bytes)>),
    /// One for each offset from [`Cursor::end`] on.
    Markers(Vec<Marker>),
}

impl Cursor {
    pub(super) fn new(promotion_end: i64) -> Self {
        let mut cursor = Self { promotion_end, marker_epoch: -1, ..Self::default() };
        cursor.rewind();
        cursor
    }

    /// Discards the proof. The next one begins one offset early, so that it includes the last batch of the common history.
    pub(super) fn rewind(&mut self) {
        self.end = (self.promotion_end - 1).max(0);
    }

    /// Begins an attempt at [`Cursor::end`]. `producers` must have been read before that end: a batch that has arrived in
    /// between then makes the next one fail, and not repeat its records.
    pub(super) fn resume(&mut self, producers: &[ProducerState]) {
        let state = |id| producers.iter().find(|state| state.id == id);
        let (records, markers) = (state(RECORDS_PRODUCER), state(marker_producer(self.end)));
        self.sequence = records.map(|state| sequence_plus(state.last_sequence, 1));
        self.last_marker = markers.map(|state| (state.id, state.coordinator_epoch));
        let used = self.marker_epoch.saturating_sub(i16::from(!self.has_fenced));
        self.marker_epoch = markers.map_or(-1, |state| state.epoch).max(used).saturating_add(1);
        self.has_fenced = false;
        self.has_markers |= markers.is_some();
    }

    /// Takes the next write out of `chunk`, which continues at [`Cursor::end`]. The caller advances that end.
    pub(super) fn next_write(&mut self, chunk: &mut Chunk) -> Option<Write> {
        while chunk.spans.pop_front_if(|span| span.offsets.end <= self.end).is_some() {}
        let has_records = |span: &&Span| matches!(span.content, Content::Records(_));
        let next_record = chunk.spans.iter().find(has_records).map_or(chunk.end, |span| span.offsets.start);
        if self.end < next_record {
            self.has_markers = true;
            // The first marker goes alone: those of a late request may arrive just before it.
            let count = if std::mem::replace(&mut self.has_fenced, true) { MARKERS_MAX } else { 1 };
            let offsets = self.end..next_record.min(self.end.saturating_add(count));
            return Some(Write::Markers(offsets.map(|offset| self.marker(offset, chunk)).collect()));
        }
        // Without a state, the source would accept the second batch after it has rejected the first.
        let count = if self.sequence.is_some() { BATCHES_MAX } else { 1 };
        let (mut batches, mut end) = (Vec::new(), self.end);
        while batches.len() < count
            && let Some(span) = chunk.spans.pop_front_if(|span| span.offsets.start == end)
            && let Content::Records(batch) = span.content
        {
            let sequence = self.sequence.unwrap_or(0);
            self.sequence = Some(sequence_plus(sequence, batch.count()));
            end = span.offsets.end;
            batches.push((span.offsets, batch.encode(sequence).into()));
        }
        (!batches.is_empty()).then_some(Write::Batches(batches))
    }

    fn marker(&self, offset: i64, chunk: &Chunk) -> Marker {
        let next = chunk.spans.get(chunk.spans.partition_point(|span| span.offsets.end <= offset));
        let mut marker = match next.is_some_and(|span| span.offsets.contains(&offset)) {
            true => placeholder(offset, self.marker_epoch),
            false => filler(offset, self.marker_epoch),
        };
        // If some markers of a request have failed, later ones have taken their offsets.
        if let Some((_, epoch)) = self.last_marker.filter(|(producer, _)| *producer == marker.producer) {
            marker.coordinator_epoch = marker.coordinator_epoch.max(epoch);
        }
        marker
    }
}
