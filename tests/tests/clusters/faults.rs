//! Wrong log directories, damaged files, full and failing disks, and shutdowns: each has a clear error and exit code, and no
//! acknowledged record is lost.

use std::{
    fs,
    io::{ErrorKind, Read as _},
    net::TcpStream,
    path::Path,
    process::Command,
    time::Duration,
};

use quorate_core::protocol::bodies::ApiVersionsRequest;
use quorate_tests::{
    clients::{Client, Record, kafka_tool, kcat_produce},
    cluster::{Backend, Cluster, binary, http_get, program, run, wait_for, wait_within},
    etcd::EtcdServer,
};

fn record(value: &str) -> Record {
    Record {
        offset: None,
        key: None,
        value: Some(value.to_owned()),
        headers: Vec::new(),
        timestamp: 1_700_000_000_000,
    }
}

fn records(count: usize) -> Vec<Record> {
    (0..count).map(|number| record(&format!("value {number}"))).collect()
}

fn values(records: &[Record]) -> Vec<String> {
    records.iter().filter_map(|record| record.value.clone()).collect()
}

fn copy(from: &Path, to: &Path) {
    let out = run(Command::new("cp").arg("-a").arg(from).arg(to), "", Duration::from_secs(30));
    assert!(out.ok, "{out:?}");
}

/// Waits until the process exits with an error whose log contains all of `words`.
fn wait_for_start_error(cluster: &mut Cluster, id: u32, words: &[&str]) {
    let code = cluster.node(id).wait_exit(Duration::from_secs(20));
    let log = cluster.node(id).log_tail();
    assert!(code.is_some_and(|code| code != 0), "{code:?}: {log}");
    for word in words {
        assert!(log.contains(word), "'{word}' is missing in {log}");
    }
    assert!(!log.contains("panicked"), "{log}");
}

/// Waits until the log or `/readyz` contains one of `words`, while the node is not ready.
fn wait_for_message(cluster: &mut Cluster, id: u32, words: &[&str]) {
    let port = cluster.node(id).http_port();
    let mut text = String::new();
    let found = wait_within(Duration::from_secs(20), || {
        let (status, page) = http_get(port, "/readyz").unwrap_or_default();
        assert_ne!(status, 200, "{page}");
        text = cluster.node(id).log_tail() + &page;
        words.iter().any(|word| text.contains(word)).then_some(())
    });
    assert!(found.is_some(), "none of {words:?} in {text}");
    assert!(!text.contains("panicked"), "{text}");
}

#[test]
fn a_log_directory_of_another_node_cluster_or_backend_is_rejected_with_the_reason() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    let (one, two) = (cluster.node(1).data(), cluster.node(2).data());
    cluster.node(2).terminate();

    // Another backend in the properties.
    let properties = cluster.node(2).properties().to_owned();
    let text = fs::read_to_string(&properties).unwrap();
    let other =
        text.replace("consensus=raftrs", "consensus=etcd\nconsensus.etcd.endpoints=http://127.0.0.1:1");
    fs::write(&properties, other).unwrap();
    cluster.node(2).start();
    wait_for_start_error(&mut cluster, 2, &["raftrs", "etcd"]);
    fs::write(&properties, text.replace("consensus=raftrs", "consensus=openraft")).unwrap();
    cluster.node(2).start();
    wait_for_start_error(&mut cluster, 2, &["raftrs", "openraft"]);
    fs::write(&properties, &text).unwrap();

    // The log directory of another node.
    let kept = two.with_file_name("kept");
    fs::rename(&two, &kept).unwrap();
    copy(&one, &two);
    cluster.node(2).start();
    wait_for_start_error(&mut cluster, 2, &["node.id"]);

    // The log directory of another cluster.
    fs::remove_dir_all(&two).unwrap();
    let mut other = Cluster::start(3, &Backend::Raftrs);
    other.wait_ready();
    other.node(2).kill();
    copy(&other.node(2).data(), &two);
    drop(other);
    cluster.node(2).start();
    // The peers in its controller.quorum.voters belong to this cluster, and its log directory to the other.
    wait_for_message(&mut cluster, 2, &["the consensus directory of node 2 belongs to the cluster"]);
    cluster.node(2).kill();

    // A voter with an empty log directory is rejected by the others, and logs the reason.
    fs::remove_dir_all(&two).unwrap();
    cluster.node(2).start();
    wait_for_message(&mut cluster, 2, &["not with this empty one"]);
    cluster.node(2).kill();

    // With its own log directory, it rejoins.
    fs::remove_dir_all(&two).unwrap();
    fs::rename(&kept, &two).unwrap();
    cluster.node(2).start();
    cluster.wait_ready();

    // A voter whose log directory is lost is removed and added again.
    cluster.node(2).kill();
    fs::remove_dir_all(&two).unwrap();
    cluster.node(2).start();
    wait_for_message(&mut cluster, 2, &["not with this empty one"]);
    wait_for_message(&mut cluster, 2, &["join the quorum of the existing cluster"]);
    // The commands try the first broker, which is not in the cluster, and then the others.
    let servers = [2, 1, 3].map(|id| cluster.node(id).address()).join(",");
    let controller = cluster.node(2).port() + 1;
    let change = |arguments: &[&str]| {
        let mut command = Command::new(binary());
        command.arg("consensus").args(arguments).args(["--bootstrap-server", &servers]);
        run(&mut command, "", Duration::from_secs(30))
    };
    let endpoint = format!("127.0.0.1:{controller}");
    let status = change(&["status"]);
    assert!(status.ok && status.stdout.starts_with("leader: node"), "{status:?}");
    let early = change(&["add-voter", "2", &endpoint]);
    assert!(!early.ok && early.stderr.contains("quorate consensus remove-voter"), "{early:?}");
    assert!(change(&["remove-voter", "2"]).ok);
    let added = change(&["add-voter", "2", &endpoint]);
    assert!(added.ok, "{added:?}");
    cluster.wait_ready();
}

#[test]
fn commands_try_the_next_bootstrap_server_if_one_has_no_metadata() {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    cluster.create_topic("listed", 1, 1);
    // One of three voters, which waits for the bootstrap.
    let mut starting = Cluster::prepare(3, &Backend::Raftrs);
    starting.node(1).start();
    wait_for_message(&mut starting, 1, &["missing"]);
    let servers = [starting.node(1).address(), cluster.node(1).address()].join(",");
    let mut list = Command::new(binary());
    list.args(["topic", "list", "--timeout", "1", "--bootstrap-server", &servers]);
    let listed = run(&mut list, "", Duration::from_secs(30));
    assert!(listed.ok && listed.stdout == "listed\n", "{listed:?}");
}

#[test]
fn a_torn_last_batch_is_truncated_and_a_corrupt_one_is_reported_and_never_served() {
    // The replay of the WAL would repair the segment.
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, "quorate.log.wal.bytes=0\n");
    cluster.wait_ready();
    cluster.create_topic("damaged", 1, 3);
    let sent = records(2_000);
    for part in sent.chunks(100) {
        Client::Go.produce(&cluster.bootstrap(), "damaged", 0, "none", part);
    }
    for id in cluster.ids() {
        cluster.node(id).kill();
    }
    let file = |cluster: &mut Cluster, id| cluster.node(id).data().join("damaged-0/00000000000000000000.log");
    // Node 1: an incomplete last batch, as after a crash.
    let torn = file(&mut cluster, 1);
    let mut bytes = fs::read(&torn).unwrap();
    let half = bytes[..150].to_vec();
    bytes.extend_from_slice(&half);
    fs::write(&torn, bytes).unwrap();
    // Node 2: a flipped bit in the middle.
    let flipped = file(&mut cluster, 2);
    let mut bytes = fs::read(&flipped).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(&flipped, bytes).unwrap();

    for id in cluster.ids() {
        cluster.node(id).start();
    }
    for id in [1, 3] {
        cluster.node(id).wait_ready();
    }
    let read = Client::Go.consume(&cluster.bootstrap(), "damaged", 0, sent.len());
    assert_eq!(values(&read), values(&sent));
    wait_for("the corrupt batch in the log", Duration::from_secs(20), || {
        let log = cluster.node(2).log_tail();
        (log.contains("damaged-0") && log.contains("CRC")).then_some(())
    });
}

#[test]
fn a_failed_fsync_stops_the_node_and_the_others_continue() {
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    cluster.create_topic("synced", 3, 3);
    let all = |cluster: &Cluster, from: usize| {
        for partition in 0..3 {
            let part = &records(from + 10)[from..];
            Client::Python.produce(&cluster.bootstrap(), "synced", partition, "none", part);
        }
    };
    all(&cluster, 0);
    let pid = cluster.node(3).pid().to_string();
    let mut strace = program("strace")
        .args([
            "-f",
            "-q",
            "-e",
            "trace=fdatasync",
            "-e",
            "inject=fdatasync:error=EIO",
            "-o",
            "/dev/null",
            "-p",
            &pid,
        ])
        .spawn()
        .expect("strace");
    all(&cluster, 10);
    let code = cluster.node(3).wait_exit(Duration::from_secs(20));
    let _ = strace.kill();
    let _ = strace.wait();
    let log = cluster.node(3).log_tail();
    assert!(code.is_some_and(|code| code != 0), "{code:?}: {log}");
    assert!(log.contains("sync") && !log.contains("panicked"), "{log}");
    all(&cluster, 20);
    cluster.node(3).start();
    cluster.wait_ready();
    for partition in 0..3 {
        let read = Client::Go.consume(&cluster.bootstrap(), "synced", partition, 30);
        assert_eq!(values(&read), values(&records(30)));
    }
}

#[test]
fn only_the_controller_listener_has_connections_while_an_append_hangs() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "quorate.shards=1\n");
    cluster.wait_ready();
    cluster.create_topic("slow", 1, 1);
    let (address, node) = (cluster.bootstrap(), cluster.node(1));
    let produce = || Client::Python.produce(&address, "slow", 0, "none", &records(1));
    produce();
    let (trace, log) = (node.data().with_extension("trace"), node.data().with_extension("strace"));
    let mut strace = program("strace")
        .args([
            "-f",
            "-e",
            "trace=pwritev",
            "-e",
            "inject=pwritev:delay_enter=600s",
            "-p",
            &node.pid().to_string(),
        ])
        .args([
            Path::new("-o"),
            &trace,
            Path::new("-P"),
            &node.data().join("slow-0/00000000000000000000.log"),
        ])
        .stderr(fs::File::create(&log).unwrap())
        .spawn()
        .expect("strace");
    let timeout = Duration::from_secs(20);
    let has = |file: &Path, text| fs::read_to_string(file).is_ok_and(|content| content.contains(text));
    wait_for("strace", timeout, || has(&log, "attached").then_some(()));
    let earlier = TcpStream::connect(&address).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(produce);
        wait_for("the append", timeout, || has(&trace, "pwritev(").then_some(()));
        // The only network thread is blocked, and never takes the later connection.
        let connections = [Ok(earlier), TcpStream::connect(&address)].into_iter().flatten();
        let is_open = |mut connection: TcpStream| {
            connection.set_read_timeout(Some(timeout)).unwrap();
            connection.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        let open = connections.map(is_open).filter(|is_open| *is_open).count();
        let (refused, ready) = (TcpStream::connect(&address), http_get(node.http_port(), "/readyz"));
        let controller = format!("127.0.0.1:{}", node.port() + 1);
        let response = super::group_failover::send(&controller, &ApiVersionsRequest::default());
        strace.kill().unwrap();
        strace.wait().unwrap();
        assert!(response.is_some());
        assert_eq!((open, refused.err().map(|error| error.kind())), (0, Some(ErrorKind::ConnectionRefused)));
        let (status, body) = ready.unwrap();
        assert!(status == 503 && body.contains("check the disk"), "{status}: {body}");
    });
    node.wait_ready();
    produce();
}

#[test]
fn a_full_disk_rejects_writes_and_serves_reads() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, "quorate.log.reserve.bytes=33554432\n");
    let data = cluster.node(1).data();
    fs::create_dir_all(&data).unwrap();
    let mounted = run(
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=96m", "tmpfs"]).arg(&data),
        "",
        Duration::from_secs(10),
    );
    assert!(mounted.ok, "this test mounts a small file system and must run as root: {}", mounted.stderr);
    cluster.node(1).start();
    cluster.wait_ready();
    cluster.create_topic("full", 1, 1);
    let address = cluster.bootstrap();
    let large = record(&"x".repeat(900_000));
    let produce = |count: usize| {
        let mut lines = String::new();
        for _ in 0..count {
            lines.push_str(large.value.as_deref().unwrap());
            lines.push('\n');
        }
        run(
            program("kcat").args([
                "-P",
                "-b",
                &address,
                "-t",
                "full",
                "-p",
                "0",
                "-X",
                "message.timeout.ms=4000",
            ]),
            &lines,
            Duration::from_secs(60),
        )
    };
    let rejected = wait_for("an error", Duration::from_secs(60), || Some(produce(16)).filter(|out| !out.ok));
    assert!(rejected.stderr.to_lowercase().contains("deliver"), "{rejected:?}");
    let read = Client::Go.consume(&address, "full", 0, 16);
    assert_eq!(read.len(), 16);
    // Either the reserve is found to be used, or a write fails before that.
    let log = cluster.node(1).log_tail();
    let message = "produce requests are rejected until there is free space; delete topics or reduce retention.ms or \
         retention.bytes";
    assert!(log.contains(message) && !log.contains("panicked"), "{log}");
    let deleted = kafka_tool(
        "org.apache.kafka.tools.TopicCommand",
        &["--bootstrap-server", &address, "--delete", "--topic", "full"],
        "",
    );
    assert!(deleted.ok, "{deleted:?}");
    cluster.create_topic("again", 1, 1);
    wait_for("space for records", Duration::from_secs(90), || {
        let out = run(
            program("kcat").args(["-P", "-b", &address, "-t", "again", "-X", "message.timeout.ms=2000"]),
            "small\n",
            Duration::from_secs(20),
        );
        out.ok.then_some(())
    });
    cluster.node(1).kill();
    let _ = run(Command::new("umount").arg("-l").arg(&data), "", Duration::from_secs(10));
}

#[test]
fn a_controlled_shutdown_transfers_leadership_and_exits_with_0() {
    for backend in [Backend::Raftrs, Backend::Openraft] {
        let mut cluster = Cluster::start(3, &backend);
        cluster.wait_ready();
        cluster.create_topic("handed", 3, 3);
        kcat_produce(&cluster.bootstrap(), "handed", 0, &[], "a:1\n");
        let leaders = cluster.leaders("handed");
        let leader = u32::try_from(leaders[0]).unwrap();
        assert_eq!(cluster.node(leader).terminate(), Some(0));
        let now = cluster.leaders("handed");
        assert!(now.iter().all(|id| *id > 0 && *id != i64::from(leader)), "{backend:?}: {now:?}");
        kcat_produce(&cluster.bootstrap(), "handed", 0, &[], "b:2\n");
    }
}

#[test]
fn on_etcd_a_killed_controller_is_replaced_before_its_lease_expires() {
    let etcd = EtcdServer::start();
    let lease = "consensus.etcd.lease.ttl.s=60\n";
    let mut cluster = Cluster::start_with(3, &Backend::etcd(&etcd.address()), lease);
    cluster.wait_ready();
    let victim = cluster.controller();
    cluster.create_topic("before", 1, 3);
    cluster.node(victim).kill();
    // Less than half of the lease.
    let mut create = Command::new(binary());
    create.args(["topic", "create", "after", "--timeout", "20", "-b", &cluster.bootstrap()]);
    let out = run(&mut create, "", Duration::from_secs(30));
    assert!(out.ok, "{}\n{}", out.stderr, cluster.logs());
    cluster.node(victim).start();
    cluster.wait_ready();
}
