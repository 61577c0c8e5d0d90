//! Writes and checks the data of a cluster, and loses its disks.

use std::{fs, time::Duration};

use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster, run, wait_for, wait_within},
};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const CONFIGS: &str = "offsets.topic.num.partitions=2\ntransaction.state.log.num.partitions=2\n\
    group.initial.rebalance.delay.ms=0\nbroker.session.timeout.ms=6000\n";

/// Starts three nodes with the record `a` in the topic `orders`.
pub(super) fn start(backend: &Backend, extra: &str) -> Cluster {
    with_orders(Cluster::prepare_with(3, backend, &format!("{CONFIGS}{extra}")), 3)
}

pub(super) fn with_orders(mut cluster: Cluster, replicas: u32) -> Cluster {
    start_all(&mut cluster);
    cluster.create_topic("orders", 1, replicas);
    produce(&cluster, "orders", "a");
    cluster
}

pub(crate) fn start_all(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
}

#[track_caller]
pub(crate) fn client(cluster: &Cluster, arguments: &str) -> String {
    let out = cluster.quorate(&arguments.split(' ').collect::<Vec<_>>(), "");
    assert!(out.ok, "{arguments}: {out:?}\n{}", cluster.logs());
    out.stdout
}

#[track_caller]
pub(crate) fn produce(cluster: &Cluster, topic: &str, value: &str) {
    let out = cluster.quorate(&["produce", topic, "--acks", "all", "--timeout", "40"], value);
    assert!(out.ok, "{out:?}\n{}", cluster.logs());
}

/// Waits until the committed records of a topic are `expected`.
#[track_caller]
pub(crate) fn assert_records(cluster: &Cluster, topic: &str, expected: &str) {
    let mut read = String::new();
    wait_within(TIMEOUT, || {
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args([
            "-b",
            &cluster.bootstrap(),
            "-C",
            "-e",
            "-t",
            topic,
            "-f",
            "%s",
            "-X",
            "fetch.wait.max.ms=10",
        ]);
        read = run(&mut kcat, "", TIMEOUT).stdout;
        (read == expected).then_some(())
    });
    assert_eq!(read, expected, "{}", cluster.logs());
}

/// Checks the records of `orders`, and that records and metadata can be written.
#[track_caller]
pub(super) fn assert_continues(cluster: &Cluster, records: &str) {
    produce(cluster, "orders", "z");
    assert_records(cluster, "orders", &format!("{records}z"));
    cluster.create_topic(&format!("after-{records}"), 1, 1);
}

pub(crate) fn wipe(cluster: &mut Cluster, ids: &[u32]) {
    ids.iter().for_each(|id| cluster.node(*id).kill());
    ids.iter().for_each(|id| fs::remove_dir_all(cluster.node(*id).data()).unwrap());
}

/// Waits until the node exits with an error that contains `remedy`.
#[track_caller]
pub(super) fn assert_exits(cluster: &mut Cluster, id: u32, remedy: &str) {
    let node = cluster.node(id);
    assert_ne!(node.wait_exit(TIMEOUT), Some(0));
    node.kill();
    assert!(node.log_tail().contains(remedy), "{}", node.log_tail());
}

/// Waits until a stray directory of a topic's first partition contains `value`.
pub(super) fn wait_for_stray(cluster: &mut Cluster, id: u32, topic: &str, value: &str) {
    let data = cluster.node(id).data();
    wait_for(&format!("a stray directory of {topic}"), TIMEOUT, || {
        let mut names =
            fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let stray =
            names.find(|name| name.starts_with(&format!("{topic}-0.")) && name.ends_with("-stray"))?;
        let segment = fs::read(data.join(stray).join(format!("{:020}.log", 0))).ok()?;
        String::from_utf8_lossy(&segment).find(value)
    });
}
