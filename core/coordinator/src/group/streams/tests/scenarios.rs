//! The life of an application.

use quorate_consensus::ids::ProducerId;

use super::*;
use crate::group::{
    offsets::OffsetAndMetadata,
    request::{
        CommitOffsets, DeleteGroup, DeleteOffsets, FetchOffsets, JoinGroup, LeaveGroup, MemberIdentity,
        OffsetCommit, Protocol,
    },
};

const WORD_COUNT: &str = "0 in=lines to=words; 1 from=words log=counts";
const NO_DELAYS: [(&str, &str); 2] = [("initial.rebalance.delay.ms", "0"), ("assignment.interval.ms", "0")];

/// A stateful application with this many tasks.
fn table(partitions: i32, configs: &[(&str, &str)]) -> Coordinator {
    Coordinator::new("0 in=input log=store", &[("input", partitions), ("store", partitions)], configs)
}

fn commit(member: &str, generation: i32, partitions: &[i32], image: &Image) -> CommitOffsets {
    let value = OffsetAndMetadata {
        offset: 7,
        leader_epoch: -1,
        metadata: "".into(),
        commit_time_ms: 1,
        expire_time_ms: None,
    };
    let offset = |&partition: &i32| OffsetCommit {
        topic: "input".into(),
        topic_id: image.names["input"],
        partition,
        value: value.clone(),
    };
    CommitOffsets {
        group: GROUP.into(),
        identity: MemberIdentity { member: member.into(), instance: None },
        generation,
        supports_group_id_not_found: true,
        offsets: partitions.iter().map(offset).collect(),
    }
}

fn fetch(group: &mut Coordinator, member: Option<(&str, i32)>) -> Result<Vec<i64>, ErrorCode> {
    let member = member.map(|(id, epoch)| (id.into(), epoch));
    let topics =
        group.call(FetchOffsets { group: GROUP.into(), member, topics: None, require_stable: false })?;
    let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.map(|(_, committed)| committed.unwrap().offset).collect())
}

#[test]
fn a_word_count_waits_for_its_source_topic_and_then_for_its_internal_topics() {
    let mut group = Coordinator::new(WORD_COUNT, &[], &NO_DELAYS);
    let client = group.heartbeat("a1");
    assert_eq!((client.statuses(), client.detail()), (vec![1], "Source topics lines are missing."));
    // The client gives up after two intervals.
    assert_eq!(client.last.heartbeat_interval_ms, 5000);
    assert_eq!((group.group().state_name(), group.missing.len()), ("NotReady", 0));

    group.set_topic("lines", 2);
    let client = group.heartbeat("a1");
    assert_eq!((client.statuses(), client.detail()), (vec![3], "Internal topics are missing: counts, words"));
    assert_eq!(group.missing, [("counts".to_owned(), 2), ("words".to_owned(), 2)]);
    assert_eq!(group.owned(), ["a1: "]);

    group.create_missing_topics();
    assert_eq!(group.heartbeat("a1").statuses(), [0; 0]);
    assert_eq!(group.owned(), ["a1: 0_0 0_1 1_0 1_1"]);
    assert_eq!(group.group().state_name(), "Stable");

    // The state follows the topics without a heartbeat.
    group.set_topic("lines", 3);
    group.wait(1100);
    assert_eq!(group.group().state_name(), "NotReady");
    let client = group.heartbeat("a1");
    assert_eq!((client.statuses(), client.owned.len()), (vec![2], 0));
    assert_eq!(
        client.detail(),
        "Existing topic words has different number of partitions: expected 3, found 2"
    );
}

#[test]
fn a_join_of_three_and_four_partitions_gets_no_tasks() {
    let mut group = Coordinator::new("0 in=a,b join=a,b", &[("a", 3), ("b", 4)], &NO_DELAYS);
    let client = group.heartbeat("a1");
    assert_eq!((client.statuses(), client.owned.len()), (vec![2], 0));
    assert_eq!(client.detail(), "Following topics do not have the same number of partitions: [{a=3, b=4}]");
    group.set_topic("a", 4);
    assert_eq!(show(&group.heartbeat("a1").owned), "0_0 0_1 0_2 0_3");
}

#[test]
fn the_first_members_get_their_tasks_together_after_the_initial_delay() {
    let mut group = table(2, &[]);
    for _ in 0..2 {
        let client = group.heartbeat("a1");
        assert_eq!((client.statuses(), client.last.heartbeat_interval_ms), (vec![5], 3000));
        assert!(client.epoch > 0);
        group.run(2000);
        assert_eq!(group.heartbeat("b1").last.heartbeat_interval_ms, 1000);
        assert_eq!(group.group().state_name(), "Assigning");
        group.run(1000);
        assert_eq!(group.owned(), ["a1: 0_0", "b1: 0_1"]);
        assert_eq!([group.leave("a1", -1), group.leave("b1", -1)], [ErrorCode::NONE; 2]);
        assert!(group.shard.streams_sessions.is_empty());
    }
}

#[test]
fn a_new_member_has_its_task_within_two_heartbeats_of_the_others() {
    let mut group = table(2, &[]);
    group.add("a1");
    group.run(5000);
    group.add("b1");
    group.run(1400);
    assert_eq!(group.owned(), ["a1: 0_0", "b1: 0_1"]);
    group.heartbeat("c1");
    group.heartbeat("d1");
    assert_eq!(group.client("d1").detail(), "Assignment delayed due to the configured assignment interval.");
    group.run(1000);
    assert_eq!(group.client("d1").statuses(), [0; 0]);
}

#[test]
fn the_standbys_of_a_killed_process_become_active() {
    let mut group = table(4, &[]);
    group.configure(&[("num.standby.replicas", "1")]);
    for name in ["a1", "a2", "b1", "b2"] {
        group.add(name);
    }
    group.run(4000);
    let before = ["a1: 0_0 (0_1)", "a2: 0_2 (0_3)", "b1: 0_1 (0_0)", "b2: 0_3 (0_2)"];
    assert_eq!(group.owned(), before);
    assert_eq!(group.heartbeat("b1").endpoints["a"], ["input-0", "input-2"]);

    group.clients.retain(|name, _| name.starts_with('b'));
    group.run(43_000);
    assert_eq!(group.owned(), before[2..]);
    group.run(5000);
    assert_eq!(group.owned(), ["b1: 0_0 0_1", "b2: 0_2 0_3"]);
    assert_eq!(group.client("b1").endpoints.keys().collect::<Vec<_>>(), ["b"]);
}

#[test]
fn a_task_changes_its_role_without_leaving_its_member() {
    let mut group = table(2, &[NO_DELAYS[0], NO_DELAYS[1], ("num.standby.replicas", "1")]);
    group.heartbeat("a1");
    assert_eq!(show(&group.heartbeat("b1").owned), "(0_0)");
    // The response that revokes the task makes it a standby.
    assert_eq!(show(&group.heartbeat("a1").owned), "0_0 (0_1)");
    assert_eq!(show(&group.heartbeat("b1").owned), "(0_0)");
    group.heartbeat("a1");
    assert_eq!(show(&group.heartbeat("b1").owned), "0_1 (0_0)");
}

#[test]
fn a_restarted_process_gets_the_tasks_of_which_it_has_files() {
    let mut group = table(2, &[]);
    let offset = wire::TaskOffset::default().with_subtopology_id(text("0")).with_offset(9);
    group.add("a1");
    group.add("b1").offsets = Some(vec![offset.clone()]);
    group.run(4000);
    assert_eq!(group.owned(), ["a1: 0_1", "b1: 0_0"]);
    assert_eq!(group.describe().members[1].task_offsets, [offset]);
}

#[test]
fn a_member_that_does_not_revoke_is_removed() {
    let mut group = table(2, &NO_DELAYS);
    group.heartbeat("a1");
    group.client("a1").is_slow = true;
    group.add("b1");
    group.run(19_000);
    assert_eq!(group.owned(), ["a1: 0_0 0_1", "b1: "]);
    assert_eq!(group.group().state_name(), "Reconciling");
    group.run(4000);
    assert!(!group.client("b1").owned.is_empty());
}

#[test]
fn a_failed_append_adds_no_timeouts_for_the_other_members() {
    let timeouts = |members: usize| {
        let mut group = table(1, &NO_DELAYS);
        for member in 0..members {
            group.heartbeat(&format!("a{member}"));
        }
        group.accepts_appends = false;
        for _ in 0..50 {
            group.wait(1);
            assert_eq!(group.request("b1").error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE.0);
        }
        let end = group.now.plus(Duration::from_secs(100));
        std::iter::from_fn(|| group.shard.timers.pop(end)).count()
    };
    assert_eq!(timeouts(11), timeouts(1) + 10);
}

#[test]
fn a_lost_response_is_repeated() {
    let mut group = table(2, &NO_DELAYS);
    group.heartbeat("a1");
    group.heartbeat("b1");
    for name in ["a1", "b1"] {
        group.request(name);
        group.fail_over();
        group.heartbeat(name);
        assert_eq!(group.heartbeat(name).last.error_code, 0);
    }
    assert_eq!(group.owned(), ["a1: 0_0", "b1: 0_1"]);
    assert_eq!(group.heartbeat("a1").endpoints["b"], ["input-1"]);
    let response = &group.heartbeat("a1").last;
    assert_eq!((&response.active_tasks, &response.partitions_by_user_endpoint), (&None, &None));
}

#[test]
fn a_static_member_keeps_its_tasks_across_a_restart() {
    let mut group = table(2, &NO_DELAYS);
    group.add("a1").instance = Some("first".into());
    group.add("b1");
    group.run(3000);
    let epoch = group.group().epoch();
    group.add("a2").instance = Some("first".into());
    assert_eq!(group.heartbeat("a2").last.error_code, ErrorCode::UNRELEASED_INSTANCE_ID.0);
    let old = group.client("a1").clone();
    assert_eq!(group.leave("a1", -2), ErrorCode::NONE);
    group.heartbeat("a2");
    assert_eq!(group.owned(), ["a2: 0_0", "b1: 0_1"]);
    assert_eq!(group.group().epoch(), epoch);
    group.clients.insert("a1".into(), old);
    assert_eq!(group.heartbeat("a1").last.error_code, ErrorCode::FENCED_INSTANCE_ID.0);
}

#[test]
fn a_static_member_keeps_its_tasks_in_a_new_process() {
    let mut group = table(1, &NO_DELAYS);
    group.add("a1").instance = Some("first".into());
    group.add("b1");
    group.run(3000);
    assert_eq!(group.owned(), ["a1: 0_0", "b1: "]);
    group.leave("a1", -2);
    group.add("c1").instance = Some("first".into());
    group.run(3000);
    assert_eq!(group.owned(), ["b1: ", "c1: 0_0"]);
}

#[test]
fn a_classic_application_keeps_its_offsets_in_both_directions() {
    let mut group = table(1, &NO_DELAYS);
    let join = JoinGroup {
        group: GROUP.into(),
        member: "".into(),
        instance: None,
        client_id: "classic".into(),
        client_host: "/host".into(),
        session_timeout: Duration::from_secs(30),
        rebalance_timeout: Duration::from_secs(30),
        protocol_type: "consumer".into(),
        protocols: vec![Protocol { name: "stream".into(), metadata: bytes::Bytes::new() }],
        requires_member_id: false,
        supports_skip_assignment: true,
    };
    let join = |group: &mut Coordinator| {
        group.decide(|shard, context| shard.handle(RequestId(1), Call::into_request(join.clone()), context));
        group.wait(3000);
    };
    let request = commit("", -1, &[0], &group.image);
    assert_eq!(group.call(request), Ok(vec![ErrorCode::NONE]));
    join(&mut group);
    assert_eq!(group.heartbeat("a1").last.error_code, ErrorCode::GROUP_ID_NOT_FOUND.0);
    let members = group.call(crate::group::request::DescribeGroup { group: GROUP.into() }).unwrap().members;
    let members = vec![MemberIdentity { member: members[0].member.clone(), instance: None }];
    assert_eq!(group.call(LeaveGroup { group: GROUP.into(), members }), Ok(vec![ErrorCode::NONE]));
    assert!(group.shard.groups.logged_classic(GROUP).is_some());

    let epoch = group.heartbeat("a1").epoch;
    // The offsets precede the group in the compacted log.
    group.fail_over();
    assert_eq!(fetch(&mut group, Some(("a1", epoch))), Ok(vec![7]));
    assert_eq!(show(&group.heartbeat("a1").owned), "0_0");

    group.leave("a1", -1);
    join(&mut group);
    assert!(group.shard.groups.streams(GROUP).is_none());
    assert_eq!(fetch(&mut group, None), Ok(vec![7]));
}

#[test]
fn a_shutdown_request_reaches_all_members_until_the_group_is_empty() {
    let mut group = table(2, &NO_DELAYS);
    group.add("a1");
    group.add("b1");
    group.run(2000);
    group.client("a1").shuts_down = true;
    group.leave("a1", -1);
    for name in ["b1", "c1"] {
        let client = group.heartbeat(name);
        assert_eq!(client.statuses(), [4]);
        assert!(client.detail().starts_with("Streams group member a1 encountered a fatal error"));
    }
    group.leave("b1", -1);
    group.leave("c1", -1);
    assert_eq!(group.heartbeat("a2").statuses(), [0; 0]);
}

#[test]
fn an_older_epoch_commits_only_the_tasks_that_the_member_had_then() {
    let mut group = table(2, &NO_DELAYS);
    let first = group.heartbeat("a1").epoch;
    group.add("b1");
    group.run(3000);
    let second = group.client("a1").epoch;
    group.leave("b1", -1);
    let third = group.heartbeat("a1").epoch;
    assert!(first < second && second < third);
    let stale = Err(ErrorCode::STALE_MEMBER_EPOCH);
    let cases: [(_, _, &[i32], _); 7] = [
        ("a1", third, &[0, 1], Ok(())),
        ("a1", first, &[0], Ok(())),
        ("a1", second, &[0, 1], stale),
        ("a1", first - 1, &[0], stale),
        ("a1", third + 1, &[0], stale),
        ("b1", second, &[1], Err(ErrorCode::UNKNOWN_MEMBER_ID)),
        ("", 0, &[0], Err(ErrorCode::UNKNOWN_MEMBER_ID)),
    ];
    for (member, epoch, partitions, expected) in cases {
        let request = commit(member, epoch, partitions, &group.image);
        assert_eq!(group.call(request.clone()).map(drop), expected, "{member} {epoch}");
        let context = Context { now: group.now, wall_ms: 0, image: &group.image, rng: &group.rng };
        let output = group.shard.handle_transactional(RequestId(0), Call::into_request(request), &context);
        assert_eq!(output.responses[0].1.clone().map(drop), expected, "{member} {epoch} in a transaction");
        assert_eq!(output.records.is_empty(), expected.is_err());
        output
            .records
            .iter()
            .for_each(|record| group.shard.apply_transactional(ProducerId(1), record).unwrap());
    }
    let old_version =
        CommitOffsets { supports_group_id_not_found: false, ..commit("a1", third, &[0], &group.image) };
    assert_eq!(group.call(old_version), Err(ErrorCode::UNSUPPORTED_VERSION));
    assert_eq!(fetch(&mut group, Some(("a1", second))), Err(ErrorCode::STALE_MEMBER_EPOCH));
}

#[test]
fn only_an_empty_group_can_be_reset_or_deleted() {
    let mut group = table(1, &NO_DELAYS);
    group.heartbeat("a1");
    let reset = commit("", -1, &[0], &group.image);
    let delete_offsets = DeleteOffsets { group: GROUP.into(), partitions: vec![("input".into(), 0)] };
    assert_eq!(group.call(reset.clone()), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(group.call(delete_offsets.clone()), Ok(vec![ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC]));
    assert_eq!(group.call(DeleteGroup { group: GROUP.into() }), Err(ErrorCode::NON_EMPTY_GROUP));
    group.wait(45_000);
    assert_eq!(group.group().state_name(), "Empty");
    assert_eq!(group.call(delete_offsets), Ok(vec![ErrorCode::NONE]));
    assert_eq!(group.call(reset), Ok(vec![ErrorCode::NONE]));
    assert_eq!(group.call(DeleteGroup { group: GROUP.into() }), Ok(()));
    assert!(group.log.values().all(|(_, record)| record.value.is_none()));
    assert_eq!(group.heartbeat("a1").last.error_code, ErrorCode::GROUP_ID_NOT_FOUND.0);
}

#[test]
fn the_configs_of_a_group_apply_at_once_within_the_limits_of_the_broker() {
    let mut group = table(1, &[NO_DELAYS[0], NO_DELAYS[1], ("max.standby.replicas", "1")]);
    for name in ["a1", "b1", "c1"] {
        group.heartbeat(name);
    }
    group.configure(&[
        ("num.standby.replicas", "2"),
        ("heartbeat.interval.ms", "6000"),
        ("session.timeout.ms", "99000"),
        ("task.offset.interval.ms", "1"),
        ("acceptable.recovery.lag", "5"),
    ]);
    group.run(2000);
    assert_eq!(group.owned(), ["a1: 0_0", "b1: (0_0)", "c1: "]);
    let last = &group.heartbeat("a1").last;
    assert_eq!(
        (last.heartbeat_interval_ms, last.task_offset_interval_ms, last.acceptable_recovery_lag),
        (6000, 15_000, 5)
    );
    group.wait(59_999);
    assert_eq!(group.group().size(), 1);
    group.wait(1);
    assert!(group.group().is_empty());
}
