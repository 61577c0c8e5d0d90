//! Group members whose coordinator is killed, stopped or paused.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::time::{Duration, Instant};

use quorate_core::protocol::{
    bodies::{
        ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest,
        RequestBody, SyncGroupRequest, consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol, text, topic_name,
    },
    errors::ErrorCode,
};
use quorate_tests::cluster::{Backend, Cluster, quorate, wait_for};
pub(super) use quorate_tests::requests::send;
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);

/// With one partition, all groups have the same coordinator.
const EXTRA: &str = "offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n";

const RETRIABLE: [ErrorCode; 3] = [
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
];

/// Sends a request to each node in turn, until a response has no retriable error.
pub(super) fn call<R: RequestBody>(
    cluster: &Cluster,
    request: &R,
    error: fn(&R::Response) -> i16,
) -> R::Response {
    let send = |address: &str| send(address, request);
    let is_final = |response: &R::Response| !RETRIABLE.contains(&ErrorCode(error(response)));
    wait_for("the coordinator", TIMEOUT, || cluster.bootstrap().split(',').filter_map(send).find(is_final))
}

fn coordinator(cluster: &Cluster) -> u32 {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("classic")]);
    let found = call(cluster, &request, |found| found.coordinators.first().expect("a key").error_code);
    u32::try_from(found.coordinators.first().expect("a key").node_id.0).expect("a node")
}

/// Joins a classic group, and returns the member's heartbeat.
fn classic_member(cluster: &Cluster, session_timeout_ms: i32) -> HeartbeatRequest {
    let mut join = JoinGroupRequest::default()
        .with_group_id(text("classic").into())
        .with_session_timeout_ms(session_timeout_ms)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    join.member_id = call(cluster, &join, |response| response.error_code).member_id;
    let joined = call(cluster, &join, |response| response.error_code);
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(joined.member_id)
        .with_generation_id(joined.generation_id)
        .with_protocol_type(joined.protocol_type)
        .with_protocol_name(joined.protocol_name);
    assert_eq!(call(cluster, &sync, |response| response.error_code).error_code, 0);
    HeartbeatRequest::default()
        .with_group_id(sync.group_id)
        .with_member_id(sync.member_id)
        .with_generation_id(sync.generation_id)
}

/// Returns a cluster, its coordinator, and a heartbeat that this has accepted.
fn cluster_with_member() -> (Cluster, u32, HeartbeatRequest) {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    let node = coordinator(&cluster);
    let heartbeat = classic_member(&cluster, 60_000);
    assert_eq!(call(&cluster, &heartbeat, |response| response.error_code).error_code, 0);
    (cluster, node, heartbeat)
}

#[test]
fn a_killed_coordinator_causes_no_rebalance() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    cluster.create_topic("orders", 2, 3);
    let killed = coordinator(&cluster);
    let classic = classic_member(&cluster, 60_000);
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("consumer").into())
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
        .with_topic_partitions(Some(Vec::new()));
    let joined = call(&cluster, &join, |response| response.error_code);
    let assigned = &joined.assignment.as_ref().expect("an assignment").topic_partitions[0];
    assert_eq!(assigned.partitions, [0, 1], "the first response has the whole assignment");
    let owned = TopicPartitions::default().with_topic_id(assigned.topic_id).with_partitions(vec![0, 1]);
    let consumer = join.with_member_epoch(joined.member_epoch).with_topic_partitions(Some(vec![owned]));

    cluster.node(killed).kill();
    // The second round follows the new coordinator's check of the subscribed topics.
    for pause in [Duration::ZERO, Duration::from_millis(1500)] {
        std::thread::sleep(pause);
        assert_eq!(call(&cluster, &classic, |response| response.error_code).error_code, 0);
        assert_eq!(call(&cluster, &consumer, |response| response.error_code), joined);
    }
}

#[test]
fn a_stopping_coordinator_redirects_its_members_for_two_seconds() {
    let (mut cluster, stopping, heartbeat) = cluster_with_member();
    let signalled = Instant::now();
    cluster.node(stopping).signal(Signal::TERM);
    let address = cluster.node(stopping).address();
    let mut last_error = None;
    wait_for("the closed listener", TIMEOUT, || match send(&address, &heartbeat) {
        Some(response) => {
            last_error = Some(ErrorCode(response.error_code));
            None
        }
        None => Some(()),
    });
    assert!(signalled.elapsed() > Duration::from_secs(2));
    assert!(last_error.is_some_and(|error| RETRIABLE.contains(&error)), "{last_error:?}");
    assert_eq!(cluster.node(stopping).wait_exit(TIMEOUT), Some(0));
}

#[test]
fn a_stopping_coordinator_stays_for_members_that_have_only_joined() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    let stopping = coordinator(&cluster);
    classic_member(&cluster, 60_000);
    let signalled = Instant::now();
    assert_eq!(cluster.node(stopping).terminate(), Some(0));
    assert!(signalled.elapsed() > Duration::from_secs(2));
}

#[test]
fn a_stopping_coordinator_does_not_count_as_running_in_a_plan() {
    let (mut cluster, stopping, _) = cluster_with_member();
    cluster.node(stopping).signal(Signal::TERM);
    wait_for("another coordinator", TIMEOUT, || (coordinator(&cluster) != stopping).then_some(()));
    let successor = coordinator(&cluster);
    let other = cluster.node(successor).address();
    let planned = quorate(&["rebalance", "--dry-run", "-b", &other], "");
    let expected = format!("broker {stopping} is not running");
    assert!(planned.stdout.contains(&expected) || planned.stderr.contains(&expected), "{planned:?}");
}

#[test]
fn a_paused_coordinator_serves_again_without_a_controller() {
    let mut cluster = Cluster::prepare_apart(1, 3, &Backend::Raftrs, EXTRA);
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let paused = coordinator(&cluster);
    let heartbeat = classic_member(&cluster, 60_000);
    cluster.node(1).kill();
    cluster.node(paused).signal(Signal::STOP);
    std::thread::sleep(Duration::from_millis(1500));
    cluster.node(paused).signal(Signal::CONT);
    assert_eq!(call(&cluster, &heartbeat, |response| response.error_code).error_code, 0);
}

#[test]
fn a_coordinator_without_contact_to_controller_and_isr_stops_serving_and_keeps_its_members() {
    let mut cluster =
        Cluster::start_with(3, &Backend::Raftrs, &format!("{EXTRA}replica.lag.time.max.ms=4000\n"));
    cluster.wait_ready();
    coordinator(&cluster);
    let heartbeat = classic_member(&cluster, 6_000);
    let isolated = coordinator(&cluster);
    cluster
        .ids()
        .into_iter()
        .filter(|id| *id != isolated)
        .for_each(|id| cluster.node(id).signal(Signal::STOP));
    wait_for("NOT_COORDINATOR", TIMEOUT, || {
        send(&cluster.node(isolated).address(), &heartbeat)
            .filter(|response| response.error_code == ErrorCode::NOT_COORDINATOR.0)
    });
    // Longer than the session.
    std::thread::sleep(Duration::from_secs(7));
    cluster.ids().into_iter().for_each(|id| cluster.node(id).signal(Signal::CONT));
    assert_eq!(call(&cluster, &heartbeat, |response| response.error_code).error_code, 0);
}
