//! Encodes dead letters, with Kafka's headers.

use std::{collections::VecDeque, ops::ControlFlow, sync::Arc, task::Poll};

use bytes::Bytes;
use quorate_protocol::{
    batch::HEADER_BYTES,
    builder::{BatchBuilder, NewRecord},
    compression::Codec,
    errors::ErrorCode,
    share::SharePartitionId,
};

/// Limits the memory of a batch with several letters.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// The maximum size of the fields of a record apart from key, value and headers, whose timestamp is that of its batch.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// The lengths of the name and the value of a header.
const HEADER_OVERHEAD_BYTES: usize = 4;

/// Consecutive records that each get a letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub(crate) first_offset: i64,
    /// Inclusive.
    pub(crate) last_offset: i64,
    pub(crate) delivery_count: i16,
    pub(crate) cause: DeadLetterCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

/// The key and the value of a source record.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
}

/// The letters that are not in a batch yet.
#[derive(Clone)]
pub(super) struct Remaining(VecDeque<DeadLetter>);

impl Remaining {
    pub(super) fn new(letters: &[DeadLetter]) -> Self {
        Self(letters.iter().filter(|letter| letter.first_offset <= letter.last_offset).copied().collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn advance(&mut self) {
        match self.0.front_mut() {
            Some(letter) if letter.first_offset < letter.last_offset => letter.first_offset += 1,
            _ => drop(self.0.pop_front()),
        }
    }
}

/// The form of the letters of one share-partition.
#[derive(Clone)]
pub(super) struct Format {
    pub(super) id: SharePartitionId,
    pub(super) source_topic: Arc<str>,
    /// The dead-letter topic is compacted.
    pub(super) is_compacted: bool,
    /// A batch ends at this size, unless its only letter is larger.
    pub(super) batch_bytes_max: usize,
    /// A letter whose batch alone would be larger has no copy.
    pub(super) letter_bytes_max: usize,
}

/// A batch that is being built.
pub(super) struct Draft {
    builder: BatchBuilder,
    bytes: usize,
    /// The offsets of the letters whose copies are too large.
    omitted: Vec<i64>,
}

impl Default for Draft {
    fn default() -> Self {
        Self { builder: BatchBuilder::new(Codec::None.into()), bytes: HEADER_BYTES, omitted: Vec::new() }
    }
}

impl Format {
    /// Takes at least one letter. `copy` returns the record at an offset, if it is to be copied and exists. While it is
    /// pending, the result is the draft, with which a later call continues.
    pub(super) fn build(
        &self,
        Draft { mut builder, mut bytes, mut omitted }: Draft,
        remaining: &mut Remaining,
        wall_ms: i64,
        mut copy: impl FnMut(i64) -> Poll<Result<Option<Content>, ErrorCode>>,
    ) -> Result<ControlFlow<Vec<u8>, Draft>, ErrorCode> {
        while let Some(letter) = remaining.0.front() {
            let Poll::Ready(content) = copy(letter.first_offset)? else {
                return Ok(ControlFlow::Continue(Draft { builder, bytes, omitted }));
            };
            let is_copy = content.is_some();
            let mut record = self.record(letter, content.unwrap_or_default(), wall_ms);
            let is_omitted = is_copy && HEADER_BYTES + size_of_record(&record) > self.letter_bytes_max;
            if is_omitted {
                record = self.record(letter, Content::default(), wall_ms);
            }
            if bytes > HEADER_BYTES && bytes + size_of_record(&record) > self.batch_bytes_max {
                break;
            }
            omitted.extend(is_omitted.then_some(letter.first_offset));
            (bytes, builder) = (bytes + size_of_record(&record), builder.record(&record));
            remaining.advance();
        }
        if let Some(first) = omitted.first() {
            tracing::warn!(
                group = ?self.id.group,
                "{}-{}: {} dead letters from offset {first} on have only headers, because their copies exceed \
                 max.message.bytes of the dead-letter topic",
                self.source_topic,
                self.id.partition.index,
                omitted.len()
            );
        }
        Ok(ControlFlow::Break(builder.build_uncompressed()))
    }

    fn record(&self, letter: &DeadLetter, content: Content, timestamp: i64) -> NewRecord {
        let (group, topic, index, offset) =
            (&self.id.group, &self.source_topic, self.id.partition.index, letter.first_offset);
        let message = match letter.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let headers = [
            ("__dlq.errors.topic", topic.to_string()),
            ("__dlq.errors.partition", index.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", group.to_string()),
            ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ];
        let (mut key, mut value) = (content.key.map(Vec::from), content.value.map(Vec::from));
        if self.is_compacted {
            // The topic rejects a record without a key, and one without a value is a tombstone.
            key.get_or_insert_with(|| format!("{group}:{topic}:{index}:{offset}").into_bytes());
            value.get_or_insert_default();
        }
        let headers = headers.map(|(name, value)| (name.as_bytes().to_vec(), Some(value.into_bytes())));
        NewRecord { timestamp, key, value, headers: headers.into() }
    }
}

/// An upper bound.
fn size_of_record(record: &NewRecord) -> usize {
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers =
        record.headers.iter().map(|(name, value)| HEADER_OVERHEAD_BYTES + name.len() + length(value));
    RECORD_OVERHEAD_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}
