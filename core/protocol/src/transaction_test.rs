use bytes::BytesMut;
use kafka_protocol::messages;
use quorate_consensus::ids::{BrokerEpoch, LeaderEpoch, PartitionId, TopicId};

use super::*;
use crate::{
    bodies::{self, tests::for_each_sample},
    schemas,
    txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    write_txn_markers::{MarkerFence, WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

const MARKER: Marker = Marker {
    producer: ProducerId(1000),
    producer_epoch: 6,
    coordinator_epoch: 258,
    result: TransactionResult::Commit,
    version: TransactionVersion::V2,
};

fn read(bytes: &[u8]) -> Option<MarkerRecord> {
    MarkerRecord::read(&Batch::split_first(bytes).ok()?.0)
}

#[test]
fn a_marker_is_a_control_batch_in_the_format_of_kafka() {
    for (result, kind) in [(TransactionResult::Abort, 0), (TransactionResult::Commit, 1)] {
        let bytes = Marker { result, ..MARKER }.batch(77);
        let (batch, _) = Batch::split_first(&bytes).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header();
        assert_eq!((header.attributes.0, header.base_sequence, header.count), (0x30, -1, 1));
        assert_eq!((header.producer_id, header.producer_epoch), (ProducerId(1000), 6));
        assert_eq!(batch.payload(), [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 0, 0, 1, 2, 0]);
        assert_eq!(read(&bytes), Some(MarkerRecord { result, coordinator_epoch: 258, timestamp: 77 }));
    }
}

#[test]
fn other_batches_have_no_marker() {
    let builder = |control| BatchBuilder::new(Codec::None.into()).attributes(|a| a.with_control(control));
    let has_marker = |control, key: &[u8], value: &[u8]| {
        read(&builder(control).simple(0, Some(key), Some(value)).build_uncompressed()).is_some()
    };
    assert!(has_marker(true, &[0, 1, 0, 1, 9], &[0; 7]), "a later version");
    assert!(!has_marker(false, &[0, 0, 0, 1], &[0; 6]), "data");
    assert!(!has_marker(true, &[0, 0, 0, 2], &[0; 6]), "another type");
    assert!(!has_marker(true, &[0, 0, 0], &[0; 6]), "a short key");
    assert!(!has_marker(true, &[0, 0, 0, 1], &[0; 5]), "a short value");
}

#[test]
fn no_damaged_byte_of_a_marker_causes_a_panic() {
    let intact = MARKER.batch(i64::MAX);
    for (at, byte) in (0..intact.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
        let mut bytes = intact.clone();
        bytes[at] = byte;
        let _ = read(&bytes);
    }
}

#[test]
fn the_version_of_a_request_selects_protocol_and_errors() {
    for (key, first) in [(ApiKey::PRODUCE, 12), (ApiKey::TXN_OFFSET_COMMIT, 5), (ApiKey::END_TXN, 5)] {
        assert_eq!(
            [first - 1, first].map(|version| TransactionVersion::of_request(key, version).level()),
            [0, 2]
        );
    }
    let fenced = [ErrorCode::INVALID_PRODUCER_EPOCH, ErrorCode::PRODUCER_FENCED];
    let abortable = [ErrorCode::INVALID_TXN_STATE, ErrorCode::TRANSACTION_ABORTABLE];
    for (key, first, [old, new]) in [
        (ApiKey::INIT_PRODUCER_ID, 4, fenced),
        (ApiKey::END_TXN, 2, fenced),
        (ApiKey::PRODUCE, 11, abortable),
        (ApiKey::TXN_OFFSET_COMMIT, 4, abortable),
    ] {
        assert_eq!(
            [first - 1, first].map(|version| error_for_version(new, key, version)),
            [old, new],
            "{key}"
        );
    }
}

#[test]
fn the_own_codecs_reproduce_random_messages_of_their_schemas() {
    macro_rules! round_trip {
        ($message:ty, $direction:ident, $key:expr) => {
            for_each_sample($key, schemas::$direction($key).unwrap(), |intact, damaged, version| {
                let mut encoded = BytesMut::new();
                <$message>::decode(intact, version).unwrap().encode(&mut encoded, version);
                assert_eq!(encoded, intact, "{} {version}", $key);
                let _ = <$message>::decode(damaged, version);
            })
        };
    }
    round_trip!(TxnOffsetCommitRequest, request, ApiKey::TXN_OFFSET_COMMIT);
    round_trip!(TxnOffsetCommitResponse, response, ApiKey::TXN_OFFSET_COMMIT);
    round_trip!(WriteTxnMarkersRequest, request, ApiKey::WRITE_TXN_MARKERS);
    round_trip!(WriteTxnMarkersResponse, response, ApiKey::WRITE_TXN_MARKERS);
    bodies::tests::prove_both::<messages::TxnOffsetCommitRequest>();
    bodies::tests::prove_both::<messages::WriteTxnMarkersRequest>();
}

#[test]
fn only_version_2_of_write_txn_markers_has_the_transaction_version() {
    for (version, expected) in [(1, TransactionVersion::V0), (2, TransactionVersion::V2)] {
        let mut buffer = BytesMut::new();
        WriteTxnMarkersRequest { markers: vec![(MARKER, Vec::new())], fence: None }
            .encode(&mut buffer, version);
        let decoded = WriteTxnMarkersRequest::decode(&buffer.freeze(), version).unwrap();
        assert_eq!(decoded.markers[0].0, Marker { version: expected, ..MARKER });
    }
}

#[test]
fn the_fence_of_markers_is_decoded_and_no_damaged_byte_of_it_causes_a_panic() {
    let partition = PartitionId { topic: TopicId(uuid::Uuid::from_u128(3)), index: 4 };
    let fence =
        MarkerFence { generation: (BrokerEpoch(1), 2), leader_epochs: [(partition, LeaderEpoch(5))].into() };
    let request = WriteTxnMarkersRequest { markers: Vec::new(), fence: Some(fence) };
    let mut intact = BytesMut::new();
    request.encode(&mut intact, 2);
    for (at, byte) in (0..intact.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
        let mut damaged = intact.clone();
        damaged[at] = byte;
        let _ = WriteTxnMarkersRequest::decode(&damaged.freeze(), 2);
    }
    assert_eq!(WriteTxnMarkersRequest::decode(&intact.freeze(), 2), Ok(request));
}
