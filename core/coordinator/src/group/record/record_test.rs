use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::ids::TopicId;
use uuid::Uuid;

use super::*;
use crate::group::offsets::OffsetAndMetadata;

fn key(kind: i16) -> Vec<u8> {
    let mut key = kind.to_be_bytes().to_vec();
    key.extend_from_slice(b"\0\x01g\0\x06orders\0\0\0\x02");
    key
}

fn offset_commit() -> GroupRecord {
    let key = OffsetCommitKey { group: "g".into(), topic: "orders".into(), partition: 2 };
    let offset = OffsetAndMetadata {
        offset: 258,
        leader_epoch: 3,
        metadata: "m".into(),
        commit_time_ms: 4,
        expire_time_ms: None,
    };
    GroupRecord::OffsetCommit(
        key,
        Some(OffsetCommitValue {
            offset,
            topic_id: TopicId(Uuid::from_bytes([7; 16])),
            is_import: false,
            image_index: 0,
        }),
    )
}

#[test]
fn an_offset_commit_has_kafkas_format() {
    let record = offset_commit().encode();
    assert_eq!(*record.key, *key(1));
    let mut value = b"\0\x04\0\0\0\0\0\0\x01\x02\0\0\0\x03\x02m\0\0\0\0\0\0\0\x04\x01\0\x10".to_vec();
    value.extend_from_slice(&[7; 16]);
    assert_eq!(record.value.as_deref(), Some(&*value));
    assert_eq!(GroupRecord::decode(&record), Ok(offset_commit()));
}

#[test]
fn an_import_has_two_more_tagged_fields() {
    let GroupRecord::OffsetCommit(key, Some(value)) = offset_commit() else { panic!("another record") };
    let import =
        GroupRecord::OffsetCommit(key, Some(OffsetCommitValue { is_import: true, image_index: 9, ..value }));
    let tags = [&b"\x03\0\x10"[..], &[7; 16], b"\x90\x4e\0\x91\x4e\x08\0\0\0\0\0\0\0\x09"].concat();
    assert!(import.encode().value.unwrap().ends_with(&tags));
    assert_eq!(GroupRecord::decode(&import.encode()), Ok(import));
}

#[test]
fn offset_commits_of_all_versions_are_read() {
    let values: [(&[u8], i32, Option<i64>); 4] = [
        (b"\0\0\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x04", -1, None),
        (b"\0\x01\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x09", -1, Some(9)),
        // The time -1 means that the offset has no time of its own (KAFKA-8069).
        (b"\0\x01\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x04\xff\xff\xff\xff\xff\xff\xff\xff", -1, None),
        (b"\0\x03\0\0\0\0\0\0\x01\x02\0\0\0\x03\0\x01m\0\0\0\0\0\0\0\x04", 3, None),
    ];
    for (value, leader_epoch, expire_time_ms) in values {
        let record = Record { key: key(0).into(), value: Some(Bytes::copy_from_slice(value)) };
        let Ok(GroupRecord::OffsetCommit(_, Some(read))) = GroupRecord::decode(&record) else {
            panic!("{value:?}")
        };
        let read = read.offset;
        assert_eq!((read.offset, &*read.metadata, read.commit_time_ms), (258, "m", 4));
        assert_eq!((read.leader_epoch, read.expire_time_ms), (leader_epoch, expire_time_ms));
    }
}

#[test]
fn a_group_is_read_as_it_was_written() {
    let member = GroupMetadataMember {
        member: "c-1".into(),
        instance: Some("i".into()),
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout: Duration::from_secs(60),
        session_timeout: Duration::from_secs(10),
        subscription: Bytes::from_static(b"topics"),
        assignment: Bytes::from_static(b"partitions"),
    };
    let group = GroupMetadata {
        protocol_type: "consumer".into(),
        generation: 5,
        protocol: Some("range".into()),
        leader: Some(member.member.clone()),
        state_time_ms: 1_000,
        members: vec![member],
    };
    let group = GroupRecord::GroupMetadata(Arc::from("grüppe"), Some(group));
    assert_eq!(GroupRecord::decode(&group.encode()), Ok(group));
}

#[test]
fn unknown_records_are_reported() {
    let record = |key: Vec<u8>, value: &'static [u8]| Record { key: key.into(), value: Some(value.into()) };
    assert_eq!(GroupRecord::decode(&record(key(99), b"")), Err(RecordError::KeyType(99)));
    let newer = RecordError::ValueVersion { key_type: 1, version: 5 };
    assert_eq!(GroupRecord::decode(&record(key(1), b"\0\x05")), Err(newer));
    assert!(matches!(GroupRecord::decode(&record(key(1), b"\0\x03\0")), Err(RecordError::Malformed(_))));
    assert!(matches!(GroupRecord::decode(&record(vec![0], b"")), Err(RecordError::Malformed(_))));
}
