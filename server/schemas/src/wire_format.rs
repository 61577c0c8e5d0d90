//! Confluent's wire format, which names the schema of a key or value.
//!
//! ```text
//! 0 | schema id i32    | message indexes | payload
//! 1 | GUID of 16 bytes | message indexes | payload
//! ```
//! Only Protobuf has message indexes: their count and each index as a zigzag varint, or a single 0 for the first message.
//! Everything before the payload may be in a header instead.

use std::fmt;

use quorate_protocol::{primitives::Reader, records::Headers};
use uuid::Uuid;

use crate::{Message, Part, SchemaKind};

/// Registries count their ids up, Confluent Cloud from 100,001.
const USUAL_ID_MAX: i32 = 1 << 24;
/// One for each level of nested messages.
const INDEXES_MAX: usize = 100;
/// The search for ids in so many bytes of the smallest records takes about 2 ms, without a yield.
const SEARCHED_BYTES_MAX: usize = 2 << 20;

/// The name of a schema in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(formatter),
            Self::Guid(guid) => guid.fmt(formatter),
        }
    }
}

/// A key or value with a schema id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Framed<'a> {
    pub(crate) id: SchemaId,
    /// Other binary data often begins in this way, so only a successful decoding proves that it is an id.
    pub(crate) is_doubtful: bool,
    pub(crate) is_in_header: bool,
    /// The whole key or value.
    pub(crate) bytes: &'a [u8],
    /// The bytes after the id.
    rest: &'a [u8],
}

impl<'a> Framed<'a> {
    /// A header takes precedence, as in Confluent's deserializers.
    pub(crate) fn find(part: Part, bytes: &'a [u8], headers: Headers<'a>) -> Option<Self> {
        let header = headers.filter(|header| header.name == part.schema_id_header()).last();
        if let Some((id, rest)) = header.and_then(|header| split_id(header.value?)) {
            return Some(Self { id, is_doubtful: false, is_in_header: true, bytes, rest });
        }
        let (id, rest) = split_id(bytes)?;
        let may_be_int64 = part == Part::Key && bytes.len() == size_of::<i64>();
        let is_doubtful = may_be_int64 || !matches!(id, SchemaId::Number(..USUAL_ID_MAX));
        Some(Self { id, is_doubtful, is_in_header: false, bytes, rest })
    }

    /// Returns the message indexes and the payload.
    pub(crate) fn split(&self, kind: SchemaKind) -> Option<(Vec<i32>, &'a [u8])> {
        let (indexes, rest) = split_indexes(self.rest, kind)?;
        Some((indexes, if self.is_in_header { self.bytes } else { rest }))
    }

    /// Returns false for a prefix that serializers do not write by default.
    pub(crate) fn is_usual(&self) -> bool {
        self.is_in_header || matches!(self.id, SchemaId::Number(..USUAL_ID_MAX))
    }

    /// The payload of a schema that has no message indexes.
    pub(crate) fn payload(&self) -> &'a [u8] {
        if self.is_in_header { self.bytes } else { self.rest }
    }
}

/// Returns false only if [`Framed::find`] finds nothing in the encoded records of a batch. It jumps from one length to the
/// next, which is several times faster than parsing the records.
pub(crate) fn may_have_ids(records: &[u8]) -> bool {
    let check_prefixes = |mut rest: &[u8]| {
        while !rest.is_empty() {
            // The attributes, and the deltas of timestamp and offset.
            let mut record = take_bytes(&mut rest)?.get(1..)?;
            take_varint(&mut record)?;
            take_varint(&mut record)?;
            if split_id(take_bytes(&mut record)?).is_some() || split_id(take_bytes(&mut record)?).is_some() {
                return None;
            }
        }
        Some(())
    };
    records.len() > SEARCHED_BYTES_MAX
        || check_prefixes(records).is_none()
        || memchr::memmem::find(records, b"_schema_id").is_some()
}

/// Null, whose length is -1 in zigzag encoding, is empty.
#[inline]
fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_varint(bytes)? >> 1;
    bytes.split_off(..length)
}

#[inline]
fn take_varint(bytes: &mut &[u8]) -> Option<usize> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        number |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

/// Returns the bytes before a payload of `message`.
pub(crate) fn prefix(id: i32, message: &Message) -> Vec<u8> {
    let mut prefix = vec![0];
    prefix.extend(id.to_be_bytes());
    match message.indexes() {
        [] => {}
        [0] => prefix.push(0),
        indexes => {
            let numbers = indexes.iter().map(|index| u64::from(index.unsigned_abs()));
            for number in [indexes.len() as u64].into_iter().chain(numbers) {
                prost::encoding::encode_varint(number << 1, &mut prefix);
            }
        }
    }
    prefix
}

/// Returns the bytes after the id and the message indexes.
pub(crate) fn without_prefix(bytes: &[u8], kind: SchemaKind) -> Option<&[u8]> {
    Some(split_indexes(split_id(bytes)?.1, kind)?.1)
}

pub(crate) fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            // No registry assigns the id 0, with which all small 64-bit numbers begin.
            Some(i32::from_be_bytes(*id)).filter(|id| *id > 0).map(|id| (SchemaId::Number(id), rest))
        }
        (1, rest) => {
            rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

fn split_indexes(bytes: &[u8], kind: SchemaKind) -> Option<(Vec<i32>, &[u8])> {
    let mut reader = Reader::new(bytes);
    let mut next =
        || reader.unsigned_varint().ok().filter(|zigzag| zigzag % 2 == 0).map(|zigzag| zigzag >> 1);
    let count = if kind == SchemaKind::Protobuf {
        next().filter(|count| *count as usize <= INDEXES_MAX)?
    } else {
        0
    };
    let indexes = (0..count).map(|_| next().map(u32::cast_signed)).collect::<Option<_>>()?;
    Some((indexes, reader.rest()))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;
    use quorate_protocol::{
        batch::HEADER_BYTES,
        builder::{BatchBuilder, NewRecord},
        compression::Codec,
        records::Records,
    };

    use super::*;

    #[test]
    fn a_batch_may_have_ids_exactly_if_one_of_its_records_has_one() {
        let (rng, mut with_ids) = (Rng::seeded(1), 0);
        let field = || {
            let bytes = Vec::from_iter((0..rng.below(12).pow(2)).map(|_| rng.below(12) as u8));
            (rng.below(4) > 0).then_some(bytes)
        };
        for _ in 0..1000 {
            let batch = (0..3).fold(BatchBuilder::new(Codec::None.into()), |batch, _| {
                let (mut key, mut value, mut name) = (field(), field(), &b"other"[..]);
                if let Some((part, bytes)) =
                    [(Part::Key, &mut key), (Part::Value, &mut value)].get_mut(rng.below(30) as usize)
                {
                    bytes.get_or_insert_default();
                    name = part.schema_id_header();
                }
                let headers = vec![(name.to_vec(), Some(vec![0, 0, 0, 0, 7]))];
                batch.record(&NewRecord { timestamp: rng.below(1 << 40) as i64, key, value, headers })
            });
            let records = &batch.build_uncompressed()[HEADER_BYTES..];
            let has_id = Records::of(records, 3).map(Result::unwrap).any(|record| {
                let mut fields = [(Part::Key, record.key), (Part::Value, record.value)].into_iter();
                fields.any(|(part, bytes)| {
                    bytes.and_then(|bytes| Framed::find(part, bytes, record.headers)).is_some()
                })
            });
            assert_eq!(may_have_ids(records), has_id, "{records:?}");
            assert!(may_have_ids(&records[..records.len() - 1]));
            with_ids += usize::from(has_id);
        }
        assert!((200..800).contains(&with_ids), "{with_ids}");
    }
}
