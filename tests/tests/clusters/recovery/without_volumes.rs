//! Controllers on etcd that lose their directories at each restart.

use quorate_tests::{
    cluster::{Backend, Cluster},
    etcd::EtcdServer,
};

use super::{runbook::*, steps::*};
use crate::procedures::wait_for_readiness;

#[test]
fn an_empty_controller_finds_the_generation_of_a_switch_in_etcd() {
    let etcd = EtcdServer::start();
    let configs = format!("{CONFIGS}consensus.etcd.endpoints=http://{}\n", etcd.address());
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::Raftrs, &configs), 1);
    client(&cluster, "consensus switch --to etcd");
    client(&cluster, "consensus finalize");
    cluster.node(1).set("consensus", "etcd");
    wipe(&mut cluster, &[1]);
    cluster.node(1).start();
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}

#[test]
fn a_broker_serves_beside_the_new_cluster_of_an_empty_controller_until_it_is_recovered() {
    let mut etcd = EtcdServer::start();
    let configs = format!("{CONFIGS}consensus.etcd.lease.ttl.s=2\n");
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::etcd(&etcd.address()), &configs), 1);
    wipe(&mut cluster, &[1]);
    etcd.wipe();
    cluster.node(1).start();
    cluster.node(1).wait_ready();
    wait_for_readiness(&mut cluster, 2, "of another cluster");
    produce(&cluster, "orders", "b");
    wipe(&mut cluster, &[1]);
    let recover =
        format!("recover server.properties --yes --broker 127.0.0.1:{}", cluster.node(2).port() + 3);
    assert_prints(&cluster, 1, &recover, "Generation 2 is prepared.");
    // The directory of the command does not outlast it either.
    for records in ["ab", "abz"] {
        wipe(&mut cluster, &[1]);
        cluster.node(1).start();
        cluster.wait_ready();
        assert_continues(&cluster, records);
    }
}

#[test]
fn an_empty_controller_that_waits_for_a_recovery_runs_the_log_that_etcd_has() {
    let etcd = EtcdServer::start();
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::etcd(&etcd.address()), CONFIGS), 1);
    wipe(&mut cluster, &[1]);
    cluster.node(1).start_with_flags(&["--recovery"]);
    cluster.wait_ready();
    assert_continues(&cluster, "a");
}
