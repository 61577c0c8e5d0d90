//! Cordons, and the commands that shrink a cluster to a list of brokers.

use quorate_tests::cluster::{Backend, Cluster, quorate};

/// Runs a command, and checks its success and a part of its output.
#[track_caller]
fn expect(bootstrap: &str, command: &str, is_ok: bool, part: &str) {
    let args: Vec<&str> = command.split(' ').chain(["-b", bootstrap]).collect();
    let out = quorate(&args, "");
    assert!(
        out.ok == is_ok && (out.stdout.contains(part) || out.stderr.contains(part)),
        "{command}: {out:#?}"
    );
}

#[test]
fn a_cluster_shrinks_to_the_kept_brokers_and_grows_again() {
    let extra =
        "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=2\ndefault.replication.factor=2\n";
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, extra);
    cluster.wait_ready();
    let at = cluster.node(1).address();
    let ok = |command, part| expect(&at, command, true, part);
    let fails = |command, part| expect(&at, command, false, part);
    let three_replicas = "topic create wide --replication-factor 3";
    cluster.create_topic("moved", 3, 2);
    ok("produce moved --partition 0 --value kept", "");

    ok("broker drain --keep 1,2,3,9 --check", "no broker to drain");
    ok("broker unregister --keep 1,2,3,9", "no broker to unregister");
    fails("broker drain --keep 1,2 --check", ", first moved-");
    fails("broker unregister --keep 1,2", ", first moved-");
    fails("broker drain --keep 1", "every other running broker");
    ok("broker drain --keep 1,2 --dry-run", " -> 0");
    // None of these has cordoned a broker.
    ok(three_replicas, "created");
    ok("topic delete wide", "");

    ok("broker drain --keep 1,2", "quorate broker uncordon 3");
    fails(three_replicas, "cordoned");
    expect_doctor(&at);
    // With nothing to move, another client's throttle stays.
    ok("topic alter moved --config leader.replication.throttled.replicas=*", "");
    ok("broker drain --keep 1,2 --throttle 1000", "broker 3 has no replicas");
    ok("topic configs moved", "*");
    // That of an interrupted drain does not.
    ok("topic alter moved --config leader.replication.throttled.replicas=0:3", "");
    ok("broker drain --keep 1,2 --throttle 1000", "broker 3 has no replicas");
    let configs = quorate(&["topic", "configs", "moved", "-b", &at], "");
    assert!(configs.ok && !configs.stdout.contains("0:3"), "{configs:#?}");
    fails("broker unregister --keep 1,2 --timeout 0", "broker 3 is still running");

    std::thread::scope(|threads| {
        threads.spawn(|| ok("broker unregister --keep 1,2 --timeout 60", "unregistered broker 3"));
        assert_eq!(cluster.node(3).terminate(), Some(0));
    });
    cluster.node(3).start();
    cluster.wait_ready();
    ok(three_replicas, "created");
    ok("consume moved", "kept");

    cluster.node(3).set("cordoned.log.dirs", "*");
    assert_eq!(cluster.node(3).terminate(), Some(0));
    ok("broker cordon 3", "no topic with more than 2 replicas");
    ok("broker drain --keep 1,2,3", "broker 3 is kept, but cordoned");
    // Without replicas it counts as removed, and returns.
    ok("topic delete wide", "");
    ok("broker drain --keep 1,2,3 --check", "broker 3 is kept, but cordoned");
    ok("broker drain --keep 1,2,3", "deleted the cordon");
    ok(three_replicas, "created");
    ok("broker cordon 3", "broker 3 is cordoned");
    ok("broker uncordon 3", "broker 3 is uncordoned");
    cluster.node(3).start();
    cluster.wait_ready();
    fails("broker uncordon 3", "cordoned by its config file");
}

fn expect_doctor(bootstrap: &str) {
    let out = quorate(&["doctor", bootstrap], "");
    assert!(out.ok && out.stdout.contains("broker 3 is cordoned"), "{out:#?}");
}
