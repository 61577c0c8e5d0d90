//! The files of a partition with transactions: Kafka's tool reads them, and a node rebuilds them.

use std::{fs, path::Path, time::Duration};

use quorate_tests::{
    clients::{kafka_tool, transact},
    cluster::{Backend, Cluster, wait_for},
};

const CONFIGS: &str = "transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n\
                       transaction.state.log.min.isr=1\n";

fn assert_committed(cluster: &Cluster) {
    let read = wait_for("the committed records", Duration::from_secs(60), || {
        let read = cluster.quorate(&["consume", "orders", "--isolation", "read_committed"], "").stdout;
        read.contains('c').then_some(read)
    });
    assert_eq!(read, "a\nc\n");
}

fn dump(index: &Path) -> String {
    let files = format!("{},{}", index.to_str().unwrap(), index.with_extension("log").display());
    let out =
        kafka_tool("org.apache.kafka.tools.DumpLogSegments", &["--deep-iteration", "--files", &files], "");
    assert!(out.ok, "{}{}", out.stdout, out.stderr);
    out.stdout
}

#[test]
fn a_damaged_or_deleted_index_is_rebuilt_in_kafkas_format() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    transact(&cluster, "billing", "orders", &["a", "commit", "b", "abort", "c", "commit", "d"]);
    let index = cluster.node(1).data().join("orders-0/00000000000000000000.txnindex");
    let written = fs::read(&index).unwrap();

    fs::write(&index, vec![0; written.len()]).unwrap();
    assert_committed(&cluster);

    cluster.node(1).terminate();
    fs::remove_file(&index).unwrap();
    cluster.node(1).start();
    cluster.wait_ready();
    assert_committed(&cluster);
    assert_eq!(fs::read(&index).unwrap(), written);

    let dump = dump(&index);
    for expected in
        ["firstOffset: 2 lastOffset: 3 lastStableOffset: 4", "endTxnMarker: ABORT", "endTxnMarker: COMMIT"]
    {
        assert!(dump.contains(expected), "{expected}: {dump}");
    }
}
