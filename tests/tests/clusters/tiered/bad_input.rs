//! A bucket that cannot be used gets one message, and no record is deleted.

use std::{thread::sleep, time::Duration};

use quorate_tests::{
    cluster::{Cluster, quorate, wait_within},
    s3::{self, S3Proxy, S3Server},
};

use super::steps::*;

/// Fills a tiered topic in a cluster whose bucket is wrong for the `reason`.
#[track_caller]
fn start_and_assert_refusal(bucket: &str, reason: &str) -> Cluster {
    let mut cluster = start(bucket);
    client(&cluster, &format!("topic create orders --partitions 6 {TIERED}"));
    fill(&cluster, "orders", 0..200);
    assert_refusal(&mut cluster, reason);
    assert_eq!(offset(&cluster, "orders", EARLIEST_LOCAL), 0);
    assert_records(&cluster, "orders", 0..200);
    cluster
}

#[track_caller]
fn assert_refusal(cluster: &mut Cluster, reason: &str) {
    let is_reported = wait_within(TIMEOUT, || {
        let mut problems =
            node_tiers(cluster).into_iter().map(|node| node.bucket_problem.unwrap_or_default());
        problems.all(|problem| problem.contains(reason)).then_some(())
    });
    assert!(is_reported.is_some(), "{:?}\n{}", node_tiers(cluster), cluster.logs());
    // Several retries and checks of the retention.
    sleep(Duration::from_secs(3));
    for id in cluster.ids() {
        let log = cluster.node(id).log_tail();
        assert_eq!(log.lines().filter(|line| line.contains(reason)).count(), 1, "{log}");
        assert!(!log.contains(s3::SECRET_KEY), "{log}");
    }
    let doctor = quorate(&["doctor", &cluster.node(1).address()], "");
    assert!(!doctor.ok && (doctor.stdout.contains(reason) || doctor.stderr.contains(reason)), "{doctor:?}");
}

fn restart_with(cluster: &mut Cluster, key: &str, value: &str) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    for id in cluster.ids() {
        cluster.node(id).set(key, value);
        cluster.node(id).start();
    }
    cluster.wait_ready();
}

#[track_caller]
fn assert_tiering_begins(cluster: &mut Cluster) {
    wait_until_remote(cluster, "orders");
    assert_records(cluster, "orders", 0..200);
}

#[test]
fn an_endpoint_that_does_not_respond() {
    let server = S3Server::start();
    let proxy = S3Proxy::start(server.port());
    proxy.set_down(true);
    let mut cluster = start_and_assert_refusal(&s3::properties(proxy.port(), s3::BUCKET), "is unavailable");
    proxy.set_down(false);
    assert_tiering_begins(&mut cluster);
}

#[test]
fn a_bucket_that_does_not_exist() {
    let server = S3Server::start();
    let mut cluster = start_and_assert_refusal(&s3::properties(server.port(), "missing"), "NoSuchBucket");
    restart_with(&mut cluster, "quorate.tiered.url", &format!("s3://{}/cluster", s3::BUCKET));
    assert_tiering_begins(&mut cluster);
}

#[test]
fn a_wrong_secret_key() {
    let server = S3Server::start();
    let wrong = server.properties().replace(s3::SECRET_KEY, &format!("{}-2", s3::SECRET_KEY));
    let mut cluster = start_and_assert_refusal(&wrong, "SignatureDoesNotMatch");
    restart_with(&mut cluster, "quorate.tiered.s3.secret.access.key", s3::SECRET_KEY);
    assert_tiering_begins(&mut cluster);
}

#[test]
fn a_store_that_ignores_conditions() {
    let server = S3Server::start();
    let proxy = S3Proxy::start(server.port());
    proxy.strip_conditions(true);
    start_and_assert_refusal(&s3::properties(proxy.port(), s3::PUBLIC_BUCKET), "ignores If-");
    assert_eq!(proxy.take_traffic().count("PUT", "/topics/"), 0);
}

#[test]
fn the_prefix_of_another_cluster() {
    let server = S3Server::start();
    let mut owner = start(&server.properties());
    client(&owner, &format!("topic create orders {TIERED}"));
    fill(&owner, "orders", 0..200);
    wait_until_remote(&mut owner, "orders");
    wait_for_backups(&owner);
    owner.ids().into_iter().for_each(|id| owner.node(id).kill());
    let contents = || {
        let keys =
            server.objects().into_keys().filter(|key| !key.starts_with("probes/") && key != "challenge");
        Vec::from_iter(keys.map(|key| (server.get(&key), key)))
    };
    let before = contents();

    drop(start_and_assert_refusal(&server.properties(), "another cluster"));
    assert!(contents() == before);
}

#[test]
fn an_empty_prefix_in_place_of_the_one_with_the_records() {
    let server = S3Server::start();
    let mut cluster = start(&server.properties());
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..200);
    let end = wait_until_remote(&mut cluster, "orders");

    let url = |prefix| format!("s3://{}/{prefix}", s3::BUCKET);
    restart_with(&mut cluster, "quorate.tiered.url", &url("typo"));
    fill(&cluster, "orders", 200..360);
    assert_refusal(&mut cluster, "is not the bucket of this cluster");
    assert_eq!(offset(&cluster, "orders", EARLIEST), 0);
    for id in cluster.ids() {
        assert!(local_segments(&mut cluster, id, "orders")[0] <= end, "node {id}");
    }

    restart_with(&mut cluster, "quorate.tiered.url", &url("cluster"));
    assert!(wait_until_remote(&mut cluster, "orders") > end);
    assert_records(&cluster, "orders", 0..360);
}
