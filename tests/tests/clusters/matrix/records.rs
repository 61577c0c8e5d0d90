//! Records that a client produces and consumes.

use std::{fs, ops::Range, path::PathBuf};

use quorate_core::protocol::{
    batch::{BatchHeader, Batches},
    compression::Codec,
};
use quorate_tests::{
    clients::{Client, Record},
    cluster::{quorate, wait_for},
};

use super::{Case, Feature, process::TIMEOUT};

const TIMESTAMP: i64 = 1_700_000_000_000;

/// Records whose keys are their numbers. Each value is compressible, as some clients omit a useless compression.
pub(super) fn numbered(numbers: Range<usize>) -> Vec<Record> {
    let record = |number: usize| Record {
        offset: None,
        key: Some(number.to_string()),
        value: Some(format!("{number} {}", "text ".repeat(50))),
        headers: Vec::new(),
        timestamp: TIMESTAMP,
    };
    numbers.map(record).collect()
}

pub(super) fn parse(lines: &[String]) -> Vec<Record> {
    lines.iter().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Produces to an empty partition, and checks the acknowledged offsets.
fn send(case: &Case, partition: &str, codec: &str, records: &[Record]) {
    let mut producer = case.start("produce", &[&case.topic, partition, codec]);
    producer.send(records);
    let acknowledgements = producer.finish();
    assert_eq!(acknowledgements.len(), records.len());
    for (offset, line) in acknowledgements.iter().enumerate() {
        assert_eq!(serde_json::from_str::<serde_json::Value>(line).expect(line)["offset"], offset);
    }
}

fn assert_same(case: &Case, consumed: &[Record], sent: &[Record], first_offset: i64) {
    assert_eq!(consumed.len(), sent.len());
    for ((consumed, sent), offset) in consumed.iter().zip(sent).zip(first_offset..) {
        let timestamp =
            if case.driver.has(Feature::Timestamps) { sent.timestamp } else { consumed.timestamp };
        assert_eq!(*consumed, Record { offset: Some(offset), timestamp, ..sent.clone() });
    }
}

/// The client itself and another one consume what the client has produced.
fn round_trip(case: &Case, codec: &str, sent: &[Record]) {
    case.cluster.create_topic(&case.topic, 1, 3);
    send(case, "0", codec, sent);
    let consumer = case.start("consume", &[&case.topic, "0", "0", &sent.len().to_string()]);
    assert_same(case, &Client::Go.consume(&case.cluster.bootstrap(), &case.topic, 0, sent.len()), sent, 0);
    assert_same(case, &parse(&consumer.finish()), sent, 0);
}

fn first_segment(case: &mut Case) -> PathBuf {
    let segment = format!("{}-0/{:020}.log", case.topic, 0);
    case.leader().data().join(segment)
}

/// The headers in the leader's log: a client may disable a feature silently, depending on the broker's API versions.
fn stored_batches(case: &mut Case) -> Vec<BatchHeader> {
    let bytes = fs::read(first_segment(case)).unwrap();
    Batches::of(&bytes).map_while(Result::ok).map(|batch| *batch.header()).collect()
}

pub(super) fn produce(case: &Case) {
    let mut records = numbered(0..500);
    records[1].key = None;
    records[2].value = Some("värde ✓".to_owned());
    records[3].value = Some("0123456789".repeat(20_000));
    round_trip(case, "none", &records);
}

pub(super) fn codec(case: &mut Case, codec: &str) {
    round_trip(case, codec, &numbered(0..500));
    let mut stored: Vec<_> = stored_batches(case).iter().map(BatchHeader::codec).collect();
    stored.dedup();
    assert_eq!(stored, [Codec::from_name(codec)]);
}

pub(super) fn idempotence(case: &mut Case) {
    case.cluster.create_topic(&case.topic, 1, 3);
    send(case, "0", "none", &numbered(0..5_000));
    let mut sequence = 0;
    for batch in stored_batches(case) {
        assert!(batch.has_producer() && batch.base_sequence == sequence, "{batch:?}");
        sequence += batch.count;
    }
    assert_eq!(sequence, 5_000);
}

/// Some clients have headers in a sorted map. The tests of `clients` have repeated names and null values.
pub(super) fn headers(case: &Case) {
    let mut records = numbered(0..3);
    let headers = [("empty", ""), ("trace", "1"), ("заголовок", "πράγμα")];
    records[1].headers = headers.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).to_vec();
    round_trip(case, "none", &records);
}

pub(super) fn tombstones(case: &Case) {
    let mut records = numbered(0..3);
    records[1].value = None;
    round_trip(case, "none", &records);
}

pub(super) fn timestamps(case: &Case) {
    let mut records = numbered(0..4);
    for (record, shift) in records.iter_mut().zip([0, 86_400_001, -86_400_002, 3]) {
        record.timestamp += shift;
    }
    round_trip(case, "none", &records);
}

/// The last batch of the first segment loses its record.
pub(super) fn compaction(case: &mut Case) {
    let (bootstrap, topic) = (case.cluster.bootstrap(), case.topic.clone());
    let configs = ["cleanup.policy=compact", "segment.bytes=1048576", "min.cleanable.dirty.ratio=0.01"];
    let configs = configs.map(|config| ["--config", config]).concat();
    assert!(quorate(&[&["topic", "create", &topic, "-b", &bootstrap][..], &configs].concat(), "").ok);
    let mut records = numbered(0..7);
    records[2].key = records[5].key.clone();
    for record in &mut records {
        record.value = Some("x".repeat(300_000));
        Client::Go.produce(&bootstrap, &topic, 0, "none", std::slice::from_ref(record));
    }
    // The file is missing while the log cleaner replaces it.
    let segment = first_segment(case);
    wait_for("the log cleaner", TIMEOUT, || fs::metadata(&segment).ok().filter(|file| file.len() < 700_000));
    let consumed = parse(&case.start("consume", &[&topic, "0", "0", "6"]).finish());
    let offsets: Vec<_> = consumed.iter().filter_map(|record| record.offset).collect();
    assert_eq!(offsets, [0, 1, 3, 4, 5, 6]);
}

pub(super) fn assignment(case: &Case) {
    case.cluster.create_topic(&case.topic, 3, 3);
    Client::Go.produce(&case.cluster.bootstrap(), &case.topic, 0, "none", &numbered(100..200));
    let sent = numbered(0..100);
    send(case, "2", "none", &sent);
    let consumed = parse(&case.start("consume", &[&case.topic, "2", "37", "63"]).finish());
    assert_same(case, &consumed, &sent[37..], 37);
}
