//! Upgrades in place, from the data of earlier releases in `tests/releases`. `record.py` there writes it.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use bytes::BufMut as _;
use quorate_tests::{
    clients::{CODECS, Client, kafka_tool},
    cluster::{Backend, Cluster, Node, Output, quorate, run, wait_for},
    etcd::EtcdServer,
    migration::{Side, define_source},
};
use serde_json::Value;

use crate::group_commands::{fail, partition, succeed};

/// The archives are older than any retention. The recorded member of a streams group must outlast a slow start.
const KEYS: &str = "offsets.retention.minutes=2147483647\n\
                    group.streams.session.timeout.ms=600000\ngroup.streams.max.session.timeout.ms=600000\n";
/// Users log in on another listener, see [`add_sasl_listener`].
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          super.users=User:ANONYMOUS\nsasl.enabled.mechanisms=SCRAM-SHA-512\n";
const SASL_PORT_OFFSET: u16 = 5;
/// The promotion is in the metadata snapshot, and the failover in entries after it.
const MIRRORED_TOPICS: [&str; 3] = ["failed-over promoted", "following mirroring", "promoted promoted"];

#[test]
fn the_data_of_0bdf069_opens_on_raftrs() {
    check_records_and_configs(&mut open("0bdf069", "raftrs").0);
}

#[test]
fn the_data_of_0bdf069_opens_on_openraft() {
    check_records_and_configs(&mut open("0bdf069", "openraft").0);
}

#[test]
fn the_data_of_0bdf069_opens_on_etcd() {
    check_records_and_configs(&mut open("0bdf069", "etcd").0);
}

#[test]
fn the_data_of_17e99db_opens_on_raftrs() {
    check_groups_and_all_else(&mut open("17e99db", "raftrs").0);
}

#[test]
fn the_data_of_17e99db_opens_on_openraft() {
    check_groups_and_all_else(&mut open("17e99db", "openraft").0);
}

#[test]
fn the_data_of_17e99db_opens_on_etcd() {
    check_groups_and_all_else(&mut open("17e99db", "etcd").0);
}

#[test]
fn the_data_of_ff88fa7_opens_on_raftrs() {
    check_users_and_all_else(&mut open("ff88fa7", "raftrs").0, "raftrs");
}

#[test]
fn the_data_of_ff88fa7_opens_on_openraft() {
    check_users_and_all_else(&mut open("ff88fa7", "openraft").0, "openraft");
}

#[test]
fn the_data_of_ff88fa7_opens_on_etcd() {
    check_users_and_all_else(&mut open("ff88fa7", "etcd").0, "etcd");
}

#[test]
fn the_data_of_4e628c7e_opens_on_raftrs() {
    check_bucket_and_all_else(&mut open("4e628c7e", "raftrs").0, "raftrs");
}

#[test]
fn the_data_of_4e628c7e_opens_on_openraft() {
    check_bucket_and_all_else(&mut open("4e628c7e", "openraft").0, "openraft");
}

#[test]
fn the_data_of_4e628c7e_opens_on_etcd() {
    check_bucket_and_all_else(&mut open("4e628c7e", "etcd").0, "etcd");
}

/// Starts the nodes on an archive. Node 3 has lost its metadata image, so that it reads what the backend has stored.
pub(super) fn open(release: &str, backend: &str) -> (Cluster, Option<EtcdServer>) {
    let mut etcd = (backend == "etcd").then(EtcdServer::start);
    let configured = match &etcd {
        Some(etcd) => {
            Backend::Etcd { url: format!("http://{}", etcd.address()), prefix: "/quorate/default".to_owned() }
        }
        None if backend == "raftrs" => Backend::Raftrs,
        None => Backend::Openraft,
    };
    let mut cluster = Cluster::prepare_with(3, &configured, KEYS);
    extract(&format!("{release}-{backend}.tar.xz"), &cluster);
    if let Some(etcd) = &mut etcd {
        etcd.restore(&cluster.directory().join("etcd.db"));
    }
    let has_users = cluster.directory().join("metadata.backup").exists();
    if has_users {
        cluster.ids().into_iter().for_each(|id| add_sasl_listener(cluster.node(id)));
    }
    if cluster.directory().join("bucket").exists() {
        configure_bucket_and_sources(&mut cluster);
    }
    let images = files(&cluster.node(3).data(), |name| name.starts_with("image-"));
    assert!(!images.is_empty());
    images.iter().for_each(|image| fs::remove_file(image).unwrap());
    if has_users && etcd.is_some() {
        // etcd has the recorded addresses of the controllers until an election, and rejects an empty node with others.
        [1, 2].into_iter().for_each(|id| cluster.node(id).start());
        cluster.controller();
        cluster.node(3).start();
        cluster.wait_ready();
    } else {
        start(&mut cluster);
    }
    (cluster, etcd)
}

fn add_sasl_listener(node: &Node) {
    let listener = format!("\nlisteners=SASL_PLAINTEXT://127.0.0.1:{},", node.port() + SASL_PORT_OFFSET);
    node.configure(|text| {
        let text = text.replace("protocol.map=", "protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,");
        text.replace("\nlisteners=", &listener) + AUTHORIZER
    });
}

/// Uses the bucket of the archive, and an empty directory for the sources of mirrors.
pub(super) fn configure_bucket_and_sources(cluster: &mut Cluster) {
    let url = format!("file://{}", cluster.directory().join("bucket").display());
    let sources = cluster.directory().join("sources");
    fs::create_dir(&sources).unwrap();
    for id in cluster.ids() {
        cluster.node(id).set("quorate.tiered.url", &url);
        cluster.node(id).set("quorate.tiered.segment.ms", "2000");
        cluster.node(id).set("log.retention.check.interval.ms", "200");
        cluster.node(id).set("quorate.mirror.sources.dir", sources.to_str().unwrap());
    }
}

fn check_bucket_and_all_else(cluster: &mut Cluster, backend: &str) {
    check_tiered_topic(cluster);
    check_streams_group(cluster);
    check_share_group(cluster);
    check_mirror(cluster);
    check_users_and_all_else(cluster, backend);
    // The metadata is now that of the recorded backup.
    assert_eq!(client(cluster, "consume tiered --max 4 --follow", ""), "remote-0 remote-1 local new");
    assert_eq!(mirrored_topics(cluster), MIRRORED_TOPICS);
}

/// Two records are only in the bucket, and one is only on the disks. Further uploads extend the recorded manifest.
fn check_tiered_topic(cluster: &Cluster) {
    let offset =
        |time: &str| succeed(cluster, &format!("tool kafka-get-offsets --topic tiered --time {time}"), "");
    assert_eq!(client(cluster, "consume tiered --max 3 --follow", ""), "remote-0 remote-1 local");
    assert_ne!(offset("earliest-local"), "tiered:0:0\n");
    client(cluster, "produce tiered", "new");
    // The release has run at other ports.
    succeed(cluster, "config set quorate.tiered.take.over=0000000000000000", "");
    wait_for("the upload", Duration::from_mins(1), || {
        (offset("latest-tiered") == "tiered:0:3\n").then_some(())
    });
}

fn check_streams_group(cluster: &Cluster) {
    let group = succeed(cluster, "group describe app --timeout 45", "");
    let has_row =
        |end: &[&str]| group.lines().any(|line| Vec::from_iter(line.split_whitespace()).ends_with(end));
    assert!(group.starts_with("app  type streams  state Stable"), "{group}");
    assert!(has_row(&["process", "0:0", "none"]), "{group}");
    assert!(has_row(&["0", "batches", "none", "app-changelog"]), "{group}");
    assert_eq!(partition(&group, "batches", 0)[0], "10");
}

/// The offsets 0 and 2 are accepted, 3 is rejected, 1 and 4 are released, and 5 was never delivered.
fn check_share_group(cluster: &Cluster) {
    let options = format!(
        "--bootstrap-server {} --topic jobs --group workers --max-messages 3 \
         --formatter-property print.offset=true --formatter-property print.delivery=true",
        cluster.bootstrap()
    );
    let worker = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
    let read = kafka_tool(worker, &Vec::from_iter(options.split(' ')), "");
    let expected =
        "Offset:1\tDelivery:2\trelease\nOffset:4\tDelivery:2\trelease\nOffset:5\tDelivery:1\tundelivered\n";
    assert_eq!(read.stdout, expected, "{read:?}");
}

/// The copies are readable without the source. When that starts, the mirror continues with the record that it lacks.
fn check_mirror(cluster: &Cluster) {
    assert_eq!(mirrored_topics(cluster), MIRRORED_TOPICS);
    assert_eq!(client(cluster, "consume following --group mirrored --max 1 --follow", ""), "second");
    assert!(fail(cluster, "produce following --value refused --timeout 45").contains("mirror"));
    client(cluster, "produce promoted", "new");
    assert_eq!(client(cluster, "consume promoted --max 4 --follow", ""), "first second local new");
    client(cluster, "produce failed-over", "new");
    assert_eq!(client(cluster, "consume failed-over --max 3 --follow", ""), "first second new");

    let mut source = Cluster::prepare_with(1, &Backend::Raftrs, &format!("{KEYS}{AUTHORIZER}"));
    fs::rename(cluster.directory().join("source/node-1/data"), source.node(1).data()).unwrap();
    start(&mut source);
    define_source(cluster, &Side::of(&source));
    assert_eq!(client(cluster, "consume following --max 3 --follow", ""), "first second uncopied");
}

/// Checks the options of the recorded mirror, and returns the name and the state of each topic.
pub(super) fn mirrored_topics(cluster: &Cluster) -> Vec<String> {
    let status: Value = serde_json::from_str(&client(cluster, "mirror status source --json", "")).unwrap();
    let mirror = &status["mirrors"][0];
    assert_eq!(mirror["options"]["exclude_topics"][0], "app-*", "{status}");
    assert_eq!(mirror["options"]["throttle"], 50_000_000, "{status}");
    let topics = mirror["topics"].as_array().unwrap().iter();
    topics.map(|topic| ["name", "state"].map(|field| topic[field].as_str().unwrap()).join(" ")).collect()
}

fn check_users_and_all_else(cluster: &mut Cluster, backend: &str) {
    let status = client(cluster, "consensus status", "");
    assert!(status.contains(backend) && status.contains("generation 2 "), "{status}");
    check_users(cluster);
    check_transactions(cluster);
    check_groups_and_all_else(cluster);

    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    let backup = cluster.directory().join("metadata.backup");
    for id in cluster.ids() {
        let files = [&backup, cluster.node(id).properties()].map(|path| path.to_str().unwrap());
        let restored = quorate(&["consensus", "restore", files[0], files[1], "--yes"], "");
        assert!(restored.ok, "{restored:?}");
    }
    start(cluster);
    assert!(client(cluster, "consensus status", "").contains("generation 12 "));
    check_users(cluster);
    assert_eq!(client(cluster, "consume latest --max 1 --follow", ""), "acknowledged");
}

/// alice is in the origin of the generation, and bob in its log.
fn check_users(cluster: &mut Cluster) {
    let address = format!("127.0.0.1:{}", cluster.node(3).port() + SASL_PORT_OFFSET);
    let file = cluster.directory().join("client.properties");
    let run_as = |user: &str, password_of: &str, command: &str| -> Output {
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{user}\" password=\"secret-of-{password_of}\";\n"
        );
        fs::write(&file, login).unwrap();
        let options = ["--timeout", "45", "-b", &address, "--command-config", file.to_str().unwrap()];
        quorate(&Vec::from_iter(command.split(' ').chain(options)), "value")
    };
    for (user, command) in [("alice", "produce alice"), ("bob", "consume bob")] {
        let allowed = run_as(user, user, command);
        assert!(allowed.ok, "{allowed:?}");
    }
    for (user, command) in [("alice", "consume bob"), ("bob", "produce bob")] {
        let denied = run_as(user, user, command);
        assert!(!denied.ok && denied.stderr.contains("permission denied"), "{denied:?}");
    }
    let refused = run_as("alice", "bob", "produce alice");
    assert!(!refused.ok && refused.stderr.contains("password"), "{refused:?}");
    assert!(client(cluster, "quota list", "").contains("consumer_byte_rate"));
}

/// The open transaction times out. Its offset of the group `classic` must not take effect.
fn check_transactions(cluster: &Cluster) {
    let read = "consume transactions --follow --isolation";
    assert_eq!(client(cluster, &format!("{read} read_committed --max 2"), ""), "committed later");
    assert_eq!(
        client(cluster, &format!("{read} read_uncommitted --max 4"), ""),
        "committed aborted open later"
    );
    wait_for("the end of the transaction", Duration::from_mins(1), || {
        client(cluster, "transaction describe job", "").contains("CompleteAbort").then_some(())
    });
}

fn check_groups_and_all_else(cluster: &mut Cluster) {
    let records = Client::Kcat.consume(&cluster.bootstrap(), "compacted", 0, 4).into_iter();
    let records = records.map(|record| format!("{:?} {:?} {:?}", record.offset, record.key, record.value));
    let cleaned = [(2, "c", Some("kept")), (3, "a", Some("new")), (4, "b", None), (5, "d", Some("last"))];
    let cleaned = cleaned.map(|(offset, key, value)| format!("{:?} {:?} {value:?}", Some(offset), Some(key)));
    assert_eq!(Vec::from_iter(records), cleaned);
    for (group, next) in [("classic", "snappy-0-"), ("consumer", "lz4-0-")] {
        let read = client(cluster, &format!("consume batches --group {group} --max 1 --follow"), "");
        assert!(read.starts_with(next), "{group}: {read}");
    }
    check_records_and_configs(cluster);
}

fn check_records_and_configs(cluster: &mut Cluster) {
    let values = CODECS
        .iter()
        .flat_map(|codec| (0..10).map(move |number| format!("{codec}-{number}-{}", "x".repeat(40))));
    let values = Vec::from_iter(values).join(" ");
    assert_eq!(client(cluster, "consume batches --max 50 --follow", ""), values);
    // In an archive with write-ahead logs, this record is in no segment.
    assert_eq!(client(cluster, "consume latest --max 1 --follow", ""), "acknowledged");

    // Each producer repeats its batch, and gets the offset that the batch has.
    let segment = fs::read(cluster.node(1).data().join("batches-0/00000000000000000000.log")).unwrap();
    let (mut rest, mut codecs) = (segment.as_slice(), Vec::new());
    while !rest.is_empty() {
        let batch;
        (batch, rest) = rest.split_at(12 + u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize);
        let offset = wait_for("a leader", Duration::from_mins(1), || {
            cluster.ids().into_iter().find_map(|id| produce(cluster.node(id).port(), batch))
        });
        assert_eq!(offset.to_be_bytes(), batch[..8]);
        codecs.push(batch[22] & 7);
    }
    // librdkafka does not use lz4 with a broker without groups, such as 0bdf069.
    assert!(matches!(codecs[..], [0, 1, 2, 0 | 3, 4]), "{codecs:?}");

    // The topic's limit is in the metadata snapshot, the cluster's in an entry after it.
    for (topic, limit) in [("batches", 2000), ("empty", 5000)] {
        let arguments = ["produce", topic, "--timeout", "45", "-b", &cluster.bootstrap()];
        let refused = quorate(&arguments, &"y".repeat(limit));
        assert!(!refused.ok && refused.stderr.contains("max.message.bytes"), "{refused:?}");
    }
    let large = "z".repeat(3000);
    client(cluster, "produce empty", &large);
    client(cluster, "produce batches", "new");
    client(cluster, "topic create new", "");

    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    start(cluster);
    assert_eq!(client(cluster, "consume batches --max 51 --follow", ""), values + " new");
    assert_eq!(client(cluster, "consume empty --max 1 --follow", ""), large);
}

/// Sends a batch to the topic `batches` in Produce v7. Returns its offset, or `None` for an error code.
fn produce(port: u16, batch: &[u8]) -> Option<i64> {
    const TOPIC: &[u8] = b"\0\x07batches";
    let mut request = Vec::new();
    // API key, version, correlation id in two halves, no client id, no transactional id, acks=all.
    [0, 7, 0, 0, -1, -1, -1].into_iter().for_each(|field| request.put_i16(field));
    // Timeout, number of topics.
    [30_000, 1].into_iter().for_each(|field| request.put_i32(field));
    request.put_slice(TOPIC);
    // Number of partitions, partition, size of the batch.
    [1, 0, batch.len() as i32].into_iter().for_each(|field| request.put_i32(field));
    // A producer's batch has the base offset 0.
    request.put_i64(0);
    request.put_slice(&batch[8..]);
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(&[&(request.len() as i32).to_be_bytes(), request.as_slice()].concat()).unwrap();
    let mut response = [0; 30 + TOPIC.len()];
    stream.read_exact(&mut response).unwrap();
    let (error, offset) = response[20 + TOPIC.len()..].split_at(2);
    (error == [0, 0]).then(|| i64::from_be_bytes(offset.try_into().unwrap()))
}

fn files(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| is_wanted(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect()
}

pub(super) fn extract(archive: &str, cluster: &Cluster) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(archive);
    let mut tar = Command::new("tar");
    let extracted =
        run(tar.arg("-xf").arg(archive).current_dir(cluster.directory()), "", Duration::from_mins(1));
    assert!(extracted.ok, "{extracted:?}");
}

#[test]
fn a_cluster_from_before_the_write_ahead_log_keeps_its_records_and_offsets() {
    upgrade("metadata-version-4");
}

#[test]
fn a_cluster_with_entries_in_its_write_ahead_logs_keeps_its_records_and_offsets() {
    upgrade("metadata-version-8");
}

fn upgrade(release: &str) {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, KEYS);
    extract(&format!("{release}.tar.gz"), &cluster);

    start(&mut cluster);
    client(&cluster, "produce written", "11");
    client(&cluster, "produce empty", "first");
    assert_eq!(client(&cluster, "consume written --group readers --max 6 --follow", ""), "6 7 8 9 10 11");

    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    start(&mut cluster);
    assert_eq!(client(&cluster, "consume written --max 11 --follow", ""), "1 2 3 4 5 6 7 8 9 10 11");
    assert_eq!(client(&cluster, "consume empty --max 1 --follow", ""), "first");
}

fn start(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
}

/// Runs a command of `quorate`, and returns its output in one line.
fn client(cluster: &Cluster, command: &str, input: &str) -> String {
    let command = format!("{command} --timeout 45 -b {}", cluster.bootstrap());
    let output = quorate(&command.split(' ').collect::<Vec<_>>(), input);
    assert!(output.ok, "{output:?}\n{}", cluster.logs());
    output.stdout.trim_end().replace('\n', " ")
}
