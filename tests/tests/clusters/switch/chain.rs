//! A cluster passes through all backends.

use quorate_tests::{
    backend::copied_library,
    cluster::{Backend, Cluster, wait_for},
    etcd::EtcdServer,
    test_clusters::library::build_c_example,
};

use super::{TIMEOUT, assert_runs_on, backend_directories, define, fails, restart, succeeds};
use crate::transactions::copy_clients::{Clients, INPUT, OUTPUT};

const CONFIGS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n\
                       transaction.state.log.num.partitions=3\nconsensus.listener.protected=true\n";

#[test]
fn transactions_on_a_secured_cluster_see_no_error() {
    let (etcd, mut cluster) = (EtcdServer::start(), Cluster::start_secured(3, &Backend::Raftrs, CONFIGS));
    cluster.wait_ready();
    let library = Backend::library(cluster.directory(), "libraftrs_library.so");
    define(&mut cluster, "external", &Backend::etcd(&etcd.address()));
    define(&mut cluster, "library", &library);
    let mut clients = Clients::new(&cluster);
    let (input, _reader) = (clients.start_input(), clients.start("read-committed", &[OUTPUT]));
    let _workers =
        ["1", "2"].map(|version| clients.start("copy", &[INPUT, &format!("v{version}"), version, "patient"]));
    clients.wait_for_commits(&cluster);
    for backend in ["external", "openraft", "library", "raftrs"] {
        // A change that meets the barrier must be applied once, and not be reported as a duplicate.
        std::thread::scope(|threads| {
            let switch = threads.spawn(|| succeeds(&cluster, &format!("switch --to {backend}")));
            for number in (0..).take_while(|_| !switch.is_finished()) {
                cluster.create_topic(&format!("{backend}-{number}"), 1, 3);
            }
        });
        succeeds(&cluster, "finalize");
        assert_runs_on(&cluster, backend);
        clients.wait_for_commits(&cluster);
    }
    drop(input);
    clients.check_copy(&cluster, || {});
    assert_eq!(clients.errors(), "", "{}", cluster.logs());
    for id in cluster.ids() {
        wait_for("the removal of the old logs", TIMEOUT, || {
            (backend_directories(&mut cluster, id).len() == 1).then_some(())
        });
    }
}

#[test]
fn a_plugin_in_c_is_source_and_target() {
    let [first, second, third] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let in_c = build_c_example(first.path());
    let in_rust = copied_library(second.path(), "libshared_folder.so");
    let source = Backend::shared_folder(in_c.clone(), first.path());
    let mut cluster = Cluster::start(3, &source);
    cluster.wait_ready();
    cluster.create_topic("kept", 3, 3);
    define(&mut cluster, "rust", &Backend::shared_folder(in_rust, second.path()));
    define(&mut cluster, "used", &source);
    define(&mut cluster, "c", &Backend::shared_folder(in_c, third.path()));
    succeeds(&cluster, "switch --to rust --dry-run");
    succeeds(&cluster, "switch --to rust");
    succeeds(&cluster, "finalize");
    fails(&cluster, "switch --to used", "not empty");
    succeeds(&cluster, "switch --to c");
    restart(&mut cluster, &[1, 2, 3]);
    cluster.wait_ready();
    assert_runs_on(&cluster, "c");
    assert_eq!(cluster.leaders("kept").len(), 3);
}
