use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{
    batch::Batch,
    builder::{BatchBuilder, NewRecord, write_varint},
    compression::{Codec, decompressed_bytes_max},
};

fn arbitrary_record() -> impl Strategy<Value = NewRecord> {
    let bytes = || prop::collection::vec(any::<u8>(), 0..40);
    let headers = prop::collection::vec((bytes(), prop::option::of(bytes())), 0..4);
    (0..i64::MAX / 2, prop::option::of(bytes()), prop::option::of(bytes()), headers)
        .prop_map(|(timestamp, key, value, headers)| NewRecord { timestamp, key, value, headers })
}

fn read_back(payload: &[u8], count: i32, base_timestamp: i64) -> Vec<NewRecord> {
    Records::of(payload, count)
        .map(|record| {
            let record = record.unwrap();
            NewRecord {
                timestamp: base_timestamp + record.timestamp_delta,
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                headers: record
                    .headers
                    .map(|header| (header.name.to_vec(), header.value.map(<[u8]>::to_vec)))
                    .collect(),
            }
        })
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn records_are_decoded_with_their_headers_in_order(records in prop::collection::vec(arbitrary_record(), 1..20)) {
        let batch = records.iter().fold(BatchBuilder::new(Codec::None.into()), |batch, record| batch.record(record));
        let bytes = batch.build().unwrap();
        let (batch, _) = Batch::split_first(&bytes).unwrap();
        let header = batch.header();
        prop_assert_eq!(read_back(batch.payload(), header.count, header.base_timestamp), records);
    }

    #[test]
    fn stream_and_slice_return_the_same_records(records in prop::collection::vec(arbitrary_record(), 1..20)) {
        let batch = records.iter().fold(BatchBuilder::new(Codec::None.into()), |batch, record| batch.record(record));
        let bytes = batch.build().unwrap();
        let (batch, _) = Batch::split_first(&bytes).unwrap();
        let summaries = summaries(batch.payload(), batch.header().count).unwrap();
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let mut compressed = Vec::new();
            crate::compression::compress(codec.into(), batch.payload(), &mut compressed).unwrap();
            prop_assert_eq!(&stream_summaries(codec, &compressed, batch.header().count).unwrap(), &summaries);
        }
    }

    #[test]
    fn arbitrary_bytes_are_iterated_until_an_error_or_the_end(bytes in prop::collection::vec(any::<u8>(), 0..300), count in -2..50_i32) {
        prop_assert_eq!(summaries(&bytes, count).is_ok(), stream_summaries(Codec::None, &bytes, count).is_ok() || count <= 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn the_summaries_agree_with_the_iterator_on_damaged_records(
        records in prop::collection::vec(arbitrary_record(), 1..5),
        to in any::<u8>(),
    ) {
        let count = i32::try_from(records.len()).unwrap();
        let add = |batch: BatchBuilder, record: NewRecord| batch.record(&NewRecord { timestamp: record.timestamp >> 36, ..record });
        let batch = records.into_iter().fold(BatchBuilder::new(Codec::None.into()), add).build().unwrap();
        let payload = &batch[crate::batch::HEADER_BYTES..];
        for at in 0..payload.len() {
            let mut damaged = payload.to_vec();
            damaged[at] = to;
            let expected: Result<Vec<_>, _> = Records::of(&damaged, count).map(|record| Ok(record?.summary())).collect();
            prop_assert_eq!(&summaries(&damaged, count), &expected);
            prop_assert_eq!(stream_summaries(Codec::None, &damaged, count).ok(), expected.ok());
        }
    }
}

fn summaries(payload: &[u8], count: i32) -> Result<Vec<RecordSummary>, MalformedRecord> {
    let mut summaries = Vec::new();
    for_each_record(payload, count, |summary| {
        summaries.push(summary);
        Ok::<(), MalformedRecord>(())
    })?;
    Ok(summaries)
}

fn stream_summaries(codec: Codec, payload: &[u8], count: i32) -> Result<Vec<RecordSummary>, MalformedRecord> {
    let mut summaries = Vec::new();
    let decompressor = Decompressor::new(codec, payload, decompressed_bytes_max(payload.len()))?;
    for_each_compressed_record(decompressor, count, |summary| {
        summaries.push(summary);
        Ok::<(), MalformedRecord>(())
    })?;
    Ok(summaries)
}

/// Builds a record with a null key and a null value, followed by `rest`.
fn record(tail: &[u8]) -> Vec<u8> {
    let mut body = vec![0, 0, 0, 1, 1];
    body.extend_from_slice(tail);
    let mut bytes = Vec::new();
    write_varint(&mut bytes, i32::try_from(body.len()).unwrap());
    bytes.extend_from_slice(&body);
    bytes
}

fn both(payload: &[u8], count: i32) -> MalformedRecord {
    let error = summaries(payload, count).unwrap_err();
    stream_summaries(Codec::None, payload, count).unwrap_err();
    error
}

#[test]
fn a_number_of_headers_that_exceeds_the_record_is_rejected() {
    let mut tail = Vec::new();
    write_varint(&mut tail, i32::MAX);
    assert_eq!(both(&record(&tail), 1), MalformedRecord::Truncated);
    tail.clear();
    write_varint(&mut tail, -1);
    assert_eq!(both(&record(&tail), 1), MalformedRecord::Length(-1));
}

#[test]
fn a_null_header_name_is_rejected() {
    assert_eq!(both(&record(&[2, 1, 1]), 1), MalformedRecord::Length(-1));
}

#[test]
fn a_record_must_match_its_length() {
    assert_eq!(both(&record(&[0, 0]), 1), MalformedRecord::Mismatch);
}

#[test]
fn trailing_bytes_and_missing_records_are_rejected() {
    let two = record(&[0]).repeat(2);
    assert_eq!(summaries(&two, 2).unwrap().len(), 2);
    assert_eq!(both(&two, 1), MalformedRecord::Trailing);
    assert_eq!(both(&two, 3), MalformedRecord::Truncated);
}

#[test]
fn too_large_varints_are_rejected() {
    assert_eq!(both(&[0x80, 0x80, 0x80, 0x80, 0x80, 0x01], 1), MalformedRecord::Overflow);
    assert_eq!(both(&[0xff, 0xff, 0xff, 0xff, 0x1f], 1), MalformedRecord::Overflow);
    let mut long = vec![22, 0];
    long.extend_from_slice(&[0xff; 9]);
    long.push(0x02);
    assert_eq!(both(&long, 1), MalformedRecord::Overflow);
}

#[test]
fn a_negative_length_is_rejected() {
    let mut bytes = Vec::new();
    write_varint(&mut bytes, -2);
    assert_eq!(both(&bytes, 1), MalformedRecord::Length(-2));
    assert_eq!(both(&[10, 0, 0, 0, 3, 1], 1), MalformedRecord::Length(-2));
}

#[test]
fn duplicate_headers_are_preserved() {
    let headers = vec![
        (b"h".to_vec(), Some(b"1".to_vec())),
        (b"h".to_vec(), Some(b"2".to_vec())),
        (b"".to_vec(), None),
    ];
    let written = NewRecord { timestamp: 5, key: None, value: None, headers };
    let bytes = BatchBuilder::new(Codec::None.into()).record(&written).build().unwrap();
    let (batch, _) = Batch::split_first(&bytes).unwrap();
    assert_eq!(read_back(batch.payload(), 1, 5), [written]);
}
