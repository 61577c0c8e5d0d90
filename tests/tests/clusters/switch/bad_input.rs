//! Switches that must fail, and leave the cluster on its log.

use std::{fs, net::TcpListener, path::PathBuf, process::Command};

use quorate_tests::{
    cluster::{Backend, Cluster, run, wait_for},
    etcd::EtcdServer,
};

use super::{TIMEOUT, assert_runs_on, begins, define, fails, succeeds};

#[test]
fn a_target_that_cannot_be_used_is_rejected() {
    let etcd = EtcdServer::start();
    let foreign = Backend::etcd(&etcd.address());
    let (mut cluster, mut other) = (Cluster::start(3, &Backend::Raftrs), Cluster::start(1, &foreign));
    cluster.wait_ready();
    other.wait_ready();
    fails(&cluster, "switch --to unknown", "consensus.backend.unknown");
    fails(&cluster, "switch --to plugin:/tmp/library.so", "consensus.backend.");
    fails(&cluster, "switch --to etcd", "consensus.etcd.endpoints");

    define(&mut cluster, "foreign", &foreign);
    fails(&cluster, "switch --to foreign", "another cluster");
    assert_runs_on(&other, "etcd");

    define(&mut cluster, "split", &Backend::etcd(&etcd.address()));
    cluster.node(3).define_backend("split", &Backend::etcd(&etcd.address()));
    fails(&cluster, "switch --to split", "different");

    define(&mut cluster, "silent", &Backend::etcd(&etcd.address()));
    etcd.pause();
    fails(&cluster, "switch --to silent --timeout 3", "continues on raftrs");
    assert_runs_on(&cluster, "raftrs");
}

#[test]
fn a_target_that_loses_its_quorum_gets_no_barrier() {
    let (mut members, mut cluster) = (EtcdServer::start_cluster(2), Cluster::start(3, &Backend::Raftrs));
    cluster.wait_ready();
    define(&mut cluster, "external", &Backend::etcd(&members[0].address()));
    succeeds(&cluster, "switch --to external --prepare-only");
    members[1].kill();
    fails(&cluster, "switch --to external --timeout 3", "continues on raftrs");
    assert_runs_on(&cluster, "raftrs");
    members[1].restart();
    succeeds(&cluster, "switch --to external");
    assert_runs_on(&cluster, "external");
}

#[test]
fn a_switch_excludes_another_one_and_changes_of_the_voters() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    define(&mut cluster, "second", &Backend::Openraft);
    succeeds(&cluster, "switch --to openraft --prepare-only");
    fails(&cluster, "switch --to second", "cancel");
    fails(&cluster, "remove-voter 3", "switch");
    fails(&cluster, "finalize", "switch");
    succeeds(&cluster, "cancel");

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let _change = begins(&cluster, &format!("add-voter 4 {}", silent.local_addr().unwrap()));
    let _connection = wait_for("the leader's connection to the new voter", TIMEOUT, || silent.accept().ok());
    fails(&cluster, "switch --to openraft", "voters");
    assert_runs_on(&cluster, "raftrs");
}

/// A small file system, which is unmounted on drop.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(path: PathBuf) -> Self {
        fs::create_dir_all(&path).unwrap();
        let out = run(
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=96m", "tmpfs"]).arg(&path),
            "",
            TIMEOUT,
        );
        assert!(out.ok, "this test mounts a small file system and must run as root: {}", out.stderr);
        Self(path)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        run(Command::new("umount").arg("--lazy").arg(&self.0), "", TIMEOUT);
    }
}

#[test]
fn a_full_disk_cancels_the_switch_and_ends_no_node() {
    let etcd = EtcdServer::start();
    let reserve = "quorate.log.reserve.bytes=33554432\n";
    let mut cluster = Cluster::prepare_with(3, &Backend::etcd(&etcd.address()), reserve);
    let disk = SmallDisk::mount(cluster.node(3).data());
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let filler = disk.0.join("filler");
    fs::write(&filler, vec![1; 96 << 20]).unwrap_err();
    fails(&cluster, "switch --to raftrs --timeout 10", "space");
    assert_runs_on(&cluster, "etcd");
    fs::remove_file(filler).unwrap();
    cluster.wait_ready();
    succeeds(&cluster, "switch --to raftrs");
    assert_runs_on(&cluster, "raftrs");
}
