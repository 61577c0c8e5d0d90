//! The commands, `/readyz` and the metrics of a node whose bucket is a directory.

use std::fs;

use quorate_tests::cluster::{Backend, Cluster, Output, http_get, quorate, wait_for, wait_within};

use super::{TIMEOUT, series::Scrape};
use crate::doctor::doctor_until;

const CONFIGS: &str = "log.retention.check.interval.ms=100\nquorate.tiered.segment.ms=100\n\
                       group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n\
                       offsets.topic.replication.factor=1\n";

fn run(cluster: &Cluster, command: &str, input: &str) -> String {
    let out = cluster.quorate(&Vec::from_iter(command.split(' ')), input);
    assert!(out.ok, "{command}: {out:#?}");
    out.stdout
}

fn describe_until(cluster: &Cluster, expected: &str) -> String {
    let mut last = String::new();
    let found = wait_within(TIMEOUT, || {
        last = run(cluster, "topic describe events", "");
        last.contains(expected).then_some(())
    });
    assert!(found.is_some(), "'{expected}' is missing in {last}{}", cluster.logs());
    last
}

fn offset(cluster: &Cluster, time: &str) -> String {
    let address = cluster.bootstrap();
    let command = format!("tool kafka-get-offsets --bootstrap-server {address} --topic events --time {time}");
    let Output { stdout, stderr, .. } = quorate(&Vec::from_iter(command.split(' ')), "");
    stdout + &stderr
}

#[test]
fn both_tiers_and_an_outage_of_the_bucket_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, moved) = (directory.path().join("bucket"), directory.path().join("moved"));
    fs::create_dir(&bucket).unwrap();
    let configs = format!("{CONFIGS}quorate.tiered.url=file://{}\n", bucket.display());
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &configs);
    cluster.wait_ready();
    let (address, port) = (cluster.bootstrap(), cluster.node(1).http_port());
    let metric = |selector: &str| Scrape::of(&[port], "/metrics").sum(selector);
    run(&cluster, "topic create plain", "");
    run(
        &cluster,
        "topic create events --config remote.storage.enable=true --config local.retention.ms=1",
        "",
    );
    run(&cluster, "produce events", "a\nb\nc\n");

    let described = describe_until(&cluster, "log start 0  local start 3  tiered end 3  local 0 B");
    let size = metric(r#"kafka_server_brokertopicmetrics_remotelogsizebytes{topic="events"}"#);
    assert!(
        size > 0.0 && described.contains(&format!("  tiered  local 0 B  remote {size} B")),
        "{described}"
    );
    assert_eq!(run(&cluster, "topic describe plain", "").lines().count(), 2);
    let times = ["earliest", "earliest-local", "latest-tiered"];
    assert_eq!(times.map(|time| offset(&cluster, time)), [0, 3, 2].map(|at| format!("events:0:{at}\n")));
    assert_eq!(run(&cluster, "consume events", ""), "a\nb\nc\n");
    for name in ["remotecopybytes", "remotefetchbytes"] {
        assert!(metric(&format!("kafka_server_brokertopicmetrics_{name}_total")) >= size, "{name}");
    }
    let healthy =
        doctor_until(&address, &format!("ok       tiering     1 tiered topic with {size} B in the"));
    assert!(healthy.ok && metric("quorate_bucket_available") > 0.0, "{healthy:#?}");

    fs::rename(&bucket, &moved).unwrap();
    run(&cluster, "produce events", "d\n");
    assert_eq!(offset(&cluster, "earliest-pending-upload"), "events:0:3\n");
    let location = bucket.display().to_string();
    let warned = || http_get(port, "/readyz").ok().filter(|(_, body)| body.contains(&location));
    assert_eq!(wait_for("a warning about the bucket", TIMEOUT, warned).0, 200);
    let failed = doctor_until(&address, "see QuorateBucketUnavailable");
    assert!(!failed.ok && failed.stdout.contains(&location), "{failed:#?}");
    assert!(metric("quorate_bucket_available") < 1.0 && metric("quorate_tiered_pending_bytes") > 0.0);

    fs::rename(&moved, &bucket).unwrap();
    describe_until(&cluster, "tiered end 4");
    assert!(run(&cluster, "topic delete events", "").contains("quorate topic restore events"));
    assert_eq!(run(&cluster, "topic delete plain", ""), "deleted topic 'plain'\n");
}
