//! Losses of etcd.

use quorate_tests::{
    cluster::{Backend, Cluster},
    etcd::EtcdServer,
};

use super::{runbook::*, steps::*};

fn switched_to(etcd: &EtcdServer) -> Cluster {
    let keys = format!("consensus.etcd.endpoints=http://{}\nconsensus.etcd.lease.ttl.s=2\n", etcd.address());
    let cluster = start(&Backend::Raftrs, &keys);
    client(&cluster, "consensus switch --to etcd");
    cluster
}

#[tokio::test]
async fn a_cluster_survives_an_emptied_etcd() {
    let mut etcd = EtcdServer::start();
    let empty = etcd.back_up().await;
    let mut cluster = start(&Backend::etcd(&etcd.address()), "");
    cluster.node(1).terminate();
    assert_refused(
        &cluster,
        1,
        "recover server.properties --yes --without 2 --without 3",
        "etcd still has it",
    );
    cluster.create_topic("later", 1, 2);
    produce(&cluster, "later", "b");
    produce(&cluster, "orders", "c");
    etcd.restore(&empty);
    (2..=3).for_each(|id| assert_exits(&mut cluster, id, "quorate consensus recover"));
    follow(&mut cluster, "Loss of etcd");
    assert_continues(&cluster, "ac");
    assert_records(&cluster, "later", "b");
}

#[test]
fn an_emptied_controller_does_not_recover_a_log_that_etcd_has() {
    let etcd = EtcdServer::start();
    let configs = format!("{CONFIGS}consensus.etcd.endpoints=http://{}\n", etcd.address());
    let mut cluster = with_orders(Cluster::prepare_apart(1, 1, &Backend::Raftrs, &configs), 1);
    client(&cluster, "consensus switch --to etcd");
    client(&cluster, "consensus finalize");
    wipe(&mut cluster, &[1]);
    cluster.node(1).set("consensus", "etcd");
    let recover =
        format!("recover server.properties --yes --broker 127.0.0.1:{}", cluster.node(2).port() + 3);
    assert_refused(&cluster, 1, &recover, "etcd still has it");
}

#[test]
fn a_cluster_returns_to_raft_if_the_target_of_its_switch_is_lost() {
    let mut etcd = EtcdServer::start();
    let mut cluster = switched_to(&etcd);
    etcd.kill();
    follow(&mut cluster, "Loss of a switch's target");
    assert_continues(&cluster, "a");
}

#[tokio::test]
async fn the_restore_of_an_etcd_is_accepted_after_a_switch_to_it() {
    for is_backup_before_switch in [false, true] {
        let mut etcd = EtcdServer::start();
        let empty = etcd.back_up().await;
        let mut cluster = switched_to(&etcd);
        let backup = if is_backup_before_switch { empty } else { etcd.back_up().await };
        cluster.create_topic("later", 1, 3);
        produce(&cluster, "later", "b");
        etcd.restore(&backup);
        (1..=3).for_each(|id| assert_exits(&mut cluster, id, "quorate consensus"));
        assert_refused(&cluster, 1, "accept-restore server.properties", "set consensus=etcd");
        for id in 1..=3 {
            cluster.node(id).set("consensus", "etcd");
            assert_prints(&cluster, id, "accept-restore server.properties", "takes part in generation 3");
        }
        start_all(&mut cluster);
        assert_continues(&cluster, "a");
        client(&cluster, "consensus switch --to openraft");
        assert_records(&cluster, "later", "b");
    }
}

#[tokio::test]
async fn a_restore_of_etcd_is_accepted_without_a_node_that_is_down() {
    let mut etcd = EtcdServer::start();
    let mut cluster = start(&Backend::etcd(&etcd.address()), "consensus.etcd.lease.ttl.s=2\n");
    let backup = etcd.back_up().await;
    cluster.create_topic("one-on-each", 3, 1);
    (1..=3).for_each(|id| _ = cluster.node(id).terminate());
    etcd.restore(&backup);
    (2..=3).for_each(|id| {
        assert_prints(&cluster, id, "accept-restore server.properties", "takes part in generation 2")
    });
    (2..=3).for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    assert_continues(&cluster, "a");
    // Without a running node, etcd has the generation.
    (2..=3).for_each(|id| cluster.node(id).kill());
    assert_prints(&cluster, 1, "rejoin server.properties", "in generation 2 on etcd");
    cluster.node(1).start_with_flags(&["--recovery"]);
    cluster.wait_ready();
}
