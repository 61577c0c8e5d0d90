//! `quorate doctor` on healthy clusters, and on the usual failures.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    cluster::{Backend, Cluster, Output, binary, free_ports, program, quorate, run, wait_for, wait_within},
    kafka::Kafka,
};
use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(120);
const SMALL_GROUPS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n";

fn started(count: u32, configs: &str) -> Cluster {
    let configs = format!("{SMALL_GROUPS}offsets.topic.replication.factor={count}\n{configs}");
    let mut cluster = Cluster::start_with(count, &Backend::Raftrs, &configs);
    cluster.wait_ready();
    cluster
}

/// Repeats the command until its output contains `expected`: changes of a cluster take time.
pub(crate) fn doctor_until(address: &str, expected: &str) -> Output {
    let mut last = None;
    let found = wait_within(TIMEOUT, || {
        last = Some(quorate(&["doctor", address], ""));
        last.take_if(|out| out.stdout.contains(expected))
    });
    found.unwrap_or_else(|| panic!("'{expected}' is missing in {last:#?}"))
}

fn assert_failure(out: &Output, check: &str, remedy: &str) {
    assert!(!out.ok && out.stderr.contains(&format!("'{check}' has failed")), "{out:#?}");
    assert!(out.stdout.lines().any(|line| line.starts_with("remedy") && line.contains(remedy)), "{out:#?}");
}

fn wait_until_clean(address: &str) {
    for kind in ["topic", "group"] {
        wait_for(&format!("the deletion of the test {kind}"), TIMEOUT, || {
            let out = quorate(&[kind, "list", "-b", address], "");
            (out.ok && !out.stdout.contains("doctor")).then_some(())
        });
    }
}

#[test]
fn a_cluster_passes_until_a_partition_has_too_few_in_sync_replicas() {
    let mut cluster = started(3, "");
    let address = cluster.node(1).address();
    assert!(doctor_until(&address, "3 brokers within").ok);
    let with_flag = quorate(&["doctor", "-b", &cluster.bootstrap()], "");
    assert!(with_flag.ok && with_flag.stdout.contains(&format!("connection  {address}")), "{with_flag:#?}");
    wait_until_clean(&address);

    assert!(
        quorate(&["topic", "create", "strict", "--config", "min.insync.replicas=3", "-b", &address], "").ok
    );
    cluster.node(3).terminate();
    let out = doctor_until(&address, "strict-0 rejects acks=all: it has 2 in-sync replicas");
    assert_failure(&out, "partitions", "start broker 3");

    assert!(quorate(&["topic", "delete", "strict", "-b", &address], "").ok);
    let out = doctor_until(&address, "2 brokers within");
    assert!(out.ok && out.stdout.contains("warning  partitions"), "{out:#?}");
    assert!(out.stdout.contains("broker 3 is not running"), "{out:#?}");
    doctor_until(&address, "has no contact with voter 3");

    let out = quorate(&["broker", "unregister", "3", "-b", &address], "");
    assert!(out.stdout.contains("run 'quorate broker drain 3'"), "{out:#?}");
    doctor_until(&address, "broker 3 has replicas and is not registered");
}

#[test]
fn a_sole_replica_that_is_out_of_service_is_found() {
    let mut cluster = started(1, "");
    let address = cluster.bootstrap();
    for value in ["first", "second"] {
        assert!(quorate(&["produce", "sole", "-b", &address], value).ok);
    }
    cluster.node(1).terminate();
    let segment = cluster.node(1).data().join("sole-0/00000000000000000000.log");
    std::fs::write(segment, [0; 200]).expect("the segment");
    cluster.node(1).start();
    assert_failure(&doctor_until(&address, "topic 'sole'"), "partitions", "damaged");
}

#[test]
fn apache_kafka_passes() {
    let kafka = Kafka::start(1, SMALL_GROUPS);
    assert!(doctor_until(&kafka.bootstrap(), "1 broker within").ok);
    wait_until_clean(&kafka.bootstrap());
}

#[test]
fn ports_without_a_working_broker_are_distinguished() {
    let mut cluster = Cluster::prepare(2, &Backend::Raftrs);
    let node = cluster.node(1);
    assert_failure(&doctor_until(&node.address(), "refused"), "connection", "start the broker");
    node.start();
    assert_failure(&doctor_until(&node.address(), "has not joined"), "metadata", "controller.quorum.voters");
    for (port, finding) in
        [(node.http_port(), "does not respond in Kafka's"), (node.port() + 1, "controller listener")]
    {
        assert_failure(
            &doctor_until(&format!("127.0.0.1:{port}"), finding),
            "protocol",
            "listener for clients",
        );
    }
}

#[test]
fn a_wrong_advertised_address_is_found_even_if_a_broker_responds_there() {
    let (mut cluster, other) = (started(2, ""), started(1, ""));
    let address = cluster.node(1).address();
    for (advertised, finding) in [
        (format!("127.0.0.1:{}", free_ports(1)), "cannot connect"),
        (address.clone(), "another broker"),
        (other.bootstrap(), "a broker of another cluster"),
    ] {
        let node = cluster.node(2);
        node.kill();
        node.set("advertised.listeners", &format!("PLAINTEXT://{advertised}"));
        node.start();
        let out = doctor_until(&address, &format!("broker 2 advertises {advertised}: {finding}"));
        assert_failure(&out, "addresses", "advertised.listeners");
    }
}

#[test]
fn a_leader_without_the_listener_is_not_taken_for_a_stopped_one() {
    let mut cluster = started(2, "");
    let create = ["topic", "create", "both", "--partitions", "2", "--replication-factor", "1", "-b"];
    assert!(quorate(&[&create[..], &[&cluster.bootstrap()]].concat(), "").ok);
    let external = format!("127.0.0.1:{}", free_ports(1));
    let node = cluster.node(1);
    node.terminate();
    node.configure(|text| {
        text.replace("\nlisteners=", &format!("\nlisteners=EXTERNAL://{external},"))
            .replace("protocol.map=", "protocol.map=EXTERNAL:PLAINTEXT,")
    });
    node.start();
    assert_failure(&doctor_until(&external, "broker 2 has no listener"), "partitions", "every broker");
    let drain = quorate(&["broker", "drain", "2", "-b", &external], "");
    assert!(!drain.ok && drain.stderr.contains("broker 2 has no listener"), "{drain:#?}");
}

#[test]
fn a_full_disk_is_named() {
    let cluster =
        Cluster::start_with(1, &Backend::Raftrs, &format!("quorate.log.reserve.bytes={}", 1_u64 << 60));
    assert_failure(&doctor_until(&cluster.bootstrap(), "data of broker 1 is full"), "disks", "retention");
}

#[test]
fn clock_skew_is_found_in_both_directions() {
    let cluster = started(1, "");
    for (offset, finding) in [("+2h", "s behind the clock"), ("-2h", "s ahead of the clock")] {
        let mut command = program("faketime");
        command.args(["-m", "--exclude-monotonic", "-f", offset]).arg(binary());
        let out = run(command.args(["doctor", &cluster.bootstrap()]), "", TIMEOUT);
        assert_failure(&out, "clocks", "NTP");
        assert!(out.stdout.contains(finding), "{out:#?}");
    }
    wait_until_clean(&cluster.bootstrap());
}

#[test]
fn an_interrupted_run_deletes_its_topic_and_group() {
    let cluster = started(1, "group.initial.rebalance.delay.ms=3000");
    let mut command = Command::new(binary());
    let mut doctor = command.args(["doctor", &cluster.bootstrap()]).stdout(Stdio::piped()).spawn().unwrap();
    assert!(
        BufReader::new(doctor.stdout.take().unwrap()).lines().any(|line| line.unwrap().contains("fetch"))
    );
    kill_process(Pid::from_child(&doctor), Signal::INT).unwrap();
    doctor.wait().unwrap();
    wait_until_clean(&cluster.bootstrap());
}

#[test]
fn too_few_brokers_for_the_offsets_topic_are_found() {
    let cluster = started(1, "offsets.topic.replication.factor=3");
    let out = quorate(&["doctor", &cluster.bootstrap(), "--timeout", "5"], "");
    assert_failure(&out, "group", "offsets.topic.replication.factor");
    wait_until_clean(&cluster.bootstrap());
}

#[test]
fn no_topic_is_created_if_it_cannot_be_deleted() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "");
    cluster.node(1).set("delete.topic.enable", "false");
    (1..=2).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    assert!(doctor_until(&cluster.bootstrap(), "skipped").ok);
    wait_until_clean(&cluster.bootstrap());
}

#[test]
fn the_replication_factor_of_a_dedicated_controller_counts() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "");
    cluster.node(1).set("default.replication.factor", "3");
    cluster.node(2).set("default.replication.factor", "1");
    (1..=2).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    doctor_until(&cluster.bootstrap(), "1 running broker, fewer than default.replication.factor");
}

#[test]
fn a_voter_with_another_replication_factor_is_named() {
    let mut cluster = Cluster::prepare(3, &Backend::Raftrs);
    for (node, replicas) in (1..).zip(["3", "3", "1"]) {
        cluster.node(node).set("default.replication.factor", replicas);
        cluster.node(node).start();
    }
    doctor_until(&cluster.node(1).address(), "default.replication.factor is 3 on node 1 and 1 on node 3");
}

#[test]
fn a_cluster_passes_whose_groups_exclude_the_default_session_timeout() {
    for limit in ["group.min.session.timeout.ms=60000\n", "group.max.session.timeout.ms=30000\n"] {
        let cluster = started(1, limit);
        assert!(doctor_until(&cluster.bootstrap(), "joined and committed").ok);
    }
}
