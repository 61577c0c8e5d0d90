//! Restores of backups.

use std::fs;

use quorate_core::metadata::{Image, backup, snapshot, version};
use quorate_tests::{
    backend::example_plugin_cluster,
    cluster::{Backend, Cluster, quorate},
    etcd::EtcdServer,
};

use super::{runbook::*, steps::*};
use crate::procedures::wait_for_readiness;

const BACKUP: &str = "metadata.backup";
const RESTORE: &str = "restore metadata.backup server.properties";

#[test]
fn a_backup_starts_empty_nodes_on_every_backend() {
    let mut source = start(&Backend::Raftrs, "");
    source.create_topic("single", 1, 1);
    follow(&mut source, "Taking a backup");
    wipe(&mut source, &[1, 2, 3]);
    let (etcd, plugins) = (EtcdServer::start(), tempfile::tempdir().unwrap());
    for backend in
        [Some(Backend::Raftrs), Some(Backend::Openraft), Some(Backend::etcd(&etcd.address())), None]
    {
        let mut cluster = match backend {
            Some(backend) => Cluster::prepare_with(3, &backend, CONFIGS),
            None => example_plugin_cluster(plugins.path(), CONFIGS),
        };
        fs::copy(source.directory().join(BACKUP), cluster.directory().join(BACKUP)).unwrap();
        follow(&mut cluster, "Restoring a backup");
        assert_eq!(client(&cluster, "topic list"), "orders\nsingle\n");
        produce(&cluster, "single", "a");
        assert_continues(&cluster, "");
    }
}

#[test]
fn a_stale_backup_loses_no_record() {
    let mut cluster = start(&Backend::Raftrs, "unclean.leader.election.enable=true\n");
    cluster.create_topic("recreated", 1, 3);
    client(&cluster, "topic create brief --partitions 1 --config retention.ms=1");
    follow(&mut cluster, "Taking a backup");
    client(&cluster, "topic delete recreated");
    for topic in ["recreated", "later"] {
        cluster.create_topic(topic, 1, 3);
        produce(&cluster, topic, "after the backup");
    }
    produce(&cluster, "brief", "kept");
    let leader = u32::try_from(cluster.leaders("orders")[0]).unwrap();
    cluster.node(leader).terminate();
    produce(&cluster, "orders", "b");
    assert_refused(&cluster, leader, RESTORE, "the metadata log is not lost");
    for id in 1..=3 {
        cluster.node(id).kill();
        cluster.node(id).set("log.retention.check.interval.ms", "10");
    }
    // Of the ISR in the backup, the leader lacks a record and a follower is empty.
    wipe(&mut cluster, &[leader % 3 + 1]);
    assert_refused(&cluster, leader, RESTORE, "not confirmed");
    follow(&mut cluster, "Restoring a backup");
    assert_continues(&cluster, "ab");
    for topic in ["recreated", "later"] {
        wait_for_stray(&mut cluster, leader, topic, "after the backup");
    }
    produce(&cluster, "recreated", "new");
    assert_records(&cluster, "recreated", "new");
    assert_records(&cluster, "brief", "kept");
    wait_for_readiness(&mut cluster, 1, "retention and compaction are paused");
    follow(&mut cluster, "Resuming retention");
    assert_records(&cluster, "brief", "");
    cluster.node(1).terminate();
    assert_refused(&cluster, 1, RESTORE, "--generation 12");
}

#[test]
fn the_only_voter_is_restored_with_the_records_on_its_other_disk() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let data = cluster.node(1).data().display().to_string();
    cluster.node(1).set("log.dirs", &format!("{data}.second,{data}"));
    cluster.node(1).set("metadata.log.dir", &data);
    let mut cluster = with_orders(cluster, 1);
    follow(&mut cluster, "Taking a backup");
    wipe(&mut cluster, &[1]);
    assert_refused(&cluster, 1, RESTORE, "accept-loss");
    assert!(
        quorate(
            &["log-dirs", "accept-loss", "--recovery", cluster.node(1).properties().to_str().unwrap()],
            ""
        )
        .ok
    );
    assert_prints(&cluster, 1, &format!("{RESTORE} --yes"), "Generation 11 is prepared.");
    start_all(&mut cluster);
    assert_continues(&cluster, "a");
}

#[test]
fn a_bad_backup_changes_nothing() {
    let [mut cluster, mut other] = [(); 2].map(|()| with_orders(Cluster::prepare(1, &Backend::Raftrs), 1));
    let [intact, foreign] = [&mut cluster, &mut other].map(|cluster| {
        follow(cluster, "Taking a backup");
        cluster.node(1).terminate();
        fs::read(cluster.directory().join(BACKUP)).unwrap()
    });
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    for (bytes, reason) in [
        (intact[..intact.len() - 1].to_vec(), "truncated"),
        (flipped, "damaged"),
        (of_newer_release(&intact), "newer release"),
        (b"node.id=1\n".to_vec(), "not a backup"),
        (foreign, "another cluster"),
    ] {
        fs::write(cluster.directory().join(BACKUP), bytes).unwrap();
        assert_refused(&cluster, 1, &format!("{RESTORE} --yes"), reason);
    }
    start_all(&mut cluster);
    assert!(client(&cluster, "consensus status").contains("generation 1\n"));
    assert_continues(&cluster, "a");
}

fn of_newer_release(file: &[u8]) -> Vec<u8> {
    let mut image = Image::clone(&backup::decode(file).unwrap().image);
    image.features.insert(version::FEATURE.into(), version::MetadataVersion::LATEST.level() + 1);
    backup::encode(&snapshot::encode(image.into()), 0)
}
