//! The formats of the records. The expected bytes are those that Kafka 4.4 writes.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::group::{
    record::{
        ConsumerGroupTargetAssignmentMetadata, GroupRecord,
        streams::{CurrentAssignment, MemberMetadata, MemberState, StreamsGroupMetadata, StreamsRecord},
    },
    request::streams::Endpoint,
    topology::KeyValues,
};

const ENCODED: [(&str, &str); 6] = [
    ("0011000167", "000000000005000000000000010202000400000001010602026b027600"),
    ("001300016700016d", "000002690002630268000003e8000000010270010265c3500002026b02760000"),
    ("0014000167", "0000000000050100080000000000000102"),
    ("001500016700016d", "00000302300300000001000000020002310200000000000202310200000002000100"),
    (
        "001600016700016d",
        "000000000005000000040203023003000000010000000201000903000000030000000402310200000000010005020000000502023102\
         000000020001020231020000000201000502000000030102023002000000000000",
    ),
    (
        "0017000167",
        "0000000000010202300202610102026c00000000000302026b02760000020273020272000000020000010002020000010200000000\
         00",
    ),
];

fn hex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn records() -> [StreamsRecord; 6] {
    let pair = KeyValues::from([("k".into(), "v".into())]);
    let task = |role, id: &str, partition, epoch| (Task { role, subtopology: id.into(), partition }, epoch);
    let active = [("0", 1, 3), ("0", 2, 4), ("1", 0, 5)]
        .map(|(id, index, epoch)| task(Role::Active, id, index, epoch));
    let current = CurrentAssignment {
        epoch: 5,
        previous_epoch: 4,
        state: MemberState::UnrevokedTasks,
        assigned: active.into_iter().chain([task(Role::Standby, "1", 2, 0)]).collect(),
        pending_revocation: [task(Role::Active, "1", 2, 3), task(Role::Warmup, "0", 0, 0)].into(),
    };
    let member = MemberMetadata {
        instance: Some("i".into()),
        rack: None,
        client_id: "c".into(),
        client_host: "h".into(),
        rebalance_timeout: Duration::from_secs(1),
        topology_epoch: 1,
        process: "p".into(),
        endpoint: Some(Endpoint { host: "e".into(), port: 50_000 }),
        client_tags: pair.clone(),
    };
    let mut sent = topology("0 in=a from=r/2 to=s log=l join=a,r").with_epoch(1);
    let changelog = &mut sent.subtopologies[0].state_changelog_topics[0];
    changelog.replication_factor = 3;
    changelog.topic_configs.push(wire::KeyValue::default().with_key(text("k")).with_value(text("v")));
    let join = StreamsGroupHeartbeat::new(&join_request("m", sent), 1, "", "".into()).unwrap();
    let group = StreamsGroupMetadata {
        epoch: 5,
        metadata_hash: 258,
        validated_topology_epoch: Some(1),
        assignment_configs: pair,
    };
    [
        StreamsRecord::Metadata(Some(group)),
        StreamsRecord::MemberMetadata("m".into(), Some(Arc::new(member))),
        StreamsRecord::TargetAssignmentMetadata(Some(ConsumerGroupTargetAssignmentMetadata {
            epoch: 5,
            time_ms: 258,
        })),
        StreamsRecord::TargetAssignmentMember(
            "m".into(),
            Some(Arc::new(current.assigned.keys().cloned().collect())),
        ),
        StreamsRecord::CurrentMemberAssignment("m".into(), Some(Arc::new(current))),
        StreamsRecord::Topology(join.topology),
    ]
}

#[test]
fn records_of_streams_groups_have_kafkas_format() {
    for (record, (key, value)) in records().into_iter().zip(ENCODED) {
        let (record, encoded) =
            (GroupRecord::Streams("g".into(), record), Record { key: hex(key), value: Some(hex(value)) });
        assert_eq!(record.encode(), encoded);
        assert_eq!(GroupRecord::decode(&encoded), Ok(record));
        let tombstone = Record { value: None, ..encoded };
        assert_eq!(GroupRecord::decode(&tombstone).unwrap().encode(), tombstone);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_damaged_record_is_refused_or_can_be_written_again(
        (key, value) in prop::sample::select(&ENCODED[..]),
        at in any::<prop::sample::Index>(),
        byte in prop_oneof![0..8_u8, any::<u8>()],
    ) {
        let (key, mut value) = (hex(key), hex(value).to_vec());
        let at = at.index(value.len());
        let truncated = Record { key: key.clone(), value: Some(value[..at].to_vec().into()) };
        prop_assert!(GroupRecord::decode(&truncated).is_err());
        value[at] = byte;
        if let Ok(record) = GroupRecord::decode(&Record { key, value: Some(value.into()) }) {
            prop_assert_eq!(GroupRecord::decode(&record.encode()), Ok(record));
        }
    }
}
