//! Users and ACLs in the metadata, and the files that hold them.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use quorate_tests::{
    cluster::{Backend, Cluster},
    security::Login,
};

/// Returns the directory of the backend and the image files.
fn metadata_files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("the directory").map(Result::unwrap);
    let images = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("image-"));
    images.map(|entry| entry.path()).chain([directory.join("consensus")]).collect()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("the file").permissions().mode() & 0o777
}

#[test]
fn only_the_owner_can_read_the_metadata_also_that_of_an_earlier_release() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let node = cluster.node(1);
    node.terminate();
    let assert_private = |directory: &Path| {
        let files = metadata_files(directory);
        assert!(files.len() > 1 && files.iter().all(|path| matches!(mode(path), 0o600 | 0o700)), "{files:?}");
    };
    assert_private(&node.data());

    for path in metadata_files(&node.data()).into_iter().chain([node.data()]) {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    node.start();
    node.wait_ready();
    node.terminate();
    assert_private(&node.data());
    assert_eq!(mode(&node.data()), 0o755, "partitions stay readable");
}

#[test]
fn a_denial_and_the_deletion_of_a_first_user_survive_restarts_and_are_audited() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs).secured();
    let audit = cluster.directory().join("audit.log");
    cluster.node(1).set("quorate.audit.log.file", audit.to_str().unwrap());
    cluster.node(1).start();
    cluster.wait_ready();
    for command in [
        "topic create orders",
        "topic create payroll",
        "acl add alice --operation Describe --topic *",
        "acl add alice --operation Describe --topic payroll --deny",
        "user delete bob",
    ] {
        let output = cluster.quorate(&command.split(' ').collect::<Vec<_>>(), "");
        assert!(output.ok, "{command}: {}", output.stderr);
    }
    cluster.node(1).terminate();
    for log in [fs::read_to_string(audit).unwrap(), cluster.logs()] {
        assert!(
            log.contains("created ACL: Deny") && log.contains("deleted the SCRAM-SHA-512 credential"),
            "{log}"
        );
    }

    cluster.node(1).start();
    cluster.wait_ready();
    let [alice, bob] =
        ["alice", "bob"].map(|user| cluster.quorate_as(&Login::scram(user), &["topic", "list"], ""));
    assert!(alice.stdout.contains("orders") && !alice.stdout.contains("payroll"), "{}", alice.stderr);
    assert!(!bob.ok);
}

#[test]
fn without_an_authorizer_a_backup_needs_a_super_user() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "authorizer.class.name=\n");
    cluster.wait_ready();
    let file = cluster.directory().join("backup");
    let backup = ["consensus", "backup", file.to_str().unwrap()];
    let refused = cluster.quorate_as(&Login::scram("alice"), &backup, "");
    assert!(
        refused.stderr.contains("super.users") && !refused.stderr.contains("acl add") && !file.exists(),
        "{refused:?}"
    );
    assert!(cluster.quorate(&backup, "").ok && file.exists());
}
