//! Checks the history of a run: compares the results of producers with the records that are read at the end.
//!
//! The anomalies are those of Jepsen's Kafka workload that producers and a final read can reveal.

mod groups;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

pub use groups::{EventKind, GroupAnomaly, GroupEvent, group_anomalies};
pub use transactions::{Observation, Outcome, Transaction, TransactionAnomaly, transaction_anomalies};

/// The result of producing one value.
#[derive(Clone, Debug, Deserialize)]
pub struct ProduceResult {
    pub producer: u32,
    /// The number of the value among those of this producer, from 0.
    pub number: u64,
    pub partition: i32,
    /// Is unique in the history.
    pub value: String,
    /// The time of the call to the client, in nanoseconds since the Unix epoch.
    pub invoked: i64,
    /// The time of the client's result.
    pub answered: i64,
    /// The offset that the client returned, or -1.
    pub offset: i64,
    /// Set if the client returned an error: the value may or may not be in the log.
    pub error: Option<String>,
}

/// A record that was read at the end.
#[derive(Clone, Debug, Deserialize)]
pub struct ConsumedRecord {
    pub partition: i32,
    pub offset: i64,
    pub value: String,
}

/// A violation of Kafka's guarantees.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// An acknowledged value is not in the log.
    Lost(String),
    /// An idempotent producer's value is at more than one offset.
    Duplicate(String),
    /// Reads returned two values for one offset.
    InconsistentOffset(i32, i64),
    /// A value is at another offset than the one that was acknowledged.
    WrongOffset(String),
    /// A value was never sent, or was sent to another partition.
    Invented(String),
    /// Two values of a producer are in reverse order.
    Reordered(String, String),
    /// A value precedes another that was acknowledged before it was sent.
    RealTime(String, String),
}

/// Finds all anomalies in a history. `reads` must reach at least to the highest acknowledged offset of each
/// partition.
#[must_use]
pub fn anomalies(results: &[ProduceResult], reads: &[ConsumedRecord]) -> BTreeSet<Anomaly> {
    let mut found = BTreeSet::new();
    let sent: BTreeMap<&str, &ProduceResult> = results.iter().map(|o| (o.value.as_str(), o)).collect();
    let mut at: BTreeMap<(i32, i64), &str> = BTreeMap::new();
    let mut offsets: BTreeMap<&str, BTreeSet<i64>> = BTreeMap::new();
    for read in reads {
        if let Some(other) = at.insert((read.partition, read.offset), &read.value)
            && other != read.value
        {
            found.insert(Anomaly::InconsistentOffset(read.partition, read.offset));
        }
        offsets.entry(&read.value).or_default().insert(read.offset);
        if sent.get(read.value.as_str()).is_none_or(|result| result.partition != read.partition) {
            found.insert(Anomaly::Invented(read.value.clone()));
        }
    }
    for (value, offsets) in &offsets {
        if offsets.len() > 1 {
            found.insert(Anomaly::Duplicate((*value).to_owned()));
        }
    }
    for result in results.iter().filter(|result| result.error.is_none()) {
        match offsets.get(result.value.as_str()) {
            None => {
                found.insert(Anomaly::Lost(result.value.clone()));
            }
            Some(offsets) if !offsets.contains(&result.offset) => {
                found.insert(Anomaly::WrongOffset(result.value.clone()));
            }
            Some(_) => {}
        }
    }
    for partition in at.keys().map(|(partition, _)| *partition).collect::<BTreeSet<_>>() {
        let values = at.range((partition, i64::MIN)..=(partition, i64::MAX));
        order(values.filter_map(|(_, value)| sent.get(value).copied()), &mut found);
    }
    found
}

/// Checks the order within a partition, whose values are given by offset.
fn order<'a>(log: impl Iterator<Item = &'a ProduceResult>, found: &mut BTreeSet<Anomaly>) {
    let mut last: BTreeMap<u32, &ProduceResult> = BTreeMap::new();
    let mut latest_invoked: Option<&ProduceResult> = None;
    for result in log {
        if let Some(before) = last.insert(result.producer, result)
            && before.number > result.number
        {
            found.insert(Anomaly::Reordered(before.value.clone(), result.value.clone()));
        }
        // A value that was sent after this one was acknowledged must not precede it.
        if let Some(before) = latest_invoked
            && result.error.is_none()
            && before.invoked > result.answered
        {
            found.insert(Anomaly::RealTime(before.value.clone(), result.value.clone()));
        }
        if latest_invoked.is_none_or(|latest| latest.invoked < result.invoked) {
            latest_invoked = Some(result);
        }
    }
}

/// The longest time without an acknowledgement, in nanoseconds.
#[must_use]
pub fn longest_gap(results: &[ProduceResult]) -> i64 {
    let mut answered: Vec<i64> =
        results.iter().filter(|result| result.error.is_none()).map(|result| result.answered).collect();
    answered.sort_unstable();
    answered.iter().zip(answered.iter().skip(1)).map(|(one, next)| next - one).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acked(producer: u32, number: u64, offset: i64) -> ProduceResult {
        let time = i64::try_from(number).unwrap() * 10;
        ProduceResult {
            producer,
            number,
            partition: 0,
            value: format!("{producer}-{number}"),
            invoked: time,
            answered: time + 5,
            offset,
            error: None,
        }
    }

    fn read(offset: i64, value: &str) -> ConsumedRecord {
        ConsumedRecord { partition: 0, offset, value: value.to_owned() }
    }

    #[test]
    fn a_correct_history_has_no_anomaly() {
        let mut timed_out = acked(1, 2, -1);
        timed_out.error = Some("timed out".into());
        let results = [acked(1, 0, 0), acked(1, 1, 1), timed_out];
        assert_eq!(anomalies(&results, &[read(0, "1-0"), read(1, "1-1")]), BTreeSet::new());
        assert_eq!(anomalies(&results, &[read(0, "1-0"), read(1, "1-1"), read(2, "1-2")]), BTreeSet::new());
        assert_eq!(longest_gap(&results), 10);
    }

    #[test]
    fn each_anomaly_is_found() {
        let results = [acked(1, 0, 0), acked(1, 1, 1)];
        let only = |reads: &[ConsumedRecord]| anomalies(&results, reads).into_iter().collect::<Vec<_>>();
        assert_eq!(only(&[read(0, "1-0")]), [Anomaly::Lost("1-1".into())]);
        assert_eq!(
            only(&[read(0, "1-0"), read(1, "1-1"), read(2, "1-1")]),
            [Anomaly::Duplicate("1-1".into())]
        );
        assert_eq!(only(&[read(0, "1-0"), read(2, "1-1")]), [Anomaly::WrongOffset("1-1".into())]);
        assert_eq!(
            only(&[read(0, "1-0"), read(1, "1-1"), read(2, "other")]),
            [Anomaly::Invented("other".into())]
        );
        assert!(
            only(&[read(0, "1-0"), read(1, "1-1"), read(1, "1-0")])
                .contains(&Anomaly::InconsistentOffset(0, 1))
        );
        let reordered = [acked(1, 0, 1), acked(1, 1, 0)];
        let found = anomalies(&reordered, &[read(0, "1-1"), read(1, "1-0")]);
        assert!(found.contains(&Anomaly::Reordered("1-1".into(), "1-0".into())));
        assert!(found.contains(&Anomaly::RealTime("1-1".into(), "1-0".into())));
        let other_producer = [acked(1, 0, 1), acked(2, 1, 0)];
        let found = anomalies(&other_producer, &[read(0, "2-1"), read(1, "1-0")]);
        assert_eq!(found, BTreeSet::from([Anomaly::RealTime("2-1".into(), "1-0".into())]));
    }
}
