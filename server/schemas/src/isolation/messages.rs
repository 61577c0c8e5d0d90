//! The messages between a process and its child, which is the same program.
//!
//! A request is a frame with a [`Request`] as JSON, and one with bytes. The response is a frame with a `Result` as JSON. A frame
//! begins with its length in four bytes.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use quorate_protocol::records::{Record, Records};
use serde::{Deserialize, Serialize};

use crate::{Conditions, FieldPresence, RecordInput, RecordView, Verdict, View, source::Source};

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) job: Job,
    /// Each by its [`Source::number`].
    pub(super) schemas: Vec<Result<u64, String>>,
    /// Those that the child does not have yet.
    pub(super) sources: Vec<Source>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Job {
    /// The bytes are those of [`append_record`]. The first two schemas are the files of the formats.
    Decode {
        search: Search,
        view: View,
        matches_max: usize,
    },
    /// The bytes are the original of an edit.
    Encode {
        format: String,
        id: Option<i32>,
        text: String,
        prefix_bytes: Option<usize>,
        /// The format of the original, if the second schema is its own.
        own_format: Option<String>,
    },
    Describe {
        format: String,
    },
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Search {
    pub(super) topic: String,
    pub(super) formats: [String; 2],
    pub(super) conditions: Conditions,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Decoded {
    /// The first records of the request.
    pub(super) count: usize,
    /// By the positions of their records, without the mismatches.
    pub(super) verdicts: Vec<(usize, Verdict<Box<RecordView>>)>,
    pub(super) presence: FieldPresence,
    pub(super) busy: Duration,
}

/// `schemas` has the positions in the request of those that the key and the value name.
pub(super) fn append_record(
    body: &mut Vec<u8>,
    input: &RecordInput<'_>,
    is_match: bool,
    schemas: [Option<usize>; 2],
) {
    let [key, value] = schemas.map(|position| position.map_or(u8::MAX, |position| position as u8));
    body.extend([u8::from(is_match), key, value]);
    body.put_i32(input.partition);
    body.put_i64(input.offset);
    body.put_i64(input.timestamp);
    encode_record(body, &input.record, usize::MAX, usize::MAX);
}

pub(super) fn take_record<'a>(body: &mut &'a [u8]) -> Option<(RecordInput<'a>, bool, [usize; 2])> {
    let [is_match, key, value] = body.split_off(..3)?.try_into().ok()?;
    let (partition, offset, timestamp) =
        (body.try_get_i32().ok()?, body.try_get_i64().ok()?, body.try_get_i64().ok()?);
    let length = decode_varint(&mut &**body).ok()?;
    let encoded = body.split_off(..encoded_len_varint(length) + (length >> 1) as usize)?;
    let record = Records::of(encoded, 1).next()?.ok()?;
    let input = RecordInput::new(partition, offset, timestamp, record);
    Some((input, is_match == 1, [key, value].map(usize::from)))
}

/// Appends a record as the first of a batch, with at most so many bytes of each field and so many headers.
pub fn encode_record(into: &mut Vec<u8>, record: &Record<'_>, field_bytes_max: usize, headers_max: usize) {
    // Zigzag, with -1 for null.
    let length = |field: Option<&[u8]>| field.map_or(1, |bytes| 2 * bytes.len().min(field_bytes_max) as u64);
    let (fields, count) = ([record.key, record.value], 2 * record.headers.len().min(headers_max) as u64);
    let headers = record.headers.take(headers_max).flat_map(|header| [Some(header.name), header.value]);
    let lengths = fields.into_iter().chain(headers.clone()).map(length);
    let sizes = lengths.map(|length| encoded_len_varint(length) as u64 + length / 2);
    // The attributes, and the deltas of timestamp and offset.
    let zeros = [0; 3];
    encode_varint(2 * (sizes.sum::<u64>() + (zeros.len() + encoded_len_varint(count)) as u64), into);
    into.extend(zeros);
    let write = |into: &mut Vec<u8>, field: Option<&[u8]>| {
        encode_varint(length(field), into);
        let bytes = field.unwrap_or_default();
        into.extend_from_slice(bytes.get(..field_bytes_max).unwrap_or(bytes));
    };
    fields.into_iter().for_each(|field| write(into, field));
    encode_varint(count, into);
    headers.for_each(|field| write(into, field));
}
