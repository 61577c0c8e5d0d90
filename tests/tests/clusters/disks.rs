//! Log directories that are missing, replaced or not accessible.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command, time::Duration};

use quorate_tests::cluster::{Backend, Cluster, Node, binary, quorate, run, wait_for};

#[test]
fn a_node_starts_without_a_lost_disk_after_accept_loss_and_restores_its_replicas() {
    let mut cluster = Cluster::prepare(3, &Backend::Raftrs);
    for id in cluster.ids() {
        let node = cluster.node(id);
        let first = node.data();
        let second = first.with_file_name("second");
        node.set("log.dirs", &format!("{},{}", first.display(), second.display()));
        node.start();
    }
    cluster.wait_ready();
    cluster.create_topic("copied", 4, 3);
    let bootstrap = cluster.bootstrap();
    for partition in ["0", "1", "2", "3"] {
        let written = quorate(&["produce", "copied", "--partition", partition, "-b", &bootstrap], "a record");
        assert!(written.ok, "{written:?}");
    }

    let node = cluster.node(2);
    node.kill();
    let second = node.data().with_file_name("second");
    let old = second.with_file_name("old");
    fs::rename(&second, &old).expect("the disk is removed");
    node.start();
    assert_eq!(node.wait_exit(Duration::from_secs(20)), Some(78), "{}", node.log_tail());
    let log = node.log_tail();
    let expected = [&*second.to_string_lossy(), "quorate log-dirs accept-loss"];
    assert!(expected.iter().all(|text| log.contains(text)), "{log}");

    let properties = node.properties().display().to_string();
    let accepted = quorate(&["log-dirs", "accept-loss", &properties], "");
    assert!(accepted.ok, "{accepted:?}");
    node.start();
    node.wait_ready();
    wait_for("all replicas in the ISR", Duration::from_secs(30), || {
        let described = quorate(&["topic", "describe", "copied", "-b", &bootstrap], "");
        let isrs = described.stdout.lines().filter_map(|line| line.split("isr ").nth(1));
        (isrs.filter(|nodes| nodes.split(',').count() == 3).count() == 4).then_some(())
    });

    // The old disk is mounted again, in the place of the new one.
    let node = cluster.node(2);
    node.kill();
    let new = second.with_file_name("new");
    fs::rename(&second, &new).and_then(|()| fs::rename(&old, &second)).expect("the old disk is mounted");
    node.start();
    assert_eq!(node.wait_exit(Duration::from_secs(20)), Some(78), "{}", node.log_tail());
    assert!(node.log_tail().contains("its partitions are out of date"), "{}", node.log_tail());
    fs::rename(&second, &old).and_then(|()| fs::rename(&new, &second)).expect("the new disk is mounted");
    node.start();
    node.wait_ready();
}

/// Follows "Replacing a voter" in `docs/raft.md` and "Replacing a disk" in `docs/operations.md`.
#[test]
fn a_voter_that_has_lost_its_metadata_disk_is_replaced_and_keeps_the_replicas_on_other_disks() {
    let mut cluster = Cluster::prepare(3, &Backend::Raftrs);
    for id in cluster.ids() {
        let node = cluster.node(id);
        let second = node.data().with_file_name("second");
        node.set("log.dirs", &format!("{},{}", node.data().display(), second.display()));
        node.start();
    }
    cluster.wait_ready();
    cluster.create_topic("sole", 12, 1);
    let bootstrap = cluster.bootstrap();
    for partition in 0..12 {
        let partition = partition.to_string();
        let written = quorate(&["produce", "sole", "--partition", &partition, "-b", &bootstrap], &partition);
        assert!(written.ok, "{written:?}");
    }

    let node = cluster.node(2);
    node.kill();
    let second = node.data().with_file_name("second");
    let kept: Vec<String> = fs::read_dir(&second)
        .expect("the other disk")
        .map(|entry| entry.expect("a directory entry").file_name().to_string_lossy().into_owned())
        .filter_map(|name| name.strip_prefix("sole-").map(str::to_owned))
        .collect();
    assert!(!kept.is_empty(), "node 2 has the only replica of some partitions on its other disk");
    fs::remove_dir_all(node.data()).expect("the disk is removed");
    let properties = node.properties().display().to_string();
    let accepted = quorate(&["log-dirs", "accept-loss", &properties], "");
    assert!(accepted.ok && accepted.stdout.contains("remove-voter 2"), "{accepted:?}");
    // It serves the replicas on its other disk, but becomes ready only when it is a voter again.
    node.start();

    let endpoint = format!("127.0.0.1:{}", node.port() + 1);
    let others = cluster.node(1).address();
    for change in [["remove-voter", "2"].as_slice(), &["add-voter", "2", &endpoint]] {
        let changed = quorate(&[&["consensus"], change, &["-b", &others]].concat(), "");
        assert!(changed.ok, "{changed:?}");
    }
    cluster.wait_ready();
    for partition in kept {
        let read = quorate(&["consume", "sole", "--partition", &partition, "-b", &bootstrap], "");
        assert_eq!(read.stdout.trim(), partition, "the records on the other disk are retained: {read:?}");
    }
}

#[test]
fn the_error_for_a_low_limit_of_open_files_names_the_limit() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let properties = cluster.node(1).properties().display().to_string();
    for limit in [10, 40, 100] {
        let start = format!("ulimit -n {limit}; exec \"$0\" server \"$1\"");
        let mut command = Command::new("sh");
        command.args(["-c", &start]).arg(binary()).arg(&properties);
        let ended = run(&mut command, "", Duration::from_secs(20));
        let last = ended.stderr.lines().last().unwrap_or_default().to_owned();
        assert!(last.contains("LimitNOFILE") && last.contains(&limit.to_string()), "{ended:?}");
        assert!(!ended.stderr.contains("panicked"), "{ended:?}");
    }
}

/// Without a real power cut, the files keep all records. The nodes take them for what a power cut has left.
#[test]
fn after_a_power_cut_of_all_nodes_a_replicated_topic_has_a_leader_and_its_records() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    let bootstrap = cluster.bootstrap();
    let config = "flush.messages=9223372036854775807";
    let created = quorate(&["topic", "create", "cached", "--config", config, "-b", &bootstrap], "");
    assert!(created.ok, "{created:?}");
    let written = quorate(&["produce", "cached", "-b", &bootstrap], "one\ntwo\n");
    assert!(written.ok, "{written:?}");

    for id in cluster.ids() {
        cluster.node(id).kill();
    }
    for id in cluster.ids() {
        let node = cluster.node(id);
        pretend_reboot(node);
        node.start();
    }
    cluster.wait_ready();
    let leaders = wait_for("a leader", Duration::from_secs(30), || {
        Some(cluster.leaders("cached")).filter(|leaders| !leaders.is_empty() && !leaders.contains(&-1))
    });
    let read = quorate(&["consume", "cached", "-b", &bootstrap], "");
    assert_eq!(read.stdout, "one\ntwo\n", "{leaders:?} {read:?}\n{}", cluster.logs());
}

#[test]
fn records_that_a_power_cut_takes_from_a_segment_are_replayed_from_the_wal() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    let bootstrap = cluster.bootstrap();
    let node = cluster.node(1);
    let segment = node.data().join("orders-0/00000000000000000000.log");
    // A record is synced in its segment until the WAL is active, and during a checkpoint.
    let (mut expected, mut before_last) = (String::new(), Vec::new());
    wait_for("a record in the WAL", Duration::from_secs(30), || {
        let value = format!("record {}.", expected.len());
        before_last = fs::read(&segment).unwrap_or_default();
        assert!(quorate(&["produce", "orders", "-b", &bootstrap], &value).ok);
        expected += &format!("{value}\n");
        let wal = fs::read(node.data().join("quorate.1.wal")).expect("the WAL");
        String::from_utf8_lossy(&wal).contains(&value).then_some(())
    });
    node.kill();
    fs::write(&segment, before_last).expect("the segment");
    pretend_reboot(node);
    node.start();
    node.wait_ready();
    assert_eq!(quorate(&["consume", "orders", "-b", &bootstrap], "").stdout, expected, "{}", node.log_tail());
}

#[test]
fn an_emptied_log_directory_goes_offline_and_a_node_stops_with_that_of_its_metadata() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let (address, node) = (cluster.bootstrap(), cluster.node(1));
    let second = node.data().with_extension("2");
    node.set("log.dirs", &format!("{},{}", node.data().display(), second.display()));
    node.start();
    node.wait_ready();
    fs::remove_dir_all(&second).expect("the removal");
    wait_for("the directory to go offline", Duration::from_secs(60), || {
        node.log_tail().contains("is offline").then_some(())
    });
    assert!(quorate(&["produce", "kept", "-b", &address], "record").ok, "{}", node.log_tail());
    fs::rename(node.data(), node.data().with_extension("gone")).expect("the rename");
    fs::remove_dir_all(node.data().with_extension("gone")).expect("the removal");
    assert_eq!(node.wait_exit(Duration::from_secs(60)), Some(1));
    assert!(node.log_tail().contains("emptied or unmounted"), "{}", node.log_tail());
}

#[test]
fn the_metadata_moves_to_another_directory() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    let (address, node) = (cluster.bootstrap(), cluster.node(1));
    assert!(quorate(&["produce", "kept", "-b", &address], "record").ok);
    node.terminate();
    let script = "mkdir ../meta && for name in consensus image-* quorate.life quorate.observer voter-directory-id; do \
                  [ ! -e $name ] || mv $name ../meta; done";
    assert!(
        run(Command::new("sh").args(["-c", script]).current_dir(node.data()), "", Duration::from_secs(20)).ok
    );
    node.set("metadata.log.dir", &node.data().with_file_name("meta").display().to_string());
    node.start();
    node.wait_ready();
    assert_eq!(quorate(&["consume", "kept", "-b", &address], "").stdout, "record\n");
}

/// Makes a stopped node assume that its machine has rebooted.
fn pretend_reboot(node: &Node) {
    let path = node.data().join("quorate.life");
    let state = fs::read_to_string(&path).expect("the shutdown state");
    let boot = state.lines().find(|line| line.starts_with("boot=")).expect("the id of the boot");
    fs::write(&path, state.replacen(boot, "boot=another", 1)).expect("the shutdown state");
}

#[test]
fn the_error_for_an_unwritable_log_directory_names_the_key_and_the_user() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let node = cluster.node(1);
    fs::create_dir(node.data()).expect("the directory");
    fs::set_permissions(node.data(), fs::Permissions::from_mode(0o555)).expect("the permissions");
    let mut command = Command::new("setpriv");
    if rustix::process::geteuid().is_root() {
        command.args(["--bounding-set=-dac_override", "--inh-caps=-all"]);
    }
    let ended = run(command.arg(binary()).arg("server").arg(node.properties()), "", Duration::from_secs(20));
    for expected in ["raftrs", "log.dirs", "is not writable by"] {
        assert!(!ended.ok && ended.stderr.contains(expected), "{ended:?}");
    }
}
