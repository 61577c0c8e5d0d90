use bytes::Bytes;
use proptest::{
    collection::{btree_map, btree_set, vec},
    prelude::*,
};
use quorate_consensus::ids::TopicId;
use uuid::Uuid;

use super::{
    consumer_record_test::{hex, partition},
    *,
};

const TOPIC: &str = "07070707070707070707070707070707";

fn states(initializing: &[(i32, i64)]) -> ShareRecord {
    let initializing = initializing.iter().copied().collect();
    let topic = SharedTopic { name: "t".into(), initializing, initialized: [2].into(), is_deleting: true };
    ShareRecord::StatePartitionMetadata(Some(ShareGroupStatePartitionMetadata {
        topics: [(partition(0).topic, topic)].into(),
    }))
}

#[test]
fn records_of_share_groups_have_kafkas_format() {
    let (client_id, client_host) = ("c".into(), "h".into());
    let member = ShareGroupMemberMetadata { rack: None, client_id, client_host, topics: ["a".into()].into() };
    let target = ConsumerGroupTargetAssignmentMember { partitions: [partition(1)].into() };
    let current =
        ShareGroupCurrentMemberAssignment { epoch: 5, previous_epoch: 4, assigned: [partition(1)].into() };
    let time = ConsumerGroupTargetAssignmentMetadata { epoch: 5, time_ms: 0 };
    let others = format!("02 {TOPIC} 0274 0200000002 00  02 {TOPIC} 0274 00  00");
    let records = [
        (
            ShareRecord::MemberMetadata("m".into(), Some(member)),
            "000a00016700016d",
            "00 0263 0268 020261 00".to_owned(),
        ),
        (
            ShareRecord::Metadata(Some(ShareGroupMetadata { epoch: 5, metadata_hash: 258 })),
            "000b000167",
            "00000005 0000000000000102 00".to_owned(),
        ),
        (ShareRecord::TargetAssignmentMetadata(Some(time)), "000c000167", "00000005 00".to_owned()),
        (
            ShareRecord::TargetAssignmentMember("m".into(), Some(target)),
            "000d00016700016d",
            format!("02 {TOPIC} 0200000001 00 00"),
        ),
        (
            ShareRecord::CurrentMemberAssignment("m".into(), Some(current)),
            "000e00016700016d",
            format!("00000005 00000004 00 02 {TOPIC} 0200000001 00 00"),
        ),
        (states(&[(1, -1)]), "000f000167", format!("02 {TOPIC} 0274 0200000001 00 {others}")),
        (
            states(&[(1, 9)]),
            "000f000167",
            format!("02 {TOPIC} 0274 0200000001 01 904e 09 020000000000000009 {others}"),
        ),
    ];
    for (record, key, value) in records {
        let record = GroupRecord::Share("g".into(), record);
        let encoded = Record { key: hex(key), value: Some(hex(&format!("0000{}", value.replace(' ', "")))) };
        assert_eq!(record.encode(), encoded, "{record:?}");
        assert_eq!(GroupRecord::decode(&encoded), Ok(record));
        let tombstone = Record { value: None, ..encoded };
        assert_eq!(GroupRecord::decode(&tombstone).unwrap().encode(), tombstone);
    }
}

proptest! {
    #[test]
    fn the_topics_of_a_group_survive_a_round_trip_and_damage_is_an_error(
        topics in btree_map(any::<u128>(), (btree_map(0..9, -1..3_i64, 0..4), btree_set(0..9, 0..4), any::<bool>()), 0..4),
        cut in any::<prop::sample::Index>(),
    ) {
        let topics = topics.into_iter().map(|(id, (initializing, initialized, is_deleting))| {
            (TopicId(Uuid::from_u128(id)), SharedTopic { name: "t".into(), initializing, initialized, is_deleting })
        });
        let topics = topics.filter(|(_, topic)| topic.is_deleting || topic.partition_count() > 0).collect();
        let record = ShareRecord::StatePartitionMetadata(Some(ShareGroupStatePartitionMetadata { topics }));
        let record = GroupRecord::Share("g".into(), record);
        let mut encoded = record.encode();
        prop_assert_eq!(GroupRecord::decode(&encoded), Ok(record));
        encoded.value = encoded.value.map(|value| value.slice(..cut.index(value.len())));
        prop_assert!(GroupRecord::decode(&encoded).is_err());
    }

    #[test]
    fn any_value_is_refused_or_keeps_its_meaning(key_type in 10..=15_u8, value in vec(0..4_u8, 0..40)) {
        let key = Bytes::from(vec![0, key_type, 0, 1, b'g', 0, 1, b'm']);
        let value = Some([&[0, 0], &value[..]].concat().into());
        if let Ok(record) = GroupRecord::decode(&Record { key, value }) {
            prop_assert_eq!(GroupRecord::decode(&record.encode()).map(|again| again.encode()), Ok(record.encode()));
        }
    }
}
