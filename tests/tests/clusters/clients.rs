//! Kafka's clients and tools on clusters of three nodes with each backend.

use std::{process::Command, time::Duration};

use quorate_tests::{
    clients::{CODECS, Client, Record, kafka_tool, kcat_produce, python, random_seeks},
    cluster::{Backend, Cluster, installed, run},
    etcd::EtcdServer,
    kafka::Kafka,
};

/// The records have old timestamps, and a slow run lasts until the first check of retention.
const NO_RETENTION: &str = "log.retention.ms=-1\n";

fn records() -> Vec<Record> {
    let record =
        |key: Option<&str>, value: Option<&str>, headers: &[(&str, Option<&str>)], timestamp| Record {
            offset: None,
            key: key.map(str::to_owned),
            value: value.map(str::to_owned),
            headers: headers
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)))
                .collect(),
            timestamp,
        };
    let mut all = vec![
        record(Some("key"), Some("value"), &[], 1_700_000_000_000),
        record(None, Some("no key"), &[], 1_700_000_000_001),
        record(Some("tombstone"), None, &[], 1_700_000_000_002),
        record(Some(""), Some(""), &[], 1_700_000_000_003),
        record(
            Some("headers"),
            Some("x"),
            &[("h", Some("1")), ("h", Some("2")), ("empty", Some("")), ("null", None)],
            1_600_000_000_000,
        ),
        record(Some("ключ"), Some("värde ✓"), &[("заголовок", Some("πράγμα"))], 1_700_000_000_005),
        record(Some("large"), Some(&"0123456789abcdef".repeat(12_000)), &[], 1_700_000_000_006),
    ];
    for number in 0..500 {
        let (key, value) =
            (format!("k{}", number % 7), format!("{{\"number\": {number}, \"text\": \"some text\"}}"));
        all.push(record(Some(&key), Some(&value), &[], 1_700_000_001_000 + number));
    }
    all
}

fn each_client_consumes_the_records_of_each_other(cluster: &Cluster) {
    let bootstrap = cluster.bootstrap();
    let producers = [Client::Python, Client::Java, Client::Go];
    cluster.create_topic("matrix", u32::try_from(producers.len() * CODECS.len()).unwrap(), 3);
    let sent = records();
    for (p, producer) in producers.into_iter().enumerate() {
        for (c, codec) in CODECS.into_iter().enumerate() {
            let partition = p * CODECS.len() + c;
            let offsets = producer.produce(&bootstrap, "matrix", partition, codec, &sent);
            let expected: Vec<i64> = (0..i64::try_from(sent.len()).unwrap()).collect();
            assert_eq!(offsets, expected, "{producer:?} with {codec}");
            let mut consumers = vec![Client::Python, Client::Go, Client::Kcat];
            if (p + c) % 3 == 0 {
                consumers.push(Client::Java);
            }
            for consumer in consumers {
                let read = consumer.consume(&bootstrap, "matrix", partition, sent.len());
                assert_eq!(read.len(), sent.len(), "{consumer:?} consumes {producer:?} with {codec}");
                for (at, (read, sent)) in read.into_iter().zip(&sent).enumerate() {
                    let expected = Record { offset: Some(i64::try_from(at).unwrap()), ..sent.clone() };
                    assert_eq!(read, expected, "{consumer:?} consumes {producer:?} with {codec}");
                }
            }
        }
    }
}

fn kcat_produces_with_each_codec(cluster: &Cluster) {
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("kcat", 5, 3);
    for (partition, codec) in CODECS.into_iter().enumerate() {
        let lines = "a:1\nb:2\nc:\n";
        kcat_produce(&bootstrap, "kcat", partition, &["-z", codec, "-H", "h=1", "-H", "h=2", "-Z"], lines);
        let read = Client::Go.consume(&bootstrap, "kcat", partition, 3);
        let pairs: Vec<_> = read.iter().map(|r| (r.key.as_deref(), r.value.as_deref())).collect();
        assert_eq!(pairs, [(Some("a"), Some("1")), (Some("b"), Some("2")), (Some("c"), None)], "{codec}");
        let headers = vec![("h".to_owned(), Some("1".to_owned())), ("h".to_owned(), Some("2".to_owned()))];
        assert!(read.iter().all(|r| r.headers == headers), "{codec}: {read:?}");
    }
}

/// Most batches, and some records, exceed the clients' fetch limits for a partition or a response.
fn each_client_seeks_to_random_offsets(bootstrap: &str) -> String {
    const PARTITIONS: usize = 5;
    const RECORDS: usize = 300;
    let create = format!("--create --topic seeks --partitions {PARTITIONS} --bootstrap-server {bootstrap}");
    let created =
        kafka_tool("org.apache.kafka.tools.TopicCommand", &create.split(' ').collect::<Vec<_>>(), "");
    assert!(created.ok, "{created:?}");
    for partition in 0..PARTITIONS {
        let size = |offset: usize| if offset % 50 == 7 { 5000 } else { offset * 37 % 400 };
        let line = |offset| format!("key:{partition}-{offset}-{}\n", "x".repeat(size(offset)));
        let lines: String = (0..RECORDS).map(line).collect();
        kcat_produce(bootstrap, "seeks", partition, &["-X", "batch.num.messages=7"], &lines);
    }
    let read = random_seeks(bootstrap, "seeks", PARTITIONS, RECORDS);
    let (_, expected) = read.first().unwrap();
    assert_eq!(expected.lines().count(), 60);
    for (library, lines) in &read {
        assert_eq!(lines, expected, "{library} has consumed other records");
    }
    expected.clone()
}

#[test]
fn clients_that_seek_and_pause_read_the_same_as_from_kafka() {
    let kafka = Kafka::start(1, "");
    let mut cluster = Cluster::start(3, &Backend::Raftrs);
    cluster.wait_ready();
    let read = each_client_seeks_to_random_offsets(&cluster.bootstrap());
    assert_eq!(read, each_client_seeks_to_random_offsets(&kafka.bootstrap()));
}

fn command_line_tools_work(cluster: &mut Cluster) {
    let bootstrap = cluster.bootstrap();
    let tool = |class: &str, args: &[&str], input: &str| {
        let class = format!("org.apache.kafka.tools.{class}");
        let out = kafka_tool(&class, args, input);
        assert!(out.ok, "{class} {args:?}: {}{}", out.stdout, out.stderr);
        out.stdout
    };
    let at = ["--bootstrap-server", &bootstrap];
    let with = |args: &[&'static str]| -> Vec<String> {
        at.iter().map(|s| (*s).to_owned()).chain(args.iter().map(|s| (*s).to_owned())).collect()
    };
    let call = |class: &str, args: &[&'static str], input: &str| {
        let args = with(args);
        tool(class, &args.iter().map(String::as_str).collect::<Vec<_>>(), input)
    };
    let create =
        "--create --topic console --partitions 2 --replication-factor 3 --config retention.ms=86400000";
    let created = call("TopicCommand", &create.split(' ').collect::<Vec<_>>(), "");
    assert!(created.contains("Created topic console"), "{created}");
    assert!(call("TopicCommand", &["--list"], "").lines().any(|line| line == "console"));
    let described = call("TopicCommand", &["--describe", "--topic", "console"], "");
    assert!(
        described.contains("PartitionCount: 2") && described.contains("ReplicationFactor: 3"),
        "{described}"
    );
    assert!(described.contains("retention.ms=86400000"), "{described}");

    // The key selects partition 0.
    let keyed = ["--topic", "console", "--sync", "--reader-property", "parse.key=true"];
    call("ConsoleProducer", &keyed, "a\tone\na\ttwo\na\tthree\n");
    let three = ["--topic", "console", "--partition", "0", "--offset", "earliest", "--max-messages", "3"];
    assert_eq!(call("consumer.ConsoleConsumer", &three, ""), "one\ntwo\nthree\n");

    call("TopicCommand", &["--alter", "--topic", "console", "--partitions", "4"], "");
    let described = call("TopicCommand", &["--describe", "--topic", "console"], "");
    assert!(described.contains("PartitionCount: 4"), "{described}");
    let at_end = ["--topic", "console", "--partition", "3", "--offset", "earliest", "--timeout-ms", "3000"];
    assert_eq!(
        call("consumer.ConsoleConsumer", &at_end, ""),
        "",
        "a new partition is empty and has a leader"
    );

    let directories = call("LogDirsCommand", &["--describe", "--topic-list", "console"], "");
    assert_eq!(directories.matches(r#""partition":"console-0""#).count(), 3, "{directories}");
    let offsets = tempfile::NamedTempFile::new().unwrap();
    let all = r#"{"partitions": [{"topic": "console", "partition": 0, "offset": -1}], "version": 1}"#;
    std::fs::write(offsets.path(), all).unwrap();
    let file = offsets.path().to_str().unwrap();
    tool("DeleteRecordsCommand", &["--bootstrap-server", &bootstrap, "--offset-json-file", file], "");
    let at_start = ["--topic", "console", "--partition", "0", "--offset", "earliest", "--timeout-ms", "3000"];
    assert_eq!(call("consumer.ConsoleConsumer", &at_start, ""), "", "the records were deleted");

    call("LeaderElectionCommand", &["--election-type", "preferred", "--all-topic-partitions"], "");

    let quorum = call("MetadataQuorumCommand", &["describe", "--status"], "");
    assert!(quorum.contains("LeaderId:") && quorum.contains("CurrentVoters:"), "{quorum}");
    let replication = call("MetadataQuorumCommand", &["describe", "--replication"], "");
    assert!(replication.lines().count() >= 4, "a header and three nodes: {replication}");

    let deleted = call("TopicCommand", &["--delete", "--topic", "console"], "");
    assert!(!deleted.contains("Error"), "{deleted}");
    assert!(!call("TopicCommand", &["--list"], "").lines().any(|line| line == "console"));
}

/// `DumpLogSegments` reads the files of a running and of a stopped node, and its index check passes.
fn log_segments_can_be_dumped(cluster: &mut Cluster) {
    let directory = cluster.node(1).data().join("matrix-0");
    let dump = |is_running: bool| {
        for file in
            ["00000000000000000000.log", "00000000000000000000.index", "00000000000000000000.timeindex"]
        {
            let path = directory.join(file);
            let mut args = vec!["--files", path.to_str().unwrap()];
            if file.ends_with(".log") {
                args.extend(["--deep-iteration", "--print-data-log"]);
            } else {
                args.push("--index-sanity-check");
            }
            let out = kafka_tool("org.apache.kafka.tools.DumpLogSegments", &args, "");
            let out = if out.ok { out } else { kafka_tool("kafka.tools.DumpLogSegments", &args, "") };
            assert!(out.ok, "running {is_running}, {file}: {}{}", out.stdout, out.stderr);
            let bad = ["Mismatches", "not passed", "Exception", "isvalid: false", "Non-sequential"];
            assert!(
                !bad.iter().any(|bad| out.stdout.contains(bad)),
                "running {is_running}, {file}: {}",
                out.stdout
            );
            if file.ends_with(".log") {
                assert!(
                    out.stdout.contains("värde ✓") || out.stdout.contains("isvalid: true"),
                    "{}",
                    out.stdout
                );
            }
        }
    };
    dump(true);
    assert_eq!(cluster.node(1).terminate(), Some(0));
    dump(false);
    cluster.node(1).start();
    cluster.node(1).wait_ready();
}

/// One client produces the content of source files, and another consumes them after all nodes were killed.
fn files_are_unchanged_after_all_nodes_were_killed(cluster: &mut Cluster) {
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("files", 1, 3);
    #[expect(clippy::disallowed_methods, reason = "cargo's directory is in an environment variable")]
    let home = std::env::var("CARGO_HOME").unwrap_or_else(|_| std::env::var("HOME").unwrap() + "/.cargo");
    let sources = format!("{home}/registry/src");
    let sent = run(
        Command::new(installed("bin/quorate-go-client")).args([
            "files",
            &bootstrap,
            "files",
            "0",
            &sources,
            "104857600",
        ]),
        "",
        Duration::from_secs(300),
    );
    assert!(sent.ok, "{}", sent.stderr);
    let (files, count) = sent.stdout.trim_end().rsplit_once('\n').expect("files and a count");
    let count = count.strip_prefix("records ").expect("a count");
    for id in cluster.ids() {
        cluster.node(id).kill();
    }
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let read = run(
        Client::Python.command().args(["files", &bootstrap, "files", "0", count]),
        "",
        Duration::from_secs(300),
    );
    assert!(read.ok, "{}\n{}", read.stderr, cluster.logs());
    assert!(read.stdout.trim_end() == files, "the consumed files differ from the produced ones");
    println!("{count} records of {} files are unchanged after all nodes were killed", files.lines().count());
}

fn the_admin_client_of_librdkafka_works(cluster: &Cluster) {
    let out = run(python("admin.py").args([&cluster.bootstrap(), "managed"]), "", Duration::from_secs(120));
    assert!(out.ok, "{}\n{}", out.stderr, cluster.logs());
    assert_eq!(out.stdout.trim_end(), r#"{"nodes": [1, 2, 3], "replicas": [3, 3], "end": 0}"#);
}

fn test_all(mut cluster: Cluster) {
    cluster.wait_ready();
    the_admin_client_of_librdkafka_works(&cluster);
    each_client_consumes_the_records_of_each_other(&cluster);
    kcat_produces_with_each_codec(&cluster);
    command_line_tools_work(&mut cluster);
    log_segments_can_be_dumped(&mut cluster);
    files_are_unchanged_after_all_nodes_were_killed(&mut cluster);
}

#[test]
fn clients_and_tools_work_on_raftrs() {
    test_all(Cluster::start_with(3, &Backend::Raftrs, NO_RETENTION));
}

/// Clients do not depend on the backend, so a part of the tests is enough here.
#[test]
fn clients_work_on_openraft() {
    let mut cluster = Cluster::start(3, &Backend::Openraft);
    cluster.wait_ready();
    kcat_produces_with_each_codec(&cluster);
    files_are_unchanged_after_all_nodes_were_killed(&mut cluster);
}

#[test]
fn clients_and_tools_work_on_etcd() {
    let etcd = EtcdServer::start();
    test_all(Cluster::start_with(3, &Backend::etcd(&etcd.address()), NO_RETENTION));
}
