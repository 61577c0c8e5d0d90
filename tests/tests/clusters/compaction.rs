//! Log compaction on real processes: what Kafka's clients and tools read from cleaned logs, compared with Apache Kafka.

use std::{fs, time::Duration};

use quorate_tests::{
    clients::{Client, Record, kafka_tool, kcat_produce},
    cluster::{Backend, Cluster, wait_within},
    kafka::Kafka,
};

const KEYS: usize = 40;
const RECORDS: usize = 3000;
/// Every fifth key is deleted last.
const TOMBSTONES: usize = KEYS / 5;

/// The same for Quorate and Kafka. Kafka's minimum of `log.cleaner.backoff.ms` is 0.
const CLEANER: &str = "log.cleaner.backoff.ms=100\n";

fn create(bootstrap: &str, topic: &str, replicas: &str) {
    let mut args = vec!["--bootstrap-server", bootstrap, "--create", "--topic", topic];
    args.extend(["--partitions", "1", "--replication-factor", replicas]);
    for config in ["cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0.01"] {
        args.extend(["--config", config]);
    }
    let created = kafka_tool("org.apache.kafka.tools.TopicCommand", &args, "");
    assert!(created.ok, "{}{}", created.stdout, created.stderr);
}

/// Produces many values of few keys with an idempotent producer, and then a record that seals their segment.
fn produce(bootstrap: &str, topic: &str) {
    let value = |number: usize| {
        let is_last = number + KEYS >= RECORDS;
        if is_last && number.is_multiple_of(5) { String::new() } else { format!("value {number}") }
    };
    let lines: String =
        (0..RECORDS).map(|number| format!("key{}:{}\n", number % KEYS, value(number))).collect();
    let options = ["-Z", "-z", "lz4", "-X", "enable.idempotence=true", "-X", "batch.num.messages=70"];
    kcat_produce(bootstrap, topic, 0, &options, &lines);
    std::thread::sleep(Duration::from_millis(300));
    kcat_produce(bootstrap, topic, 0, &[], "last:1\n");
}

/// Offset, key and value of all records, once the log has no superseded record any more.
fn cleaned(bootstrap: &str, topic: &str) -> Vec<(i64, String, Option<String>)> {
    let mut read = Vec::new();
    let cleaned = wait_within(Duration::from_secs(60), || {
        read = content(Client::Kcat.consume(bootstrap, topic, 0, RECORDS + 1));
        (read.len() == KEYS + 1).then_some(())
    });
    assert!(cleaned.is_some(), "{} records are left: {read:?}", read.len());
    read
}

fn content(records: Vec<Record>) -> Vec<(i64, String, Option<String>)> {
    records.into_iter().map(|record| (record.offset.unwrap(), record.key.unwrap(), record.value)).collect()
}

/// `DumpLogSegments` reads all files of the partition.
fn dump(cluster: &mut Cluster, node: u32, topic: &str) {
    let directory = cluster.node(node).data().join(format!("{topic}-0"));
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let extension = path.extension().unwrap_or_default().to_str().unwrap();
        let check: &[&str] = match extension {
            "log" => &["--deep-iteration", "--print-data-log"],
            "index" | "timeindex" => &["--index-sanity-check"],
            _ => continue,
        };
        let args = [&["--files", path.to_str().unwrap()], check].concat();
        let out = kafka_tool("org.apache.kafka.tools.DumpLogSegments", &args, "");
        let out = if out.ok { out } else { kafka_tool("kafka.tools.DumpLogSegments", &args, "") };
        let bad = ["Mismatches", "not passed", "Exception", "isvalid: false", "Non-sequential"];
        let is_bad = bad.iter().any(|bad| out.stdout.contains(bad));
        assert!(out.ok && !is_bad, "{}: {}{}", path.display(), out.stdout, out.stderr);
    }
}

#[test]
fn clients_read_the_same_from_a_compacted_topic_as_from_kafka() {
    let kafka = Kafka::start(1, CLEANER);
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, CLEANER);
    cluster.wait_ready();
    let bootstrap = cluster.bootstrap();
    create(&bootstrap, "latest", "3");
    produce(&bootstrap, "latest");
    let read = cleaned(&bootstrap, "latest");
    let tombstones = read.iter().filter(|(_, _, value)| value.is_none()).count();
    assert_eq!(tombstones, TOMBSTONES);

    create(&kafka.bootstrap(), "latest", "1");
    produce(&kafka.bootstrap(), "latest");
    assert_eq!(read, cleaned(&kafka.bootstrap(), "latest"));
    drop(kafka);

    for client in [Client::Java, Client::Python, Client::Go] {
        assert_eq!(content(client.consume(&bootstrap, "latest", 0, KEYS + 1)), read, "{client:?}");
    }
    dump(&mut cluster, 1, "latest");
    for id in cluster.ids() {
        cluster.node(id).kill();
    }
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    assert_eq!(cleaned(&cluster.bootstrap(), "latest"), read);
}
