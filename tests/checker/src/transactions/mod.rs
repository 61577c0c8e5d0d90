//! Checks a history of transactions against the records that consumers with `read_committed` have read.
//!
//! Kafka does not isolate writes: the records of concurrent transactions interleave in any order. So only reads make one
//! transaction depend on another.

mod cycles;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

/// A transaction as its client has recorded it.
#[derive(Clone, Debug, Deserialize)]
pub struct Transaction {
    /// Is unique in the history.
    pub name: String,
    pub outcome: Outcome,
    /// The values that it has read with `read_committed`. They may come from producers outside of the history.
    #[serde(default)]
    pub reads: Vec<String>,
    /// The values that it has sent, with or without an acknowledgement. Each is unique in the history.
    #[serde(default)]
    pub writes: Vec<String>,
    /// The consumer group for which it commits the offsets of its reads.
    pub group: Option<String>,
}

/// The outcome of a transaction for its client.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The commit was acknowledged.
    Committed,
    /// The abort was acknowledged, or no commit was requested.
    Aborted,
    /// A commit may have been requested. The transaction counts as committed if one of its values was read.
    Unknown,
}

/// A record that a consumer has read with `read_committed`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub struct Observation {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub value: String,
}

/// A violation of the guarantees for transactions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionAnomaly {
    /// A value of an aborted transaction was read (G1a).
    AbortedRead { transaction: String, value: String },
    /// Some values of a transaction were observed, and others were not.
    Torn { transaction: String, missing: Vec<String> },
    /// A value of a committed transaction was not observed.
    LostWrite { transaction: String, value: String },
    /// A value is at more than one offset.
    Duplicate { value: String },
    /// Each transaction has read a value of the next, and the last one a value of the first (G1c). A single one has read
    /// its own value before its commit.
    Cycle { transactions: Vec<String> },
    /// Committed transactions of one group have consumed a value more than once.
    ConsumedTwice { value: String, transactions: [String; 2] },
    /// Two values were observed at one offset.
    InconsistentOffset { topic: String, partition: i32, offset: i64 },
    /// No transaction has sent an observed value.
    Invented { value: String },
}

/// Finds all anomalies in a history. `observations` may come from many consumers. They must include a read of all written
/// partitions from start to end, after the last transaction has ended.
#[must_use]
pub fn transaction_anomalies(
    transactions: &[Transaction],
    observations: &[Observation],
) -> BTreeSet<TransactionAnomaly> {
    let writers: BTreeMap<&String, &String> =
        transactions.iter().flat_map(|one| one.writes.iter().map(|value| (value, &one.name))).collect();
    let observed: BTreeSet<&String> = observations.iter().map(|one| &one.value).collect();
    let read: BTreeSet<&String> =
        transactions.iter().flat_map(|one| &one.reads).chain(observed.iter().copied()).collect();

    let mut found = misplaced(observations);
    let invented = observed.iter().filter(|value| !writers.contains_key(*value));
    found.extend(invented.map(|&value| TransactionAnomaly::Invented { value: value.clone() }));
    found.extend(transactions.iter().flat_map(|one| one.atomicity_anomalies(&read, &observed)));
    found.extend(consumed_twice(transactions.iter().filter(|one| one.is_committed(&read))));

    let sources = |reader: &Transaction| {
        reader.reads.iter().filter_map(|value| Some(writers.get(value)?.as_str())).collect()
    };
    let dependencies = transactions.iter().map(|one| (one.name.as_str(), sources(one))).collect();
    let cycles = cycles::find(dependencies).into_iter();
    found.extend(cycles.map(|transactions| TransactionAnomaly::Cycle { transactions }));
    found
}

impl Transaction {
    fn is_committed(&self, read: &BTreeSet<&String>) -> bool {
        match self.outcome {
            Outcome::Committed => true,
            Outcome::Aborted => false,
            Outcome::Unknown => self.writes.iter().any(|value| read.contains(value)),
        }
    }

    /// `read` has the values in `observed`, and those that transactions have read.
    fn atomicity_anomalies(
        &self,
        read: &BTreeSet<&String>,
        observed: &BTreeSet<&String>,
    ) -> Vec<TransactionAnomaly> {
        let name = || self.name.clone();
        let missing: Vec<String> =
            self.writes.iter().filter(|value| !observed.contains(value)).cloned().collect();
        let mut found: Vec<_> = if self.is_committed(read) {
            let lost = missing.iter().cloned();
            lost.map(|value| TransactionAnomaly::LostWrite { transaction: name(), value }).collect()
        } else {
            let exposed = self.writes.iter().filter(|value| read.contains(value)).cloned();
            exposed.map(|value| TransactionAnomaly::AbortedRead { transaction: name(), value }).collect()
        };
        if (1..self.writes.len()).contains(&missing.len()) {
            found.push(TransactionAnomaly::Torn { transaction: name(), missing });
        }
        found
    }
}

/// Finds values with two offsets, and offsets with two values.
fn misplaced(observations: &[Observation]) -> BTreeSet<TransactionAnomaly> {
    let (mut values, mut places, mut found) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    for Observation { topic, partition, offset, value } in observations {
        let place @ (_, partition, offset) = (topic, *partition, *offset);
        if *values.entry(place).or_insert(value) != value {
            found.insert(TransactionAnomaly::InconsistentOffset { topic: topic.clone(), partition, offset });
        }
        if *places.entry(value).or_insert(place) != place {
            found.insert(TransactionAnomaly::Duplicate { value: value.clone() });
        }
    }
    found
}

fn consumed_twice<'a>(committed: impl Iterator<Item = &'a Transaction>) -> Vec<TransactionAnomaly> {
    let (mut consumers, mut found) = (BTreeMap::new(), Vec::new());
    for one in committed.filter(|one| one.group.is_some()) {
        for value in &one.reads {
            if let Some(other) = consumers.insert((&one.group, value), &one.name) {
                let transactions = [other.clone(), one.name.clone()];
                found.push(TransactionAnomaly::ConsumedTwice { value: value.clone(), transactions });
            }
        }
    }
    found
}
