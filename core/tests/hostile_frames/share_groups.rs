//! Requests of share groups: seeds for the fuzz test, and floods past the limits.

use std::time::Duration;

use bytes::BytesMut;
use quorate_consensus::ids::TopicId;
use quorate_core::protocol::{
    apis::ApiKey,
    bodies::{
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
        describe_share_group_offsets_request::{
            DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
        },
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic},
        *,
    },
    errors::ErrorCode,
};

use super::{
    ALLOCATIONS,
    amplification::{ELEMENTS, call, call_on},
    corpus::encoded,
    node::{Node, SHARE_LIMIT},
    records::{create_topic, produce},
};

const GROUP: &str = "share";
const ACCEPT: i8 = 1;

/// Lets a group start at offset 0 of partition 0.
pub(crate) async fn start(node: &Node, group: &str, topic: &str) {
    let response = call(node, &reset(group, topic, 1)).await;
    assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0));
}

fn reset(group: &str, topic: &str, repeats: usize) -> AlterShareGroupOffsetsRequest {
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default(); repeats]);
    AlterShareGroupOffsetsRequest::default().with_group_id(text(group).into()).with_topics(vec![topic])
}

fn join(group: &str, member: &str, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
}

/// Partition 0 with accepted ranges.
fn topics(topic: TopicId, accepted: &[(i64, i64)]) -> Vec<FetchTopic> {
    let batch = |&(first, last)| {
        let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![ACCEPT]);
        batch.with_first_offset(first).with_last_offset(last)
    };
    let partition =
        FetchPartition::default().with_acknowledgement_batches(accepted.iter().map(batch).collect());
    vec![FetchTopic::default().with_topic_id(topic.0).with_partitions(vec![partition])]
}

fn open_session(group: &str, member: &str, topic: TopicId) -> ShareFetchRequest {
    ShareFetchRequest::default()
        .with_group_id(Some(text(group)))
        .with_member_id(Some(text(member)))
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_records(10)
        .with_batch_size(10)
        .with_topics(topics(topic, &[]))
}

fn acknowledge(group: &str, epoch: i32, topics: Vec<FetchTopic>) -> ShareAcknowledgeRequest {
    ShareAcknowledgeRequest::default()
        .with_group_id(Some(text(group)))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(epoch)
        .with_topics(topics)
}

fn describe_offsets(group: &str, topic: &str, repeats: usize) -> DescribeShareGroupOffsetsRequest {
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(topic))
        .with_partitions(vec![0]);
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group))
        .with_topics(Some(vec![topic]));
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group; repeats])
}

/// Gives the seeds of an API a group with a state.
pub(crate) async fn prepare(node: &Node, key: ApiKey, topic: TopicId) {
    if seed(key, 1, topic).is_some() {
        start(node, GROUP, "topic").await;
    }
}

/// A request for partition 0 of the topic `topic`. `version` is lowered to the newest one.
pub(crate) fn seed(key: ApiKey, version: i16, topic: TopicId) -> Option<BytesMut> {
    macro_rules! of_state {
        ($module:ident::{$request:ident, $topic:ident} $(, $field:ident = $value:expr)*) => {{
            let mut _partition = $module::PartitionData::default();
            $(_partition.$field = $value;)*
            let topic = $module::$topic::default().with_topic_id(topic.0).with_partitions(vec![_partition]);
            let request = $request::default().with_group_id(text(GROUP)).with_topics(vec![topic]);
            encoded(&request, version.min(newest_version::<$request>()))
        }};
    }
    let batch = write_share_group_state_request::StateBatch::default().with_delivery_state(2);
    Some(match key {
        ApiKey::SHARE_GROUP_HEARTBEAT => encoded(&join(GROUP, "member", "topic"), version),
        ApiKey::SHARE_GROUP_DESCRIBE => {
            encoded(&ShareGroupDescribeRequest::default().with_group_ids(vec![text(GROUP).into()]), version)
        }
        ApiKey::SHARE_FETCH => {
            let forgotten = ForgottenTopic::default().with_topic_id(topic.0).with_partitions(vec![1]);
            encoded(
                &open_session(GROUP, "member", topic).with_forgotten_topics_data(vec![forgotten]),
                version,
            )
        }
        ApiKey::SHARE_ACKNOWLEDGE => encoded(&acknowledge(GROUP, 1, topics(topic, &[(0, 0)])), version),
        ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS => encoded(&describe_offsets(GROUP, "topic", 1), version),
        ApiKey::ALTER_SHARE_GROUP_OFFSETS => encoded(&reset(GROUP, "topic", 1), 0),
        ApiKey::DELETE_SHARE_GROUP_OFFSETS => {
            let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("topic"));
            let request = DeleteShareGroupOffsetsRequest::default().with_group_id(text(GROUP).into());
            encoded(&request.with_topics(vec![topic]), 0)
        }
        ApiKey::INITIALIZE_SHARE_GROUP_STATE => {
            of_state!(initialize_share_group_state_request::{InitializeShareGroupStateRequest, InitializeStateData}, state_epoch = 9)
        }
        ApiKey::READ_SHARE_GROUP_STATE => {
            of_state!(read_share_group_state_request::{ReadShareGroupStateRequest, ReadStateData})
        }
        ApiKey::WRITE_SHARE_GROUP_STATE => {
            of_state!(write_share_group_state_request::{WriteShareGroupStateRequest, WriteStateData}, state_epoch = 9, state_batches = vec![batch])
        }
        ApiKey::DELETE_SHARE_GROUP_STATE => {
            of_state!(delete_share_group_state_request::{DeleteShareGroupStateRequest, DeleteStateData})
        }
        ApiKey::READ_SHARE_GROUP_STATE_SUMMARY => {
            of_state!(read_share_group_state_summary_request::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData})
        }
        _ => return None,
    })
}

pub(crate) async fn sessions_and_members_past_their_limits(node: &Node) {
    let topic = create_topic(node, "crowded", 1).await;
    start(node, "crowded", "crowded").await;
    let mut peers = Vec::new();
    for number in 0..2 * SHARE_LIMIT {
        let (mut peer, member) = (node.connect("PLAINTEXT"), number.to_string());
        let joined = call_on(&mut peer, &join("crowded", &member, "crowded")).await.error_code;
        let opened = call_on(&mut peer, &open_session("crowded", &member, topic)).await.error_code;
        let full = [ErrorCode::GROUP_MAX_SIZE_REACHED.0, ErrorCode::SHARE_SESSION_LIMIT_REACHED.0];
        assert_eq!([joined, opened], if number < SHARE_LIMIT { [0; 2] } else { full }, "member {number}");
        peers.push(peer);
    }
    let clock = &node.started.broker().runtime.clock;
    peers.clear();
    clock.sleep(Duration::from_secs(1)).await;

    // The disconnects have freed the sessions. New ones on a single connection end with it too.
    let (mut peer, before) = (node.connect("PLAINTEXT"), ALLOCATIONS.current_usage());
    for number in 0..2000 {
        let request = open_session(&format!("unknown-{number}"), "member", topic).with_max_wait_ms(0);
        assert!(call_on(&mut peer, &request).await.error_code == 0 || number > 0);
    }
    drop(peer);
    clock.sleep(Duration::from_secs(1)).await;
    let kept = ALLOCATIONS.current_usage().saturating_sub(before);
    assert!(kept < 200_000, "fetches of unknown groups have left {kept} bytes");
    assert_eq!(call(node, &open_session("crowded", "last", topic)).await.error_code, 0);
}

pub(crate) async fn ranges_beyond_the_acquired_offsets(node: &Node) {
    let topic = create_topic(node, "ranges", 1).await;
    produce(node, topic, &[0], 10).await;
    start(node, "ranges", "ranges").await;
    let mut peer = node.connect("PLAINTEXT");
    let fetched = call_on(&mut peer, &open_session("ranges", "member", topic).with_max_wait_ms(5000)).await;
    assert_eq!(fetched.responses[0].partitions[0].acquired_records.len(), 1);

    let scattered: Vec<_> = (0..).step_by(2).take(ELEMENTS).map(|offset| (offset, offset)).collect();
    let invalid = [
        &[(0, i64::MAX)][..],
        &[(i64::MAX, i64::MAX)],
        &[(i64::MAX, i64::MIN)],
        &[(0, 1), (0, 0)],
        &scattered,
    ];
    for (epoch, ranges) in (1..).zip(invalid) {
        let response = call_on(&mut peer, &acknowledge("ranges", epoch, topics(topic, ranges))).await;
        assert_eq!(
            response.responses[0].partitions[0].error_code,
            ErrorCode::INVALID_REQUEST.0,
            "{:?}",
            ranges[0]
        );
    }
    // The member still holds the record.
    let response = call_on(&mut peer, &acknowledge("ranges", 6, topics(topic, &[(0, 0)]))).await;
    assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0));
}

/// [`call`] checks the memory of each request.
pub(crate) async fn repeated_and_unknown_partitions(node: &Node) {
    let (topic, group) = (create_topic(node, "again", 1).await, "g".repeat(30_000));
    produce(node, topic, &[0], 100_000).await;
    call(node, &reset(&group, "again", ELEMENTS)).await;
    start(node, "again", "again").await;
    let repeated = vec![topics(topic, &[]).remove(0); ELEMENTS];
    let fetched = call(node, &open_session("again", "member", topic).with_topics(repeated)).await;
    let partitions = fetched.responses.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.map(|partition| partition.records.len()).sum::<usize>() < 200_000);

    let unknown = (1..).take(ELEMENTS).map(|index| FetchPartition::default().with_partition_index(index));
    let unknown = FetchTopic::default().with_topic_id(topic.0).with_partitions(unknown.collect());
    call(node, &open_session(&group, "member", topic).with_topics(vec![unknown])).await;

    let groups = vec![text("crowded").into(); ELEMENTS];
    call(node, &ShareGroupDescribeRequest::default().with_group_ids(groups)).await;
    call(node, &describe_offsets("again", "again", ELEMENTS)).await;
    let mut offsets = describe_offsets(&group, "again", 1);
    offsets.groups[0].topics.as_mut().unwrap()[0].partitions = (0..).take(ELEMENTS).collect();
    call(node, &offsets).await;

    let partitions = vec![read_share_group_state_summary_request::PartitionData::default(); ELEMENTS];
    let summarized = read_share_group_state_summary_request::ReadStateSummaryData::default();
    let summarized = vec![summarized.with_topic_id(topic.0).with_partitions(partitions)];
    call(
        node,
        &ReadShareGroupStateSummaryRequest::default().with_group_id(text(group)).with_topics(summarized),
    )
    .await;
}
