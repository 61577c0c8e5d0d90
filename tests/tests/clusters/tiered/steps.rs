//! Writes and checks the records of tiered topics, and waits for their uploads.

use std::{
    fs,
    ops::Range,
    sync::LazyLock,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use quorate_core::protocol::bodies::{
    DeleteRecordsRequest, ListOffsetsRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    list_offsets_response::ListOffsetsPartitionResponse,
    topic_name,
};
pub(super) use quorate_tests::requests::node_tiers;
use quorate_tests::{
    clients::{Client, Record, kcat_produce},
    cluster::{Backend, Cluster, quorate, wait_for, wait_within},
    migration::{self, Side},
    requests::send,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
pub(super) const CONFIGS: &str = "offsets.topic.num.partitions=2\ntransaction.state.log.num.partitions=2\n\
    share.coordinator.state.topic.num.partitions=2\ngroup.initial.rebalance.delay.ms=0\n\
    log.retention.check.interval.ms=200\nlog.segment.bytes=1048576\nquorate.tiered.backup.interval.ms=200\n\
    quorate.tiered.delete.delay.ms=500\nquorate.tiered.sweep.interval.ms=2000\n";
pub(super) const AUTHORIZER: &str = "super.users=User:ANONYMOUS\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
/// Only the active segment stays on the disks.
pub(super) const TIERED: &str = "--config remote.storage.enable=true --config local.retention.bytes=1";

pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const LATEST_TIERED: i64 = -5;

/// The producer may split them. A segment has up to 104 records.
const BATCH_RECORDS: usize = 40;

/// Starts three nodes. `bucket` has the lines that configure it.
pub(super) fn start(bucket: &str) -> Cluster {
    migration::start(Cluster::prepare_with(3, &Backend::Raftrs, &format!("{CONFIGS}{bucket}")))
}

/// Starts the controller 1, and the brokers 2 and 3.
pub(super) fn start_apart(bucket: &str) -> Cluster {
    migration::start(Cluster::prepare_apart(1, 2, &Backend::Raftrs, &format!("{CONFIGS}{bucket}")))
}

#[track_caller]
pub(super) fn client(cluster: &Cluster, arguments: &str) -> String {
    let out = Side::of(cluster).try_quorate(&format!("{arguments} --timeout 60"), "");
    assert!(out.ok, "{arguments}: {out:?}\n{}", cluster.logs());
    out.stdout
}

/// Has 10,000 bytes.
pub(super) fn value(number: i64) -> String {
    format!("{number:09}.").repeat(1000)
}

/// Rises with the number, and is recent, so that no segment is rolled for its age.
pub(super) fn timestamp(number: i64) -> i64 {
    static FIRST: LazyLock<Duration> =
        LazyLock::new(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap());
    i64::try_from(FIRST.as_millis()).unwrap() - 60_000 + 10 * number
}

/// Produces numbered records to partition 0.
pub(super) fn fill(cluster: &Cluster, topic: &str, numbers: Range<i64>) {
    let record = |number| Record {
        offset: None,
        key: None,
        value: Some(value(number)),
        headers: Vec::new(),
        timestamp: timestamp(number),
    };
    for batch in Vec::from_iter(numbers.map(record)).chunks(BATCH_RECORDS) {
        Client::Go.produce(&cluster.bootstrap(), topic, 0, "none", batch);
    }
}

/// As [`fill`], but faster, and with the current time.
pub(super) fn fill_in_bulk(cluster: &Cluster, topic: &str, numbers: Range<i64>) {
    let lines: String = numbers.map(|number| value(number) + "\n").collect();
    kcat_produce(&cluster.bootstrap(), topic, 0, &["-X", "enable.idempotence=true"], &lines);
}

/// Reads a whole topic, in which the number of each record is its offset.
#[track_caller]
pub(super) fn assert_records(cluster: &Cluster, topic: &str, offsets: Range<i64>) {
    let read = Side::of(cluster).read(topic, "%o %s");
    let wrong = read
        .iter()
        .zip(offsets.clone())
        .find(|(line, offset)| **line != format!("{offset} {}", value(*offset)));
    let wrong = wrong.map(|(line, offset)| format!("{line:.20} at {offset}"));
    assert_eq!((wrong, read.len()), (None, offsets.count()), "{}", cluster.logs());
}

/// Sends ListOffsets for partition 0 to its leader.
#[track_caller]
pub(super) fn list_offset(cluster: &Cluster, topic: &str, timestamp: i64) -> ListOffsetsPartitionResponse {
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
    let topics = vec![ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics);
    let listed = wait_within(TIMEOUT, || {
        let bootstrap = cluster.bootstrap();
        let responses = bootstrap.split(',').filter_map(|address| send(address, &request));
        responses.map(|response| response.topics[0].partitions[0].clone()).find(|found| found.error_code == 0)
    });
    listed.unwrap_or_else(|| panic!("no offset of {topic} for {timestamp}:\n{}", cluster.logs()))
}

#[track_caller]
pub(super) fn offset(cluster: &Cluster, topic: &str, timestamp: i64) -> i64 {
    list_offset(cluster, topic, timestamp).offset
}

pub(super) fn delete_records(cluster: &mut Cluster, topic: &str, offset: i64) {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topics = vec![DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
    let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(20_000);
    let leader = leader(cluster, topic);
    let response = send(&cluster.node(leader).address(), &request).unwrap();
    let result = &response.topics[0].partitions[0];
    assert_eq!((result.error_code, result.low_watermark), (0, offset));
}

/// The running leader of partition 0.
pub(super) fn leader(cluster: &mut Cluster, topic: &str) -> u32 {
    wait_for("a leader", TIMEOUT, || {
        u32::try_from(*cluster.leaders(topic).first()?).ok().filter(|id| cluster.node(*id).is_running())
    })
}

/// The base offsets of the segments of partition 0 on a node, in order.
pub(super) fn local_segments(cluster: &mut Cluster, id: u32, topic: &str) -> Vec<i64> {
    let files =
        fs::read_dir(cluster.node(id).data().join(format!("{topic}-0"))).into_iter().flatten().flatten();
    let mut offsets: Vec<i64> =
        files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()).collect();
    offsets.sort_unstable();
    offsets
}

/// Waits until all closed segments of partition 0 are uploaded. Returns the tiered end offset.
#[track_caller]
pub(super) fn wait_for_uploads(cluster: &mut Cluster, topic: &str) -> i64 {
    let leader = leader(cluster, topic);
    let end = wait_within(TIMEOUT, || {
        let active = *local_segments(cluster, leader, topic).last()?;
        let end = offset(cluster, topic, LATEST_TIERED) + 1;
        (end > 0 && end >= active).then_some(end)
    });
    end.unwrap_or_else(|| panic!("{topic} is not uploaded:\n{}", cluster.logs()))
}

/// Also waits until the leader has deleted these segments from its disk.
#[track_caller]
pub(super) fn wait_until_remote(cluster: &mut Cluster, topic: &str) -> i64 {
    let (end, leader) = (wait_for_uploads(cluster, topic), leader(cluster, topic));
    let deleted = wait_within(TIMEOUT, || (local_segments(cluster, leader, topic).len() == 1).then_some(()));
    assert!(deleted.is_some(), "{topic} keeps uploaded segments:\n{}", cluster.logs());
    end
}

/// Waits until the bucket has the current metadata and group offsets.
pub(super) fn wait_for_backups(cluster: &Cluster) {
    let since = Instant::now();
    let is_current = wait_within(TIMEOUT, || {
        // An upload that has just ended may have begun earlier.
        let limit = i64::try_from(since.elapsed().as_millis()).unwrap() - 1000;
        node_tiers(cluster).iter().all(|node| node.backup_age_ms < limit).then_some(())
    });
    assert!(is_current.is_some(), "{:?}\n{}", node_tiers(cluster), cluster.logs());
}

/// Restores stopped nodes with empty disks, and starts them. Returns the output of the last command.
pub(super) fn restore_from_bucket(cluster: &mut Cluster) -> String {
    let mut plan = String::new();
    for id in cluster.ids() {
        let file = cluster.node(id).properties().to_str().unwrap();
        let restored = quorate(&["consensus", "restore", "--from-bucket", file, "--yes"], "");
        assert!(restored.ok, "{restored:?}");
        plan = restored.stdout;
    }
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    plan
}

/// The number of the next record that a group reads.
#[track_caller]
pub(super) fn next_of_group(cluster: &Cluster, topic: &str, group: &str) -> i64 {
    client(cluster, &format!("consume {topic} --group {group} --max 1 --follow"))[..9].parse().unwrap()
}
