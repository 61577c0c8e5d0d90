//! Brokers report an etcd that is almost full, full or unreachable, and still shut down quickly.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client};
use quorate_consensus::runtime::{Clock, Rng};
use quorate_tests::{
    cluster::{Cluster, http_get, quorate, wait_for},
    etcd::{EtcdServer, Release},
};

use super::brokers::{SHORT_LEASE, TIMEOUT, new_cluster, wait_for_messages};

/// Removes the controller role of a node.
fn configure_as_broker(cluster: &mut Cluster, id: u32) {
    let change = |line: &str| match line.split_once('=') {
        Some(("process.roles", _)) => "process.roles=broker\n".to_owned(),
        Some(("listeners", listeners)) => {
            let others = listeners.split(',').filter(|listener| !listener.starts_with("CONTROLLER"));
            format!("listeners={}\n", others.collect::<Vec<_>>().join(","))
        }
        _ => format!("{line}\n"),
    };
    cluster.node(id).configure(|text| text.lines().map(change).collect());
    // Removes it from the voters on all nodes.
    let others = |line: &str| match line.strip_prefix("controller.quorum.voters=") {
        Some(voters) => {
            let others = voters.split(',').filter(|voter| !voter.starts_with(&format!("{id}@")));
            format!("controller.quorum.voters={}\n", others.collect::<Vec<_>>().join(","))
        }
        None => format!("{line}\n"),
    };
    for of in cluster.ids() {
        cluster.node(of).configure(|text| text.lines().map(others).collect());
    }
}

fn stop_quickly(cluster: &mut Cluster, id: u32) {
    let begun = Clock::system().now();
    assert_eq!(cluster.node(id).terminate(), Some(0), "{}", cluster.node(id).log_tail());
    let took = Clock::system().now().since(begun);
    println!("node {id} stopped within {took:?}");
    assert!(took < Duration::from_secs(2), "node {id} took {took:?}: {}", cluster.node(id).log_tail());
}

#[test]
fn a_full_etcd_a_revoked_lease_and_an_unreachable_etcd_are_reported_and_delay_no_shutdown() {
    let mut etcd = EtcdServer::start();
    let backend = new_cluster(std::slice::from_ref(&etcd));
    // With the default lease, whose expiry would take longer than this test permits.
    let mut cluster = Cluster::prepare(2, &backend);
    configure_as_broker(&mut cluster, 2);
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let engine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut direct = engine.block_on(etcd.client());
    engine.block_on(direct.alarm(AlarmAction::Activate, AlarmType::Nospace, None)).unwrap();
    wait_for_messages(&mut cluster, 1, &["etcd is full (NOSPACE)"]);
    wait_for_metrics(&mut cluster, &["warning_percent 100"]);
    let bootstrap = cluster.node(1).address();
    let status = quorate(&["consensus", "status", "-b", &bootstrap], "");
    assert!(status.stdout.contains("etcdctl alarm disarm"), "{status:?}");
    let create = |seconds: &str| {
        let to = ["--bootstrap-server", bootstrap.as_str(), "--timeout", seconds];
        quorate(&[&["topic", "create", "t", "--replication-factor", "1"], to.as_slice()].concat(), "")
    };
    assert!(!create("2").ok);
    engine.block_on(direct.alarm(AlarmAction::Deactivate, AlarmType::Nospace, None)).unwrap();
    let created = create("30");
    assert!(created.ok || created.stderr.contains("exists"), "{created:?}");
    let leases = engine.block_on(direct.leases()).unwrap();
    for lease in leases.leases() {
        engine.block_on(direct.lease_revoke(lease.id())).unwrap();
    }
    wait_for_messages(&mut cluster, 1, &["etcd has ended the lease of this node"]);
    cluster.node(1).wait_ready();
    etcd.kill();
    // One node stops before the failure can be detected, the other after it.
    stop_quickly(&mut cluster, 2);
    wait_for_messages(&mut cluster, 1, &["unreachable"]);
    stop_quickly(&mut cluster, 1);
}

/// The quota of etcd in these tests.
const QUOTA_BYTES: i64 = 40 << 20;

/// Waits until the metrics of node 1 contain these lines.
fn wait_for_metrics(cluster: &mut Cluster, lines: &[&str]) {
    let port = cluster.node(1).http_port();
    for line in lines {
        let line = format!("quorate_consensus_store_{line}");
        wait_for(&line, TIMEOUT, || {
            let (_, page) = http_get(port, "/metrics").ok()?;
            page.lines().any(|have| have == line).then_some(())
        });
    }
}

/// Writes values until `percent` of the quota is used.
async fn fill(client: &mut Client, percent: i64) {
    while client.status().await.unwrap().db_size() * 100 < QUOTA_BYTES * percent {
        let key = format!("/other/{}", Rng::system().next_u64());
        client.put(key, vec![7; 200_000], None).await.unwrap();
    }
}

/// Fills an etcd with a quota of 40 MiB, compacts it, and checks the warnings of a broker.
fn test_quota_warning(release: Release, extra: &str) {
    // etcd updates its reported size with each batch.
    let arguments = ["--quota-backend-bytes", "41943040", "--backend-batch-limit", "1", "--unsafe-no-fsync"];
    let arguments = if release == Release::Oldest { &arguments[..4] } else { &arguments[..] };
    let etcd = EtcdServer::start_with(release, arguments);
    let backend = new_cluster(std::slice::from_ref(&etcd));
    let mut cluster = Cluster::start_with(1, &backend, &format!("{SHORT_LEASE}{extra}"));
    cluster.wait_ready();
    wait_for_metrics(&mut cluster, &["quota_bytes 41943040", "warning_percent 0"]);
    let engine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut direct = engine.block_on(etcd.client());
    engine.block_on(fill(&mut direct, 75));
    wait_for_metrics(&mut cluster, &["warning_percent 75"]);
    wait_for_messages(
        &mut cluster,
        1,
        &["of its quota of 40 MiB (7", "etcdctl defrag", "--quota-backend-bytes"],
    );
    engine.block_on(fill(&mut direct, 90));
    wait_for_metrics(&mut cluster, &["warning_percent 90"]);
    wait_for_messages(&mut cluster, 1, &["of its quota of 40 MiB (9"]);
    // etcd is not full yet. The remedy in the warning helps.
    cluster.create_topic("within-quota", 1, 1);
    engine.block_on(async {
        let gone =
            direct.delete("/other/", Some(etcd_client::DeleteOptions::new().with_prefix())).await.unwrap();
        // Without this option the compaction continues after the response, and the defragmentation may precede it.
        let physical = etcd_client::CompactionOptions::new().with_physical();
        direct.compact(gone.header().unwrap().revision(), Some(physical)).await.unwrap();
        direct.defragment().await.unwrap();
    });
    wait_for_metrics(&mut cluster, &["warning_percent 0"]);
}

#[test]
fn brokers_warn_before_the_quota_of_etcd_is_exceeded() {
    test_quota_warning(Release::Current, "");
}

#[test]
fn the_quota_of_an_old_etcd_is_configured() {
    test_quota_warning(Release::Oldest, "consensus.etcd.quota.bytes=41943040\n");
}
