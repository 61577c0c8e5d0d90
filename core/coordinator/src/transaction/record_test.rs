//! The bytes of the records of `__transaction_state`.

use bytes::Bytes;
use quorate_consensus::{ids::ProducerId, runtime::Rng};
use quorate_protocol::transaction::{TransactionResult, TransactionVersion};

use super::{
    metadata::{EPOCH_MAX, Producer, TransactionMetadata},
    record::{decode, encode},
};
use crate::Record;

fn hex(text: &str) -> Bytes {
    let digits: String = text.split_whitespace().collect();
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

fn record(value: &str) -> Record {
    Record { key: hex("0000 0001 74"), value: Some(hex(value)) }
}

fn empty(epoch: i16) -> TransactionMetadata {
    TransactionMetadata::empty(Producer { id: ProducerId(1000), epoch }, 60_000, 2)
}

fn ongoing(epoch: i16, version: TransactionVersion) -> TransactionMetadata {
    empty(epoch).ongoing(&[], version, 1).ongoing(&[("a".into(), 0)], version, 2)
}

fn golden() -> [(TransactionMetadata, Record); 4] {
    let version = TransactionVersion::V2;
    let prepared =
        ongoing(EPOCH_MAX, version).prepare(TransactionResult::Commit, version, Some(ProducerId(1001)), 2);
    [
        (empty(5), "0001 00000000000003e8 0005 0000ea60 00  00
             0000000000000002 ffffffffffffffff  01 0008 00000000000003e8"),
        (ongoing(5, version), "0001 00000000000003e8 0005 0000ea60 01  02 0261 02 00000000 00
             0000000000000002 0000000000000001  02 0008 00000000000003e8 0202 0002"),
        (prepared.clone(), "0001 00000000000003e8 7fff 0000ea60 02  02 0261 02 00000000 00
             0000000000000002 0000000000000001  04 0008 00000000000003e8 0108 00000000000003e9 0202 0002 904e02 7ffe"),
        (prepared.complete(2).unwrap(), "0001 00000000000003e9 0000 0000ea60 04  01
             0000000000000002 0000000000000001  03 0008 00000000000003e8 0202 0002 904e02 7ffe"),
    ].map(|(metadata, value)| (metadata, record(value)))
}

#[test]
fn records_have_kafkas_format() {
    for (metadata, record) in golden() {
        assert_eq!(encode("t", Some(&metadata)), record);
        assert_eq!(decode(&record), Ok(("t", Some(metadata))));
    }
    assert_eq!(decode(&encode("t", None)), Ok(("t", None)));
}

#[test]
fn version_0_and_unknown_tags_are_read() {
    let expected = TransactionMetadata { previous_id: None, ..ongoing(5, TransactionVersion::V0) };
    for value in [
        "0000 00000000000003e8 0005 0000ea60 01  00000001 000161 00000001 00000000  0000000000000002 0000000000000001",
        "0001 00000000000003e8 0005 0000ea60 01  02 0261 02 00000000 00  0000000000000002 0000000000000001  01 0302 0007",
    ] {
        assert_eq!(decode(&record(value)).unwrap().1.as_ref(), Some(&expected));
    }
}

#[test]
fn a_damaged_record_is_rejected_or_can_be_written_again() {
    let rng = Rng::seeded(1);
    for (_, valid) in golden() {
        let value = valid.value.clone().unwrap();
        decode(&Record { key: hex("0001 0001 74"), ..valid.clone() }).unwrap_err();
        for at in 0..value.len() {
            decode(&Record { value: Some(value.slice(..at)), ..valid.clone() }).unwrap_err();
            for byte in rng.bytes::<16>().into_iter().chain(0..8) {
                let mut damaged = value.to_vec();
                damaged[at] = byte;
                if let Ok((id, metadata)) = decode(&Record { value: Some(damaged.into()), ..valid.clone() }) {
                    assert_eq!(decode(&encode(id, metadata.as_ref())), Ok((id, metadata)));
                }
            }
        }
    }
}
