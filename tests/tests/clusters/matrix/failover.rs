//! A leader is killed while a client produces and consumes.

use std::collections::BTreeSet;

use quorate_tests::{clients::Record, cluster::wait_for};
use rustix::process::Signal;

use super::{
    Case, Feature, TIMEOUT,
    records::{numbered, parse},
};

/// Three steps fit into a pipe, so that sending does not wait for the driver while the leader is paused.
const STEP_RECORDS: usize = 50;
const RECORDS: usize = 30 * STEP_RECORDS;

pub(super) fn kill_the_leader(case: &mut Case) {
    case.cluster.create_topic(&case.topic, 1, 3);
    let mut producer = case.start("produce", &[&case.topic, "0", "none"]);
    let mut consumer = case.start("consume", &[&case.topic, "0", "0", &i32::MAX.to_string()]);
    let is_idempotent = case.driver.has(Feature::Idempotence);
    let has_assignment = case.driver.has(Feature::Assignment);
    let leader = case.leader();
    for (step, records) in numbered(0..RECORDS).chunks(STEP_RECORDS).enumerate() {
        producer.send(records);
        match step {
            0..10 => {
                let has_arrived = || (consumer.lines().len() > step * STEP_RECORDS).then_some(());
                wait_for("the first record of a step", TIMEOUT, has_arrived);
            }
            // The pause leaves requests without a response at the time of the kill.
            10 => leader.signal(Signal::STOP),
            11 => leader.kill(),
            _ => {}
        }
    }
    assert_eq!(producer.finish().len(), RECORDS, "acknowledgements");

    let number = |record: &Record| record.key.as_ref().unwrap().parse::<usize>().unwrap();
    let mut consumed = wait_for("the last record", TIMEOUT, || {
        let lines = consumer.lines();
        let last = parse(&lines[lines.len() - 1..]);
        (number(&last[0]) == RECORDS - 1).then(|| parse(&lines))
    });
    if !has_assignment {
        // A member repeats offsets if it rejoins its group.
        let mut offsets = BTreeSet::new();
        consumed.retain(|record| offsets.insert(record.offset));
    }
    if !is_idempotent {
        let mut numbers = BTreeSet::new();
        consumed.retain(|record| numbers.insert(number(record)));
    }
    for (expected, record) in consumed.iter().enumerate() {
        assert_eq!(number(record), expected, "at offset {:?}", record.offset);
    }
}
