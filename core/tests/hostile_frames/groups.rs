//! Members of consumer groups that disconnect, or send requests without waiting for the responses.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{
    handler::find_api,
    protocol::{
        apis::ApiKey,
        bodies::{
            self, FindCoordinatorRequest, GroupId, JoinGroupRequest, JoinGroupResponse, RequestBody,
            StrBytes, join_group_request::JoinGroupRequestProtocol, text, topic_name,
        },
        errors::ErrorCode,
        header,
        offset_commit::{OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse},
        offset_fetch::{OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse},
        topics::TopicRef,
    },
};

use super::{
    corpus::encoded,
    node::{Node, Peer, framed},
    records::create_topic,
};

/// The last version in which a member may join without an id (KIP-394).
const JOIN_VERSION: i16 = 3;
const COMMIT_VERSION: i16 = 7;
const FETCH_VERSION: i16 = 7;
const SESSION_TIMEOUT: Duration = Duration::from_secs(300);

fn frame<R: RequestBody>(body: &R, version: i16) -> BytesMut {
    framed(ApiKey(R::KEY), version, 1, &encoded(body, version))
}

async fn receive(peer: &mut Peer, key: ApiKey, version: i16) -> Bytes {
    let flexible = find_api(key).unwrap().has_flexible_response_header(version);
    header::read_response(peer.receive().await.unwrap(), flexible).unwrap().2
}

/// Waits until the group has a coordinator.
pub(crate) async fn connect(node: &Node, group: &str) -> Peer {
    let mut peer = node.connect("PLAINTEXT");
    let find = frame(&FindCoordinatorRequest::default().with_key(text(group)), 0);
    loop {
        peer.send(&find).await;
        let found = receive(&mut peer, ApiKey::FIND_COORDINATOR, 0).await;
        if bodies::decode_response::<FindCoordinatorRequest>(found, 0).unwrap().error_code == 0 {
            return peer;
        }
        node.started.broker().runtime.clock.sleep(Duration::from_millis(100)).await;
    }
}

async fn send_join(peer: &mut Peer, member: &str) {
    let timeout = i32::try_from(SESSION_TIMEOUT.as_millis()).unwrap();
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("joins")))
        .with_member_id(text(member))
        .with_session_timeout_ms(timeout)
        .with_rebalance_timeout_ms(timeout)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    peer.send(&frame(&request, JOIN_VERSION)).await;
}

async fn receive_join(peer: &mut Peer) -> JoinGroupResponse {
    let response = receive(peer, ApiKey::JOIN_GROUP, JOIN_VERSION).await;
    bodies::decode_response::<JoinGroupRequest>(response, JOIN_VERSION).unwrap()
}

/// The group does not wait for the session of a member that has never received its id.
pub(crate) async fn a_member_that_disconnects_while_it_joins(node: &Node) {
    let mut first = connect(node, "joins").await;
    send_join(&mut first, "").await;
    let joined = receive_join(&mut first).await;
    assert_eq!(joined.error_code, 0);

    let mut second = node.connect("PLAINTEXT");
    send_join(&mut second, "").await;
    let clock = &node.started.broker().runtime.clock;
    clock.sleep(Duration::from_secs(1)).await;
    drop(second);
    clock.sleep(Duration::from_secs(1)).await;

    let rejoined_at = clock.now();
    send_join(&mut first, &joined.member_id).await;
    let joined = receive_join(&mut first).await;
    assert_eq!((joined.error_code, joined.members.len()), (0, 1));
    assert!(clock.now().since(rejoined_at) < SESSION_TIMEOUT / 10, "the group waited for the lost member");
}

/// The commits of a connection are handled together, and the last one counts.
pub(crate) async fn commits_without_waiting_for_responses(node: &Node) {
    const COMMITS: i64 = 200;
    create_topic(node, "commits", 1).await;
    let mut peer = connect(node, "commits").await;
    let topic = || TopicRef::Name(topic_name("commits").0);
    for offset in 1..=COMMITS {
        let partition = OffsetCommitPartition { index: 0, offset, leader_epoch: -1, metadata: None };
        let commit = OffsetCommitRequest {
            group: StrBytes::from_static_str("commits"),
            generation: -1,
            member: StrBytes::default(),
            instance: None,
            retention_ms: -1,
            topics: vec![(topic(), vec![partition])],
        };
        let mut body = BytesMut::new();
        commit.encode(&mut body, COMMIT_VERSION);
        peer.send(&framed(ApiKey::OFFSET_COMMIT, COMMIT_VERSION, 1, &body)).await;
    }
    for _ in 0..COMMITS {
        let response = receive(&mut peer, ApiKey::OFFSET_COMMIT, COMMIT_VERSION).await;
        let response = OffsetCommitResponse::decode(&response, COMMIT_VERSION).unwrap();
        assert_eq!(response.topics[0].1, [(0, ErrorCode::NONE)]);
    }
    let group = OffsetFetchGroup {
        group: StrBytes::from_static_str("commits"),
        member: None,
        member_epoch: -1,
        topics: Some(vec![(topic(), vec![0])]),
    };
    let mut body = BytesMut::new();
    OffsetFetchRequest { groups: vec![group], require_stable: false }.encode(&mut body, FETCH_VERSION);
    peer.send(&framed(ApiKey::OFFSET_FETCH, FETCH_VERSION, 1, &body)).await;
    let response = receive(&mut peer, ApiKey::OFFSET_FETCH, FETCH_VERSION).await;
    let response = OffsetFetchResponse::decode(&response, FETCH_VERSION).unwrap();
    assert_eq!(response.groups[0].topics[0].1[0].offset, COMMITS);
}
