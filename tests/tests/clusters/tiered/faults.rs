//! Failures of the S3 server, of leaders, of disks and of the controller quorum.

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_consensus::runtime::Rng;
use quorate_tests::{
    clients::kcat_produce,
    cluster::{Cluster, wait_for, wait_within},
    history::{PARTITIONS, check_history},
    migration::Side,
    s3::{self, S3Proxy, S3Server},
};

use super::steps::*;
use crate::histories::{inject_faults, seed};

/// Waits until the bucket has no segment that the manifests lack.
fn wait_for_sweep(cluster: &Cluster, server: &S3Server) {
    let mut counts = [0; 3];
    let is_swept = wait_within(TIMEOUT, || {
        sleep(Duration::from_millis(200));
        let objects = server.objects();
        let count = |suffix| objects.keys().filter(|key| key.ends_with(suffix)).count() as u64;
        let listed = node_tiers(cluster).iter().map(|node| node.usage.remote_segments).sum();
        counts = [listed, count(".log"), count(".meta")];
        (counts == [listed; 3]).then_some(())
    });
    assert!(is_swept.is_some(), "listed, .log and .meta: {counts:?}\n{}", cluster.logs());
}

#[test]
fn no_acknowledged_record_is_lost_while_the_server_and_leaders_are_killed() {
    let (seed, mut server) = (seed(), S3Server::start());
    println!("REPRODUCE: HISTORY_SEED={seed}");
    let proxy = S3Proxy::start(server.port());
    // Some upload is nearly always in progress.
    proxy.set_latency(Duration::from_millis(60));
    let mut cluster = start(&s3::properties(proxy.port(), s3::BUCKET));
    client(
        &cluster,
        &format!("topic create history --partitions {PARTITIONS} {TIERED} --config segment.ms=500"),
    );
    let acknowledged = check_history(&mut cluster, "tiered", 60, |cluster| {
        let until = Instant::now() + Duration::from_secs(50);
        let faults = std::thread::scope(|threads| {
            threads.spawn(|| {
                sleep(Duration::from_secs(12));
                server.kill();
                server.restart();
            });
            inject_faults(cluster, "history", &Rng::seeded(seed), until)
        });
        wait_for("local deletions", TIMEOUT, || {
            (offset(cluster, "history", EARLIEST_LOCAL) > 0).then_some(())
        });
        faults
    });
    assert!(acknowledged > 1_000, "only {acknowledged} records were acknowledged");
    wait_until_remote(&mut cluster, "history");
    wait_for_sweep(&cluster, &server);
}

#[test]
fn a_multipart_upload_is_repeated_after_the_kill_of_the_server_and_of_the_leader() {
    let mut server = S3Server::start();
    let proxy = S3Proxy::start(server.port());
    let mut cluster = start(&s3::properties(proxy.port(), s3::BUCKET));
    client(&cluster, &format!("topic create large {TIERED} --config segment.bytes=20000000"));
    let fill_until_second_part = |cluster: &Cluster, numbers| {
        proxy.set_latency(Duration::from_secs(1));
        proxy.take_traffic();
        fill_in_bulk(cluster, "large", numbers);
        wait_for("a part", TIMEOUT, || (proxy.take_traffic().count("PUT", "partNumber=2") > 0).then_some(()));
        proxy.set_latency(Duration::ZERO);
    };
    fill_until_second_part(&cluster, 0..2100);
    server.kill();
    assert_eq!(offset(&cluster, "large", EARLIEST_LOCAL), 0);
    server.restart();
    let end = wait_until_remote(&mut cluster, "large");

    let first = leader(&mut cluster, "large");
    fill_until_second_part(&cluster, 2100..4200);
    cluster.node(first).kill();
    assert!(wait_until_remote(&mut cluster, "large") > end);
    assert_records(&cluster, "large", 0..4200);
    wait_for_sweep(&cluster, &server);
}

#[test]
fn producers_and_local_consumers_continue_while_the_bucket_is_down() {
    let server = S3Server::start();
    let proxy = S3Proxy::start(server.port());
    let mut cluster = start(&s3::properties(proxy.port(), s3::BUCKET));
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..200);
    let end = wait_until_remote(&mut cluster, "orders");

    proxy.set_down(true);
    fill(&cluster, "orders", 200..400);
    let is_reported =
        || node_tiers(&cluster).iter().any(|node| node.bucket_problem.is_some() && node.usage.lag_bytes > 0);
    wait_for("the report of the outage", TIMEOUT, || is_reported().then_some(()));
    let remote = Side::of(&cluster).try_quorate("consume orders --timeout 5", "");
    assert!(!remote.ok && remote.stdout.is_empty(), "{}", remote.stderr);

    // The next leader cannot read the manifest, and serves its local log.
    let first = leader(&mut cluster, "orders");
    cluster.node(first).kill();
    fill(&cluster, "orders", 400..440);
    let local: String = (end..440).map(|number| value(number) + "\n").collect();
    assert!(client(&cluster, &format!("consume orders --offset {end}")) == local);
    assert_eq!(offset(&cluster, "orders", EARLIEST), 0);

    proxy.set_down(false);
    assert!(wait_until_remote(&mut cluster, "orders") > 300);
    assert_records(&cluster, "orders", 0..440);
}

#[test]
fn uploads_reads_and_deletions_continue_without_a_controller() {
    let server = S3Server::start();
    let mut cluster = start_apart(&server.properties());
    client(&cluster, &format!("topic create orders {TIERED} --config retention.bytes=3000000"));
    fill(&cluster, "orders", 0..120);
    wait_until_remote(&mut cluster, "orders");

    cluster.node(1).kill();
    // A new idempotent producer could need the controller for its id.
    for first in (120..600).step_by(40) {
        let lines: String = (first..first + 40).map(|number| value(number) + "\n").collect();
        kcat_produce(&cluster.bootstrap(), "orders", 0, &[], &lines);
    }
    let end = wait_until_remote(&mut cluster, "orders");
    // The retention leaves 300 records, and the rest of their first segment.
    let start = wait_for("the retention", TIMEOUT, || {
        Some(offset(&cluster, "orders", EARLIEST)).filter(|start| *start > 200)
    });
    assert!(start <= 302 && start < end, "{start}..{end}");
    assert_records(&cluster, "orders", start..600);
    wait_for_sweep(&cluster, &server);
}

#[test]
fn a_replaced_replica_copies_only_the_tail_and_leads_the_whole_log() {
    let server = S3Server::start();
    let mut cluster = start_apart(&server.properties());
    // The leader keeps all segments.
    client(&cluster, "topic create orders --config remote.storage.enable=true");
    fill(&cluster, "orders", 0..440);
    let (end, first) = (wait_for_uploads(&mut cluster, "orders"), leader(&mut cluster, "orders"));
    let (replaced, epoch) = (5 - first, list_offset(&cluster, "orders", EARLIEST).leader_epoch);

    cluster.node(replaced).terminate();
    fs::remove_dir_all(cluster.node(replaced).data()).unwrap();
    cluster.node(replaced).start();
    cluster.wait_ready();
    Side::of(&cluster).await_output(&format!("broker can-stop {first}"), "can stop");
    assert_eq!(local_segments(&mut cluster, replaced, "orders"), [end]);

    cluster.node(first).terminate();
    assert_eq!(leader(&mut cluster, "orders"), replaced);
    let earliest = list_offset(&cluster, "orders", EARLIEST);
    assert_eq!((earliest.offset, earliest.leader_epoch), (0, epoch));
    assert_records(&cluster, "orders", 0..440);
}

#[test]
fn an_unclean_leader_continues_at_the_end_of_the_bucket() {
    let server = S3Server::start();
    let mut cluster = start_apart(&server.properties());
    client(&cluster, &format!("topic create orders {TIERED} --config unclean.leader.election.enable=true"));
    fill(&cluster, "orders", 0..40);
    let first = leader(&mut cluster, "orders");
    cluster.node(5 - first).terminate();
    fill(&cluster, "orders", 40..280);
    let end = wait_until_remote(&mut cluster, "orders");

    cluster.node(first).kill();
    cluster.node(5 - first).start();
    assert_eq!(offset(&cluster, "orders", LATEST), end);
    fill(&cluster, "orders", end..end + 120);
    cluster.node(first).start();
    cluster.wait_ready();
    Side::of(&cluster).await_output(&format!("broker can-stop {}", 5 - first), "can stop");
    cluster.node(5 - first).terminate();
    assert_records(&cluster, "orders", 0..end + 120);
}
