//! Idempotent producers continue after the broker has lost their state.

use std::fs;

use quorate_tests::cluster::{Backend, Cluster, http_get, wait_for};

use super::{Case, Feature, TIMEOUT, records::numbered, selected_drivers};

const RECORDS: usize = 50;

/// The records are older than the retention and than the expiration of producers, which a restart applies.
#[test]
fn producers_continue_after_their_records_were_deleted_and_their_state_has_expired() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "log.retention.check.interval.ms=200\n");
    cluster.wait_ready();
    let mut producers = Vec::new();
    let is_suitable =
        |driver: &&super::Driver| driver.has(Feature::Idempotence) && driver.has(Feature::Timestamps);
    for driver in selected_drivers().into_iter().filter(is_suitable) {
        let topic = format!("topic{}", producers.len());
        cluster.create_topic(&topic, 1, 1);
        let case = Case { driver, cluster: &mut cluster, topic };
        let mut producer = case.start("produce", &[&case.topic, "0", "none"]);
        producer.send(&numbered(0..RECORDS));
        producers.push((driver.name, case.topic, producer));
    }
    for (name, topic, _) in &producers {
        let directory = cluster.node(1).data().join(format!("{topic}-0"));
        let has_one_empty_segment = || {
            let files = fs::read_dir(&directory)
                .ok()?
                .flatten()
                .filter_map(|file| file.file_name().into_string().ok());
            files.filter(|file| file.ends_with(".log")).eq([format!("{RECORDS:020}.log")]).then_some(())
        };
        wait_for(&format!("the deletion of the records of {name}"), TIMEOUT, has_one_empty_segment);
    }
    assert_eq!(cluster.node(1).terminate(), Some(0));
    cluster.node(1).start();
    cluster.wait_ready();
    for (name, _, mut producer) in producers {
        producer.send(&numbered(RECORDS..2 * RECORDS));
        let offset =
            |line: &String| serde_json::from_str::<serde_json::Value>(line).unwrap()["offset"].as_u64();
        let offsets: Vec<_> = producer.finish().iter().filter_map(offset).collect();
        assert!(offsets.iter().copied().eq(0..2 * RECORDS as u64), "{name}: {offsets:?}");
    }
    let (_, metrics) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
    assert!(metrics.contains("NOT_ENOUGH_REPLICAS"), "no producer had to retry");
}
