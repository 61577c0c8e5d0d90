//! Without an active controller, records can be produced and consumed while the in-sync replicas run. Requests that change the
//! metadata fail with a retriable error. The cluster recovers without an operator.

use std::{fs::File, path::Path, time::Duration};

use quorate_checker::{ProduceResult, longest_gap};
use quorate_conformance::proxy::{Proxy, Traffic};
use quorate_tests::{
    backend::example_plugin_cluster,
    clients::{Client, Record},
    cluster::{Backend, Cluster, Output, api_versions, http_get, quorate, run, wait_for, wait_within},
    etcd::EtcdServer,
};
use rustix::fs::{FlockOperation, flock};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Removes stopped followers from the ISR quickly.
const SHORT_LAG: &str = "replica.lag.time.max.ms=1000\n";

/// Produces with new idempotent clients and acks=all. Returns the result of each record.
fn produce(cluster: &Cluster, seconds: u32) -> Vec<ProduceResult> {
    let mut command = cluster.client(Client::Go);
    command.args(["workload", &cluster.bootstrap(), "steady", "1", &seconds.to_string()]);
    let out = run(&mut command, "", Duration::from_secs(u64::from(seconds)) + TIMEOUT * 2);
    assert!(out.ok, "{}\n{}", out.stderr, cluster.logs());
    out.stdout.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn consume(cluster: &Cluster, bootstrap: &str, count: usize) -> Vec<Record> {
    Client::Go.consume_with(cluster.client(Client::Go), bootstrap, "steady", 0, count)
}

fn try_to_create(cluster: &Cluster, topic: &str) -> Output {
    cluster.quorate(&["topic", "create", topic, "--timeout", "3"], "")
}

/// Waits until topics cannot be created, and checks that the error is retriable.
fn wait_for_creation_error(cluster: &Cluster, marker: &str) {
    let mut tries = 0;
    let error = wait_for("an error of topic creation", TIMEOUT, || {
        tries += 1;
        let out = try_to_create(cluster, &format!("{marker}-{tries}"));
        (!out.ok).then_some(out.stderr)
    });
    let retriable = ["no active controller", "timed out", "in time"];
    assert!(retriable.iter().any(|text| error.contains(text)), "{error}");
}

/// Produces and consumes records without an error.
fn check_records_during_outage(cluster: &Cluster) {
    let results = produce(cluster, 4);
    let failed: Vec<&ProduceResult> = results.iter().filter(|result| result.error.is_some()).collect();
    assert!(failed.is_empty(), "{} of {} failed: {:?}", failed.len(), results.len(), failed.first());
    // The producers have 32 records in flight, so this many need several rounds of acknowledgements.
    assert!(results.len() > 100, "only {} records were written", results.len());
    let gap = longest_gap(&results) / 1_000_000;
    println!("{} records acknowledged during the outage, longest gap {gap} ms", results.len());
    let count = results.iter().map(|result| result.offset + 1).max().unwrap();
    let read = consume(cluster, &cluster.bootstrap(), usize::try_from(count).unwrap());
    for result in &results {
        let record = read.get(usize::try_from(result.offset).unwrap()).unwrap();
        assert_eq!(record.value.as_ref(), Some(&result.value));
    }
}

/// Restarts a broker without an active controller. It serves its last metadata image, but trusts no SCRAM password in it.
fn check_restart_during_outage(cluster: &mut Cluster, id: u32) {
    let node = cluster.node(id);
    node.kill();
    node.start();
    let (port, http) = (node.port(), node.http_port());
    let address = node.address();
    let list = || {
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args(["-L", "-b", &address, "-t", "steady", "-m", "5"]);
        let out = run(&mut kcat, "", TIMEOUT);
        (out.ok && out.stdout.contains("\"steady\" with 1 partitions")).then_some(())
    };
    let listed = if cluster.is_secured() {
        wait_for("the start", TIMEOUT, || {
            http_get(http, "/readyz").ok().filter(|(_, page)| page.contains("\"backend\""))
        });
        list()
    } else {
        wait_for("ApiVersions", TIMEOUT, || api_versions(port).ok());
        wait_within(TIMEOUT, list)
    };
    assert_eq!(listed.is_some(), !cluster.is_secured(), "{}", cluster.node(id).log_tail());
    assert_eq!(http_get(http, "/livez").unwrap().0, 200);
    let (status, page) = http_get(http, "/readyz").unwrap();
    assert_eq!(status, 503, "{page}");
}

/// Waits until the cluster has recovered.
fn check_recovery(cluster: &mut Cluster) {
    cluster.wait_ready();
    cluster.create_topic("after", 1, 3);
    let results = produce(cluster, 1);
    assert!(results.iter().all(|result| result.error.is_none()));
    wait_for("all replicas in the ISR", TIMEOUT, || {
        let description = cluster.quorate(&["topic", "describe", "steady"], "").stdout;
        let (_, isr) = description.split_once("isr ")?;
        (isr.trim().split(',').count() == 3).then_some(())
    });
}

fn start_with_topic(mut cluster: Cluster) -> Cluster {
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("steady", 1, 3);
    let results = produce(&cluster, 1);
    assert!(results.iter().all(|result| result.error.is_none()));
    cluster
}

fn all_dedicated_controllers_may_fail(cluster: Cluster) {
    let mut cluster = start_with_topic(cluster);
    for id in 1..=3 {
        cluster.node(id).kill();
    }
    wait_for_creation_error(&cluster, "during");
    check_records_during_outage(&cluster);
    check_restart_during_outage(&mut cluster, 5);
    for id in 1..=3 {
        cluster.node(id).start();
    }
    check_recovery(&mut cluster);
}

/// Without two of three nodes, there is neither a quorum nor min.insync.replicas. Acknowledged records can still be consumed.
fn without_enough_replicas_only_reads_succeed(backend: &Backend) {
    let mut cluster = start_with_topic(Cluster::prepare_with(3, backend, SHORT_LAG));
    let leader = u32::try_from(*cluster.leaders("steady").first().unwrap()).unwrap();
    let others: Vec<u32> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    let before = produce(&cluster, 1);
    let count = usize::try_from(before.iter().map(|result| result.offset + 1).max().unwrap()).unwrap();
    for id in &others {
        cluster.node(*id).kill();
    }
    let address = cluster.node(leader).address();
    let error = wait_for("NOT_ENOUGH_REPLICAS", TIMEOUT, || {
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args(["-P", "-b", &address, "-t", "steady", "-p", "0", "-X", "acks=all", "-X", "retries=0"]);
        kcat.args(["-X", "message.timeout.ms=3000", "-X", "enable.idempotence=false"]);
        let out = run(&mut kcat, "more\n", TIMEOUT);
        assert!(!out.ok, "acknowledged with a single in-sync replica");
        out.stderr.contains("Not enough in-sync replicas").then_some(out.stderr)
    });
    println!("{error}");
    let read = consume(&cluster, &address, count);
    assert_eq!(read.len(), count, "acknowledged records can be consumed");
    for id in &others {
        cluster.node(*id).start();
    }
    check_recovery(&mut cluster);
}

/// Cuts the connections of the consensus backend. Replication and forwarding are not affected.
fn the_network_between_voters_may_fail(backend: &Backend) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut cluster = Cluster::prepare_with(3, backend, SHORT_LAG);
    let mut proxies = Vec::new();
    for id in cluster.ids() {
        let properties = cluster.node(id).properties().to_owned();
        let mut text = std::fs::read_to_string(&properties).unwrap();
        // Built-in backends use the controller listener, plugins have a separate one.
        let above = if matches!(backend, Backend::Library { .. }) { 4 } else { 1 };
        // Peers also try the address that a node has for itself. Connections to port 1 are refused.
        let own = format!("{id}@127.0.0.1:");
        text = text.replace(&format!("{own}{}", cluster.node(id).port() + above), &format!("{own}1"));
        for other in cluster.ids().into_iter().filter(|other| *other != id) {
            let real = format!("127.0.0.1:{}", cluster.node(other).port() + above);
            let proxy = runtime.block_on(Proxy::start(real.clone()));
            text = text.replace(&format!("{other}@{real}"), &format!("{other}@{}", proxy.address()));
            proxies.push(proxy);
        }
        std::fs::write(&properties, text).unwrap();
    }
    let mut cluster = start_with_topic(cluster);
    proxies.iter().for_each(|proxy| proxy.set_accepting(false));
    wait_for_creation_error(&cluster, "during");
    check_records_during_outage(&cluster);
    check_restart_during_outage(&mut cluster, 2);
    proxies.iter().for_each(|proxy| proxy.set_accepting(true));
    check_recovery(&mut cluster);
}

/// The tests for each backend whose voters are the nodes.
macro_rules! voting {
    ($name:ident, $backend:expr) => {
        mod $name {
            use super::*;

            #[test]
            fn all_dedicated_controllers_may_fail() {
                let directory = tempfile::tempdir().unwrap();
                let cluster = Cluster::prepare_apart(3, 3, &$backend(directory.path()), SHORT_LAG);
                super::all_dedicated_controllers_may_fail(cluster);
            }

            #[test]
            fn the_network_between_voters_may_fail() {
                let directory = tempfile::tempdir().unwrap();
                super::the_network_between_voters_may_fail(&$backend(directory.path()));
            }

            #[test]
            fn without_enough_replicas_only_reads_succeed() {
                let directory = tempfile::tempdir().unwrap();
                super::without_enough_replicas_only_reads_succeed(&$backend(directory.path()));
            }
        }
    };
}

voting!(raftrs, |_: &Path| Backend::Raftrs);
voting!(openraft, |_: &Path| Backend::Openraft);
voting!(library, |directory: &Path| Backend::library(directory, "libraftrs_library.so"));

#[test]
fn all_controllers_of_a_secured_cluster_may_fail_on_raftrs() {
    all_dedicated_controllers_may_fail(Cluster::prepare_apart(3, 3, &Backend::Raftrs, SHORT_LAG).secured());
}

#[test]
fn all_controllers_of_a_secured_cluster_may_fail_on_openraft() {
    all_dedicated_controllers_may_fail(Cluster::prepare_apart(3, 3, &Backend::Openraft, SHORT_LAG).secured());
}

/// A process that is paused in a transaction holds the lock of the shared directory.
#[test]
fn the_shared_directory_of_the_example_plugins_may_stay_locked() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = start_with_topic(example_plugin_cluster(directory.path(), SHORT_LAG));
    let lock = File::open(directory.path().join("store/lock")).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();
    wait_for_creation_error(&cluster, "during");
    check_records_during_outage(&cluster);
    // Both plugins need the lock to start.
    for id in [2, 3] {
        cluster.node(id).kill();
        cluster.node(id).start();
    }
    for id in [2, 3] {
        assert_eq!(cluster.node(id).wait_exit(TIMEOUT), Some(1), "{}", cluster.logs());
        let log = cluster.node(id).log_tail();
        assert!(log.contains("timed out waiting for the lock, which another process holds"), "{log}");
    }
    drop(lock);
    for id in [2, 3] {
        cluster.node(id).start();
    }
    check_recovery(&mut cluster);
}

mod etcd {
    use super::*;

    #[test]
    fn etcd_may_fail() {
        fail_etcd(|open| open);
    }

    #[test]
    fn etcd_of_a_secured_cluster_may_fail() {
        fail_etcd(Cluster::secured);
    }

    fn fail_etcd(configure: fn(Cluster) -> Cluster) {
        let mut etcd = EtcdServer::start();
        let cluster = Cluster::prepare_with(3, &Backend::etcd(&etcd.address()), SHORT_LAG);
        let mut cluster = start_with_topic(configure(cluster));
        etcd.kill();
        wait_for_creation_error(&cluster, "during");
        check_records_during_outage(&cluster);
        check_restart_during_outage(&mut cluster, 2);
        etcd.restart();
        check_recovery(&mut cluster);
    }

    /// Connections to etcd stay open, and no data passes.
    #[test]
    fn the_network_to_etcd_may_fail() {
        let etcd = EtcdServer::start();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let proxy = runtime.block_on(Proxy::start(etcd.address()));
        let mut cluster =
            start_with_topic(Cluster::prepare_with(3, &Backend::etcd(&proxy.address()), SHORT_LAG));
        proxy.set_traffic(Traffic::Hold, Traffic::Hold);
        wait_for_creation_error(&cluster, "during");
        check_records_during_outage(&cluster);
        check_restart_during_outage(&mut cluster, 2);
        proxy.set_traffic(Traffic::Pass, Traffic::Pass);
        check_recovery(&mut cluster);
    }

    #[test]
    fn without_enough_replicas_only_reads_succeed() {
        let etcd = EtcdServer::start();
        super::without_enough_replicas_only_reads_succeed(&Backend::etcd(&etcd.address()));
    }
}

#[test]
fn a_command_waits_for_a_topic_that_only_its_bootstrap_server_lacks() {
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, "");
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    assert_eq!(cluster.node(3).terminate(), Some(0));
    cluster.create_topic("new", 1, 1);
    cluster.node(1).kill();
    cluster.node(3).start();
    let stale = cluster.node(3).address();
    let describe = |topic, seconds| {
        quorate(&["topic", "describe", topic, "--bootstrap-server", &stale, "--timeout", seconds], "")
    };
    wait_for("the restarted broker", TIMEOUT, || {
        describe("missing", "30").stderr.contains("unknown topic 'missing'").then_some(())
    });
    let disputed = describe("new", "1");
    assert!(disputed.stderr.contains("only some brokers have topic 'new'"), "{disputed:?}");
    cluster.node(1).start();
    let found = describe("new", "30");
    assert!(found.stdout.contains("replicas 2"), "{found:?}");
}

#[test]
fn a_command_does_not_follow_an_advertised_address_into_another_cluster() {
    let mut other = Cluster::start(1, &Backend::Raftrs);
    other.wait_ready();
    other.create_topic("of-other", 1, 1);
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "");
    cluster.node(2).set("advertised.listeners", &format!("PLAINTEXT://{}", other.bootstrap()));
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic("own", 1, 1);
    let groups = quorate(&["group", "list", "--timeout", "1", "-b", &cluster.bootstrap()], "");
    assert!(groups.stderr.contains("a broker of another cluster"), "{groups:?}");
    cluster.node(1).kill();
    wait_for_creation_error(&cluster, "during");
    let listed = quorate(&["topic", "list", "--bootstrap-server", &cluster.bootstrap()], "");
    assert_eq!(listed.stdout, "own\n", "{listed:?}");
}
