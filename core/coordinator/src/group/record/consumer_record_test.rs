use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::ids::{PartitionId, TopicId};
use uuid::Uuid;

use super::*;
use crate::group::request::Protocol;

pub(super) fn partition(index: i32) -> PartitionId {
    PartitionId { topic: TopicId(Uuid::from_bytes([7; 16])), index }
}

pub(super) fn hex(text: &str) -> Bytes {
    let digits = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(digits).collect()
}

fn member_metadata() -> ConsumerGroupMemberMetadata {
    let protocol = Protocol { name: "range".into(), metadata: Bytes::from_static(&[1, 2]) };
    ConsumerGroupMemberMetadata {
        instance: Some("i".into()),
        rack: None,
        client_id: "c".into(),
        client_host: "h".into(),
        topics: ["a".into(), "b".into()].into(),
        regex: Some("x.*".into()),
        rebalance_timeout: Duration::from_secs(1),
        assignor: Some("range".into()),
        classic: Some(ClassicMemberMetadata {
            session_timeout: Duration::from_secs(2),
            protocols: vec![protocol],
        }),
    }
}

#[test]
fn records_of_consumer_groups_have_kafkas_format() {
    let records = [
        (
            ConsumerRecord::Metadata(Some(ConsumerGroupMetadata { epoch: 5, metadata_hash: 258 })),
            "0003000167",
            "0000000000050100080000000000000102",
        ),
        (
            ConsumerRecord::MemberMetadata("m".into(), Some(member_metadata())),
            "000500016700016d",
            "000002690002630268030261026204782e2a000003e80672616e676501001101000007d0020672616e67650301020000",
        ),
        (
            ConsumerRecord::TargetAssignmentMetadata(Some(ConsumerGroupTargetAssignmentMetadata {
                epoch: 5,
                time_ms: 258,
            })),
            "0006000167",
            "0000000000050100080000000000000102",
        ),
        (
            ConsumerRecord::TargetAssignmentMember(
                "m".into(),
                Some(ConsumerGroupTargetAssignmentMember { partitions: [partition(1), partition(2)].into() }),
            ),
            "000700016700016d",
            "000002070707070707070707070707070707070300000001000000020000",
        ),
        (
            ConsumerRecord::CurrentMemberAssignment(
                "m".into(),
                Some(ConsumerGroupCurrentMemberAssignment {
                    epoch: 5,
                    previous_epoch: 4,
                    state: MemberState::UnrevokedPartitions,
                    assigned: [(partition(1), 3), (partition(2), 5)].into(),
                    pending_revocation: [(partition(3), 4)].into(),
                }),
            ),
            "000800016700016d",
            "00000000000500000004010207070707070707070707070707070707030000000100000002010009030000000300000005\
             02070707070707070707070707070707070200000003010005020000000400",
        ),
        (
            ConsumerRecord::RegularExpression(
                "x.*".into(),
                Some(ConsumerGroupRegularExpression {
                    topics: ["x1".into()].into(),
                    version: 6,
                    time_ms: 258,
                }),
            ),
            "00100001670003782e2a",
            "0000020378310000000000000006000000000000010200",
        ),
    ];
    for (record, key, value) in records {
        let record = GroupRecord::Consumer("g".into(), record);
        let encoded = Record { key: hex(key), value: Some(hex(value)) };
        assert_eq!(record.encode(), encoded, "{record:?}");
        assert_eq!(GroupRecord::decode(&encoded), Ok(record));
    }
}

#[test]
fn partitions_without_assignment_epochs_were_assigned_in_the_member_epoch() {
    let key = hex("000800016700016d");
    let value = hex("0000000000050000000400020707070707070707070707070707070702000000010001\
                     00");
    let record = GroupRecord::decode(&Record { key, value: Some(value) });
    let Ok(GroupRecord::Consumer(_, ConsumerRecord::CurrentMemberAssignment(_, Some(read)))) = record else {
        panic!("{record:?}")
    };
    assert_eq!(read.assigned, [(partition(1), 5)].into());
}

#[test]
fn an_unknown_member_state_is_reported() {
    let key = hex("000800016700016d");
    let value = hex("00000000000500000004090101" /* state 9, no partitions */);
    let record = GroupRecord::decode(&Record { key, value: Some([&*value, &[0]].concat().into()) });
    assert!(matches!(record, Err(RecordError::Malformed(_))), "{record:?}");
}
