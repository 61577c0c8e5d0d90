//! Descriptions of groups whose clients have sent odd values, in commands and in the console.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::protocol::{
    apis::ApiKey,
    bodies::{
        self, FindCoordinatorRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest,
        join_group_request::JoinGroupRequestProtocol, sync_group_request::SyncGroupRequestAssignment, text,
    },
    consumer_protocol::{Assignment, TopicPartitions},
    schema::ELEMENTS_MAX,
};
use quorate_tests::cluster::{Backend, Cluster};

use crate::group_failover::call;

const CONFIGS: &str = "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
                       group.initial.rebalance.delay.ms=0\nquorate.console.enable=true\n";

#[test]
fn no_assignment_or_client_id_fails_a_description() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    let with_orders = |mut topics: TopicPartitions| {
        topics.insert("orders".to_owned(), vec![0, -1, i32::MAX]);
        Assignment::encode(0, &topics)
    };
    let names =
        ["", ".", "not valid", "\u{1b}[2J", &"\0".repeat(32_767)].map(|name| (name.to_owned(), vec![0]));
    let many = (0..=ELEMENTS_MAX).map(|number| (number.to_string(), Vec::new()));
    let groups = [
        ("invalid-names", with_orders(names.into())),
        ("many-topics", with_orders(many.collect())),
        ("not-utf-8", Bytes::from_static(b"\0\0\0\0\0\x01\0\x01\xff\0\0\0\0\xff\xff\xff\xff")),
    ];
    groups.iter().for_each(|(group, assignment)| assign(&cluster, group, assignment.clone()));

    let described = cluster.quorate(&["group", "describe"], "");
    assert!(described.ok, "{}", described.stderr);
    assert_eq!(described.stdout.matches("state Stable").count(), groups.len());
    assert_eq!(described.stdout.matches("never committed").count(), 2, "the rows of the valid topic");
    assert!(described.stdout.contains("not valid:0") && !described.stdout.contains(['\0', '\u{1b}']));
    let partly = cluster.quorate(&["group", "describe", "unknown", "not-utf-8"], "");
    assert!(!partly.ok && partly.stdout.contains("state Stable"), "{partly:?}");

    let port = cluster.node(1).http_port();
    for (group, _) in groups {
        assert!(page_contains(port, &format!("/group?id={group}&tab=members"), "Assignment"), "{group}");
    }
    assert!(page_contains(port, "/live/groups", "1 never committed"));
}

/// Joins a group as its leader, with a subscription that no client can read.
fn assign(cluster: &Cluster, group: &str, assignment: Bytes) {
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]);
    call(cluster, &find, |found| found.coordinators.first().expect("a key").error_code);
    let mut join = JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    join.member_id = call(cluster, &join, |response| response.error_code).member_id;
    let joined = join_with_odd_client_id(cluster, &join);
    let own = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(joined.member_id)
        .with_generation_id(joined.generation_id)
        .with_protocol_type(Some(join.protocol_type))
        .with_protocol_name(joined.protocol_name)
        .with_assignments(vec![own.with_assignment(assignment)]);
    assert_eq!(call(cluster, &sync, |response| response.error_code).error_code, 0);
}

/// The client id has the greatest length, and is not UTF-8.
fn join_with_odd_client_id(cluster: &Cluster, join: &JoinGroupRequest) -> JoinGroupResponse {
    const VERSION: i16 = 5;
    let mut frame = BytesMut::new();
    // API key, version, correlation id in two halves, length of the client id.
    [ApiKey::JOIN_GROUP.0, VERSION, 0, 0, i16::MAX].into_iter().for_each(|field| frame.put_i16(field));
    frame.put_bytes(0xff, i16::MAX as usize);
    bodies::encode(&mut frame, join, ApiKey::JOIN_GROUP, VERSION).expect("a valid request");
    let mut stream = TcpStream::connect(cluster.bootstrap()).expect("a connection");
    stream.write_all(&[&(frame.len() as i32).to_be_bytes(), &*frame].concat()).expect("a request");
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("a size");
    let mut response = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut response).expect("a response");
    bodies::decode_response::<JoinGroupRequest>(Bytes::from(response).slice(4..), VERSION).expect("a body")
}

/// Reads a page, or the first events of a live one, up to a line with `expected`.
fn page_contains(port: u16, url: &str, expected: &str) -> bool {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    write!(stream, "GET {url} HTTP/1.0\r\nHost: localhost\r\n\r\n").expect("a request");
    BufReader::new(stream).lines().take(100).any(|line| line.expect("a line").contains(expected))
}
