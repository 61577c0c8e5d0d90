//! A copy of a cluster's disks that starts beside its original, with controllers that are no brokers.

use std::{fs, process::Command, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, wait_for},
    migration::{Side, start},
};

fn copy_beside_its_original(backend: &Backend) {
    let [original, mut copy] = [(); 2].map(|()| Cluster::prepare_apart(1, 2, backend, ""));
    let mut original = start(original);
    let (first, second) = (Side::of(&original), Side::of(&copy));
    first.quorate("topic create events --partitions 1 --replication-factor 2");
    first.produce("events", "a");
    for id in original.ids() {
        original.node(id).kill();
    }
    let spare = copy.directory().join("spare");
    let copies = copy.ids().into_iter().map(|id| (id, copy.node(id).data())).chain([(2, spare.clone())]);
    for (id, directory) in copies {
        assert!(
            Command::new("cp")
                .arg("-aT")
                .args([original.node(id).data(), directory])
                .status()
                .unwrap()
                .success()
        );
    }
    let mut original = start(original);

    let mut copy = start(copy);
    second.produce("events", "copy");
    first.produce("events", "original");
    assert_eq!([first.values("events"), second.values("events")], ["0=a 1=original", "0=a 1=copy"]);

    // A broker whose file still names the controller of the original.
    copy.ids().into_iter().for_each(|id| copy.node(id).kill());
    fs::remove_dir_all(copy.node(2).data()).unwrap();
    fs::rename(&spare, copy.node(2).data()).unwrap();
    let file = fs::read_to_string(original.node(2).properties()).unwrap();
    let voters = file.lines().find_map(|line| line.strip_prefix("controller.quorum.voters=")).unwrap();
    copy.node(2).set("controller.quorum.voters", voters);
    copy.node(2).start();
    let is_refused =
        || copy.node(2).log_tail().contains("another process is registered as node 2,").then_some(());
    wait_for("the refusal", Duration::from_secs(60), is_refused);
    first.produce("events", "later");
    assert_eq!(first.values("events"), "0=a 1=original 2=later");
    assert!(original.ids().into_iter().all(|id| original.node(id).is_running()));
}

#[test]
fn a_copy_leaves_its_original_alone_on_raftrs() {
    copy_beside_its_original(&Backend::Raftrs);
}

#[test]
fn a_copy_leaves_its_original_alone_on_openraft() {
    copy_beside_its_original(&Backend::Openraft);
}

#[test]
fn a_copy_leaves_its_original_alone_on_the_raftrs_plugin() {
    let directory = tempfile::tempdir().unwrap();
    copy_beside_its_original(&Backend::library(directory.path(), "libraftrs_library.so"));
}
