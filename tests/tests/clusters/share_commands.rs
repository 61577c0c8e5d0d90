//! `quorate consume --share`, and `quorate group` with share groups and streams groups.

use std::time::Duration;

use quorate_core::protocol::{
    bodies::{
        StreamsGroupHeartbeatRequest,
        streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology},
        text,
    },
    errors::ErrorCode,
};
use quorate_tests::cluster::{Backend, Cluster, http_get, wait_for};

use super::{
    group_commands::{Consumer, fail, partition, run_on, succeed},
    group_failover::call,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const EXTRA: &str = "offsets.topic.num.partitions=3\nshare.coordinator.state.topic.num.partitions=3\n\
                     group.streams.initial.rebalance.delay.ms=0\n";

/// Has the topic `jobs` with one partition.
fn start(nodes: u32) -> Cluster {
    let mut cluster = Cluster::start_with(
        nodes,
        &Backend::Raftrs,
        &format!("{EXTRA}offsets.topic.replication.factor={nodes}\n"),
    );
    cluster.wait_ready();
    cluster.create_topic("jobs", 1, nodes);
    cluster
}

fn describe_until(cluster: &Cluster, group: &str, expected: &str) -> String {
    wait_for(expected, TIMEOUT, || {
        Some(run_on(cluster, &format!("group describe {group}"), "").stdout)
            .filter(|text| text.contains(expected))
    })
}

fn wait_for_metric(cluster: &mut Cluster, line: &str) {
    let port = cluster.node(1).http_port();
    wait_for(line, TIMEOUT, || {
        http_get(port, "/metrics").ok()?.1.lines().any(|have| have == line).then_some(())
    });
}

#[test]
fn a_queue_is_consumed_described_reset_and_deleted() {
    let mut cluster = start(1);
    succeed(&cluster, "produce jobs", "a\nb\nc\nd\n");
    let late = run_on(&cluster, "consume jobs --share late", "");
    assert!(late.ok && late.stdout.is_empty() && late.stderr.contains("--from-beginning"), "{late:?}");
    // More commands than the delivery count limit: each acquires only its own record of the batch.
    let configure = "tool kafka-configs --alter --group q --add-config share.delivery.count.limit=2";
    succeed(&cluster, configure, "");
    for expected in ["a\n", "b\n", "c\n"] {
        assert_eq!(succeed(&cluster, "consume jobs --share q --from-beginning --max 1", ""), expected);
    }
    let described = succeed(&cluster, "group describe q", "");
    assert!(described.starts_with("q  type share  state Empty  "), "{described}");
    assert!(described.contains("0 members  lag 1\n") && described.contains("START OFFSET"), "{described}");
    wait_for_metric(&mut cluster, r#"quorate_share_group_lag{group="q",topic="jobs"} 1"#);
    assert_eq!(succeed(&cluster, "consume jobs --share q", ""), "d\n");

    succeed(&cluster, "group reset-offsets q --all-topics --to-offset 2 --execute", "");
    assert_eq!(partition(&succeed(&cluster, "group describe q", ""), "jobs", 0), ["2", "4", "2"]);
    assert_eq!(succeed(&cluster, "consume jobs --share q", ""), "c\nd\n");
    assert!(fail(&cluster, "group reset-offsets q --all-topics --shift-by 1").contains("cannot be shifted"));
    let created =
        succeed(&cluster, "group reset-offsets new --share --topic jobs --to-offset 3 --execute", "");
    assert_eq!(partition(&created, "jobs", 0), ["not started", "3"]);
    assert_eq!(succeed(&cluster, "consume jobs --share new", ""), "d\n");

    succeed(&cluster, "group reset-offsets classic --topic jobs --to-earliest --execute", "");
    for refused in [
        "consume jobs --share classic",
        "consume jobs --share classic --from-beginning",
        "group reset-offsets classic --share --topic jobs --to-latest",
    ] {
        assert!(fail(&cluster, refused).contains("not a share group"), "{refused}");
    }
    assert!(fail(&cluster, "consume jobs --group q").contains("is a share group: read with --share"));
    for flag in ["--group g", "--partition 0", "--offset 1", "--isolation read_committed"] {
        assert!(
            fail(&cluster, &format!("consume jobs --share q {flag}")).contains("cannot be used with"),
            "{flag}"
        );
    }
    let listed = succeed(&cluster, "group list --details", "");
    assert!(listed.lines().any(|line| line.split_whitespace().eq(["q", "Empty", "share"])), "{listed}");
    assert_eq!(succeed(&cluster, "tool kafka-consumer-groups --list", ""), "classic\n");
    succeed(&cluster, "group delete q new late", "");
    assert_eq!(succeed(&cluster, "group list", ""), "classic\n");
}

#[test]
fn records_that_a_blocked_or_closed_output_has_not_taken_are_delivered_again() {
    let mut cluster = start(1);
    // Much more than a pipe holds.
    let lines: String = (0..400).map(|number| format!("{number:0999}\n")).collect();
    succeed(&cluster, "produce jobs", &lines);
    let mut blocked = Consumer::start(&cluster, "consume jobs --share q --from-beginning --follow");
    blocked.wait_for_output();
    let described = succeed(&cluster, "group describe q", "");
    assert!(described.contains("1 member") && described.contains("  jobs:0\n"), "{described}");
    for refused in ["group reset-offsets q --topic jobs --to-latest --execute", "group delete q"] {
        assert!(fail(&cluster, refused).contains("group 'q' has members"), "{refused}");
    }
    let port = cluster.node(1).http_port();
    wait_for("renewed locks", TIMEOUT, || {
        let page = http_get(port, "/metrics").ok()?.1;
        let prefix = r#"quorate_share_acknowledgements_total{type="renew"} "#;
        page.lines().filter_map(|line| line.strip_prefix(prefix)).any(|count| count != "0").then_some(())
    });
    let first = format!("0{}", blocked.interrupt());
    assert!(first.len() < lines.len());
    let closed = Consumer::start(&cluster, "consume jobs --share q --follow");
    closed.close_output();
    assert!(succeed(&cluster, "group describe q", "").contains("state Empty"));
    assert!(first + &succeed(&cluster, "consume jobs --share q", "") == lines, "each record is printed once");
}

#[test]
fn a_member_continues_after_its_leader_is_killed() {
    let mut cluster = start(3);
    succeed(&cluster, "produce jobs", "before\n");
    let consumer = Consumer::start(&cluster, "consume jobs --share q --from-beginning --follow --timeout 60");
    describe_until(&cluster, "q", "1 member  lag 0");
    let leader = cluster.leaders("jobs")[0];
    cluster.node(u32::try_from(leader).expect("a leader")).kill();
    succeed(&cluster, "produce jobs --timeout 60", "after\n");
    describe_until(&cluster, "q", "1 member  lag 0");
    assert_eq!(consumer.interrupt(), "before\nafter\n");
}

#[test]
fn a_streams_group_shows_missing_topics_tasks_and_offsets() {
    let mut cluster = start(1);
    let part = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![text("words")])
        .with_state_changelog_topics(vec![TopicInfo::default().with_name(text("app-counts-changelog"))]);
    let leave = StreamsGroupHeartbeatRequest::default().with_group_id(text("app")).with_member_id(text("m"));
    let join = leave
        .clone()
        .with_rebalance_timeout_ms(60_000)
        .with_process_id(Some(text("p")))
        .with_topology(Some(Topology::default().with_subtopologies(vec![part])))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()));
    let heartbeat = |cluster: &Cluster, request: &StreamsGroupHeartbeatRequest| {
        let response = call(cluster, request, |response| response.error_code);
        assert_eq!(ErrorCode(response.error_code), ErrorCode::NONE);
        response.active_tasks.is_some_and(|tasks| !tasks.is_empty())
    };
    // Creates the topic of the coordinators.
    assert!(fail(&cluster, "group describe app").contains("unknown group"));
    heartbeat(&cluster, &join);
    let waiting = describe_until(&cluster, "app", "app  type streams  state NotReady");
    assert!(waiting.contains("missing topics: app-counts-changelog words\n"), "{waiting}");
    let metric = r#"kafka_server_group_coordinator_metrics_streams_group_count{state="NotReady"} 1"#;
    wait_for_metric(&mut cluster, metric);

    cluster.create_topic("words", 2, 1);
    succeed(&cluster, "produce words --partition 0", "a\nb\n");
    wait_for("tasks", TIMEOUT, || heartbeat(&cluster, &join).then_some(()));
    let running = succeed(&cluster, "group describe app", "");
    let has_row =
        |end: &[&str]| running.lines().any(|line| Vec::from_iter(line.split_whitespace()).ends_with(end));
    assert!(has_row(&["p", "0:0,1", "none"]), "{running}");
    assert!(has_row(&["0", "words", "none", "app-counts-changelog"]), "{running}");
    assert_eq!(partition(&running, "words", 0), ["never committed", "2", "unknown"]);

    let reset = "group reset-offsets app --topic words --to-earliest --execute";
    assert!(fail(&cluster, reset).contains("has members"));
    heartbeat(&cluster, &leave.with_member_epoch(-1));
    succeed(&cluster, reset, "");
    assert_eq!(partition(&describe_until(&cluster, "app", "type streams"), "words", 0), ["0", "2", "2"]);
    assert_eq!(succeed(&cluster, "tool kafka-consumer-groups --list", ""), "");
    assert!(
        succeed(&cluster, "group delete-offsets app --all-topics --yes", "").contains("deleted 2 offsets")
    );
    assert!(fail(&cluster, "group delete-offsets app --all-topics --yes").contains("has no offset"));
    assert_eq!(succeed(&cluster, "group delete app", ""), "deleted group 'app'\n");
}
