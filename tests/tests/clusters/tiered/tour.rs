//! The contract of the port, and the life of one cluster, on an S3 server.

use std::{fs, time::Duration};

use quorate_store::{StoreConfig, conformance};
use quorate_tests::{
    cluster::wait_for,
    migration::Side,
    s3::{self, S3Proxy, S3Server},
};

use super::steps::*;

#[tokio::test]
async fn the_server_and_the_adapter_pass_the_suite_of_the_port() {
    let server = S3Server::start();
    let (url, endpoint) =
        (format!("s3://{}/suite", s3::BUCKET), format!("http://127.0.0.1:{}", server.port()));
    let store =
        quorate_store::open(&StoreConfig::s3_with_keys(&url, &endpoint, s3::ACCESS_KEY, s3::SECRET_KEY));
    let store = store.unwrap();
    assert_eq!(conformance::run(&*store).await, Ok(()));
    assert_eq!(conformance::run_paging(&*store).await, Ok(()));
}

#[test]
fn a_cluster_loses_a_leader_during_an_upload_and_then_all_its_disks() {
    let server = S3Server::start();
    let proxy = S3Proxy::start(server.port());
    let mut cluster = start(&(s3::properties(proxy.port(), s3::BUCKET) + AUTHORIZER));
    client(&cluster, &format!("topic create orders {TIERED} --config max.message.bytes=999999"));
    client(&cluster, "topic create untiered");
    client(&cluster, "produce untiered --value lost");
    client(&cluster, "acl add alice --operation Read --topic orders");
    assert!(Side::of(&cluster).try_quorate("user create alice", "secret-of-alice\n").ok);
    fill(&cluster, "orders", 0..160);
    wait_until_remote(&mut cluster, "orders");

    let first = leader(&mut cluster, "orders");
    proxy.set_latency(Duration::from_millis(500));
    proxy.take_traffic();
    // The producer's batches decide where a segment ends, and 120 records are more than one.
    let mut next = 160;
    wait_for("an upload", TIMEOUT, || {
        if next < 280 {
            fill(&cluster, "orders", next..next + 40);
            next += 40;
        }
        (proxy.take_traffic().count("PUT", ".log") > 0).then_some(())
    });
    cluster.node(first).kill();
    proxy.set_latency(Duration::ZERO);
    cluster.node(first).start();
    fill(&cluster, "orders", next..300);
    cluster.wait_ready();
    let end = wait_until_remote(&mut cluster, "orders");
    assert_records(&cluster, "orders", 0..300);

    client(&cluster, "consume orders --group behind --max 70");
    client(&cluster, "consume orders --group ahead --max 300");
    wait_for_backups(&cluster);
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    cluster.ids().into_iter().for_each(|id| fs::remove_dir_all(cluster.node(id).data()).unwrap());
    let plan = restore_from_bucket(&mut cluster);
    assert!(plan.contains("untiered"), "{plan}");

    assert_eq!(offset(&cluster, "orders", LATEST), end);
    assert_eq!(offset(&cluster, "untiered", LATEST), 0);
    fill(&cluster, "orders", end..end + 120);
    assert_records(&cluster, "orders", 0..end + 120);
    assert_eq!(["behind", "ahead"].map(|group| next_of_group(&cluster, "orders", group)), [70, end]);
    assert!(client(&cluster, "topic configs orders").contains("999999"));
    assert!(client(&cluster, "acl list").contains("alice"));
    assert!(!client(&cluster, "user list").contains("alice"));
    // The pause of retention after a restore keeps the uploaded segments on the disks too.
    assert!(wait_for_uploads(&mut cluster, "orders") > end);
}
