//! The commands `backup`, `switch`, `cancel` and `finalize`: their files, their permissions, and the loss of their broker.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::{Command, Stdio},
};

use quorate_core::metadata::backup;
use quorate_tests::{
    cluster::{Backend, Background, Cluster, Output, binary, quorate},
    security::Login,
};
use serde_json::Value;

fn back_up(path: &Path, address: &str, timeout: &str) -> Output {
    quorate(&["consensus", "backup", path.to_str().unwrap(), "-b", address, "--timeout", timeout], "")
}

#[track_caller]
fn assert_fails(output: &Output, part: &str) {
    assert!(!output.ok && output.stderr.contains(part), "{part} is missing in {output:#?}");
}

#[test]
fn a_backup_at_any_broker_is_current_and_private_and_a_failed_one_changes_no_file() {
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, "");
    cluster.ids().into_iter().for_each(|node| cluster.node(node).start());
    cluster.wait_ready();
    let dir = tempfile::tempdir().unwrap();
    let [path, link, config] = ["latest", "link", "server.properties"].map(|name| dir.path().join(name));
    fs::write(&path, "").unwrap();
    for node in [2, 3] {
        let topic = format!("topic-{node}");
        cluster.create_topic(&topic, 2, 1);
        let output = back_up(&path, &cluster.node(node).address(), "60");
        assert!(output.ok && output.stdout.contains("contains credentials"), "{output:#?}");
        assert!(backup::decode(&fs::read(&path).unwrap()).unwrap().image.topic(&topic).is_some());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    let (good, address) = (fs::read(&path).unwrap(), cluster.node(2).address());
    fs::write(&config, "node.id=1\n").unwrap();
    symlink(&path, &link).unwrap();
    assert_fails(&back_up(&config, &address, "60"), "the file exists and is not a backup");
    assert_fails(&back_up(&link, &address, "60"), "not a regular file");
    assert_fails(&back_up(&dir.path().join("missing/file"), &address, "60"), "No such file or directory");
    for pipe in ["-", "/dev/stdout", "/dev/fd/1"] {
        let output =
            Command::new(binary()).args(["consensus", "backup", pipe, "-b", &address]).output().unwrap();
        assert!(output.status.success() && !output.stderr.is_empty(), "{pipe}");
        assert!(backup::decode(&output.stdout).unwrap().image.topic("topic-3").is_some());
    }
    cluster.node(1).kill();
    assert_fails(&back_up(&path, &address, "1"), "no active controller");
    assert_eq!(fs::read(&path).unwrap(), good);
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 3);
}

#[test]
fn backup_switch_cancel_and_finalize_need_alter_on_the_cluster_and_are_audited() {
    let dir = tempfile::tempdir().unwrap();
    let [audit, file] = ["audit.log", "backup"].map(|name| dir.path().join(name));
    let extra = format!("quorate.audit.log.file={}\n", audit.display());
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, &extra);
    cluster.wait_ready();
    let commands: [(&[&str], &str); 6] = [
        (&["backup", file.to_str().unwrap()], "generation 1"),
        (&["switch", "--to", "openraft", "--dry-run"], "dry run passed"),
        (&["switch", "--to", "openraft", "--prepare-only"], "prepared: generation 3 on openraft is ready"),
        (&["cancel"], "cancelled the switch to openraft: the cluster continues on raftrs"),
        (&["switch", "--to", "openraft"], "consensus=openraft\nThen run: quorate consensus finalize -b "),
        (&["finalize"], "finalized generation 4 on openraft"),
    ];
    let run =
        |command: &[&str]| cluster.quorate_as(&Login::plain("bob"), &[&["consensus"], command].concat(), "");
    let allow = |operations| {
        assert!(cluster.quorate(&["acl", "add", "bob", "--operation", operations, "--cluster"], "").ok);
    };
    allow("Describe,AlterConfigs,ClusterAction");
    for (command, _) in commands {
        assert_fails(&run(command), "--operation Alter --cluster");
    }
    assert!(!file.exists());
    allow("Alter");
    for (command, expected) in commands {
        let output = run(command);
        assert!(output.ok && output.stdout.contains(expected), "{command:?}: {output:#?}");
    }
    assert_eq!(cluster.node(1).terminate(), Some(0));

    let text = fs::read_to_string(audit).unwrap();
    let events: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (api, changes) in [("BACKUP_IMAGE", 1), ("SWITCH_BACKEND", 5)] {
        let of = |status| {
            events.iter().filter(move |event| event["api"]["operation"] == api && event["status"] == status)
        };
        assert!(of("Failure").count() > 0, "{api} has no denial in\n{text}");
        assert_eq!(
            of("Success").filter(|event| event["message"].is_string()).count(),
            changes,
            "{api}:\n{text}"
        );
    }
}

#[test]
fn a_switch_outlives_the_only_broker_that_its_command_names() {
    let mut cluster = Cluster::prepare_apart(3, 2, &Backend::Raftrs, "");
    cluster.ids().into_iter().for_each(|node| cluster.node(node).start());
    cluster.wait_ready();
    // A stopped voter holds the switch in its preparation.
    let (voter, address) = (cluster.controller() % 3 + 1, cluster.node(4).address());
    cluster.node(voter).kill();
    let arguments = ["consensus", "switch", "--to", "openraft", "-b", &address];
    let mut switch =
        Background(Command::new(binary()).args(arguments).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(switch.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "preparing generation 2 on openraft");
    assert!(lines.any(|line| line.starts_with(&format!("waiting for node {voter}: "))));
    cluster.node(4).kill();
    cluster.node(voter).start();
    assert_eq!(lines.last().unwrap(), format!("Then run: quorate consensus finalize -b {address}"));
    assert!(switch.0.wait().unwrap().success());
}
