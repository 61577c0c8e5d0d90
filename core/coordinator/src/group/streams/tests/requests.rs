//! Heartbeats that are refused, and statuses that depend on the request.

use super::*;
use crate::group::{
    record::{GroupMetadata, GroupRecord},
    topology::limits::*,
};

type Change = fn(&mut StreamsGroupHeartbeatRequest);

fn coordinator() -> Coordinator {
    let configs = [("initial.rebalance.delay.ms", "0"), ("assignment.interval.ms", "0"), ("max.size", "2")];
    Coordinator::new("0 in=input", &[("input", 2)], &configs)
}

fn tasks(subtopology: &str, partitions: impl IntoIterator<Item = i32>) -> Option<Vec<wire::TaskIds>> {
    let ids = wire::TaskIds::default().with_subtopology_id(text(subtopology));
    Some(vec![ids.with_partitions(partitions.into_iter().collect())])
}

fn tag(key: &str) -> wire::KeyValue {
    wire::KeyValue::default().with_key(text(key))
}

fn assert_refused(
    group: &mut Coordinator,
    request: &StreamsGroupHeartbeatRequest,
    error: ErrorCode,
    start: &str,
) {
    let log_end = group.log_end;
    let response = group.send(request, 1);
    let message = response.error_message.as_deref().unwrap_or_default();
    assert!(message.starts_with(start), "{start}: {message}");
    assert_eq!((ErrorCode(response.error_code), group.log_end), (error, log_end), "{message}");
}

#[test]
fn an_invalid_join_changes_nothing() {
    let cases: [(Change, &str); 12] = [
        (|join| join.member_id = text(" "), "MemberId can't be empty."),
        (|join| join.group_id = text(""), "GroupId can't be empty."),
        (|join| join.rack_id = Some(text("")), "RackId can't be empty."),
        (|join| join.rebalance_timeout_ms = -1, "RebalanceTimeoutMs must be provided"),
        (|join| join.standby_tasks = None, "StandbyTasks must be empty"),
        (|join| join.active_tasks = tasks("0", [0]), "ActiveTasks must be empty"),
        (|join| join.topology = None, "Topology must be non-null"),
        (|join| join.member_epoch = 1, "Topology can only be provided"),
        (|join| join.member_epoch = -3, "MemberEpoch is -3"),
        (
            |join| join.task_offsets = Some(vec![wire::TaskOffset::default(); 2]),
            "Task offsets contain a duplicate",
        ),
        (|join| join.client_tags = Some(vec![tag("a"); CLIENT_TAGS_MAX + 1]), "ClientTags can't have more"),
        (
            |join| join.client_tags = Some(vec![tag(&"a".repeat(CLIENT_TAGS_BYTES_MAX + 1))]),
            "ClientTags can't",
        ),
    ];
    let mut group = coordinator();
    for (change, message) in cases {
        let mut join = join_request("a", group.topology.clone());
        change(&mut join);
        assert_refused(&mut group, &join, ErrorCode::INVALID_REQUEST, message);
    }
    assert!(group.shard.streams_sessions.is_empty());
}

#[test]
fn an_invalid_topology_is_not_stored() {
    let many = vec!["t"; TOPOLOGY_ENTRIES_MAX].join(",");
    let long = vec!["t".repeat(249); TOPOLOGY_BYTES_MAX / 249 + 1].join(",");
    let cases = [
        ("0 in=input log=store/2".to_owned(), "Changelog topic store must have an undefined partition count"),
        (
            "0 from=a to=b; 1 from=b to=a".to_owned(),
            "Failed to compute number of partitions for all repartition topics.",
        ),
        ("0 from=a".to_owned(), "Failed to compute number of partitions for all repartition topics, because"),
        ("0 from=a/-1".to_owned(), "Repartition topic a has a negative"),
        ("0 log=store".to_owned(), "No source topics found for subtopology 0"),
        ("0 in=a; 0 in=b".to_owned(), "Subtopology 0 occurs twice."),
        (format!("{} in=a", "0".repeat(SUBTOPOLOGY_ID_BYTES_MAX + 1)), "A subtopology id is longer"),
        (format!("0 in={many}"), "The topology is too large"),
        (format!("0 in={long}"), "The topology is too large"),
    ];
    let mut group = coordinator();
    let error = ErrorCode::STREAMS_INVALID_TOPOLOGY;
    for (description, message) in cases {
        assert_refused(&mut group, &join_request("a", topology(&description)), error, message);
    }
    let mut joined = topology("0 in=a,b join=a,b");
    joined.subtopologies[0].copartition_groups[0].source_topics.push(-1);
    assert_refused(&mut group, &join_request("a", joined), error, "A copartition group of subtopology 0");
}

#[test]
fn a_member_must_agree_with_its_group() {
    let mut group = coordinator();
    let epoch = group.heartbeat("a1").epoch;
    let join = join_request("a1", group.topology.clone());
    let heartbeat = join.clone().with_topology(None).with_member_epoch(epoch);
    let invalid = ErrorCode::INVALID_REQUEST;
    let cases = [
        (join_request("b1", topology("0 in=other")), invalid, "Topology updates are not supported yet."),
        (
            heartbeat.clone().with_active_tasks(tasks("0", [2])),
            invalid,
            "Task 2 for subtopology 0 is invalid.",
        ),
        (heartbeat.clone().with_warmup_tasks(tasks("1", [0])), invalid, "Subtopology 1 does not exist"),
        (heartbeat.clone().with_active_tasks(tasks("0", 0..=50_000)), invalid, "A list can't have more than"),
        (heartbeat.clone().with_warmup_tasks(None), invalid, "If one task-type is non-null"),
        (
            heartbeat.clone().with_member_epoch(epoch + 1),
            ErrorCode::FENCED_MEMBER_EPOCH,
            "The streams group member",
        ),
        (
            heartbeat.clone().with_member_id(text("x")),
            ErrorCode::UNKNOWN_MEMBER_ID,
            "Member x is not a member",
        ),
        (
            heartbeat.with_instance_id(Some(text("i"))),
            ErrorCode::UNKNOWN_MEMBER_ID,
            "Instance id i is unknown.",
        ),
    ];
    for (request, error, message) in cases {
        assert_refused(&mut group, &request, error, message);
    }
    group.heartbeat("b1");
    let third = join.clone().with_member_id(text("c1"));
    assert_refused(&mut group, &third, ErrorCode::GROUP_MAX_SIZE_REACHED, "The streams group has reached");
    assert_eq!(group.send(&join, 1).error_code, 0);
}

#[test]
fn statuses_report_an_older_topology_and_missing_tags_but_those_not_in_version_0() {
    let mut group = coordinator();
    group.topology.epoch = 1;
    group.heartbeat("a1");
    group.configure(&[("rack.aware.assignment.tags", "zone,rack")]);
    let join = join_request("b1", topology("0 in=other")).with_client_tags(Some(vec![tag("rack")]));
    for (version, codes) in [(0, &[0][..]), (1, &[0, 6])] {
        let statuses = group.send(&join, version).status.unwrap();
        assert_eq!(statuses.iter().map(|status| status.status_code).collect::<Vec<_>>(), codes);
        assert_eq!(statuses.last().unwrap().status_detail.contains(": [zone]."), version == 1);
    }
}

#[test]
fn a_group_has_limited_tasks_and_keeps_limited_offsets() {
    let mut group = Coordinator::new("0 from=huge/2147483647", &[], &[("initial.rebalance.delay.ms", "0")]);
    let offset = |partition| wire::TaskOffset::default().with_partition(partition);
    for name in ["a1", "b1", "c1", "d1", "e1"] {
        group.add(name).offsets = Some((0..50_000).map(offset).collect());
        assert!(group.heartbeat(name).detail().starts_with("The topology reads 2147483647 partitions"));
    }
    assert_eq!(group.missing, []);
    let kept: usize = group.describe().members.iter().map(|member| member.task_offsets.len()).sum();
    assert_eq!(kept, TASK_OFFSETS_MAX);
}

#[test]
fn the_member_that_replaces_a_classic_group_has_a_session() {
    let mut group = coordinator();
    let classic = GroupMetadata {
        protocol_type: "consumer".into(),
        generation: 2,
        protocol: None,
        leader: None,
        state_time_ms: 1,
        members: Vec::new(),
    };
    let records = vec![GroupRecord::GroupMetadata(GROUP.into(), Some(classic)).encode()];
    group.decide(|_, _| Output { records, ..Output::default() });
    group.fail_over();
    assert!(group.heartbeat("a1").epoch > 0);
    group.wait(60_000);
    assert!(group.group().is_empty());
}
