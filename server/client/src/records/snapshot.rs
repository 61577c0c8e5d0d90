//! The records of an export: all that were written at its start, without a part of any committed transaction.
//!
//! No request reads several partitions at one moment, and the markers of a transaction arrive one by one. So the producers are
//! described before and after the ends are taken. If a producer has begun and ended no transaction in between, and was not
//! committing one, those ends divide none of its committed transactions. This is repeated until each producer has had such a round.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_protocol::batch::Batch;

use super::{FetchedBatches, Outcome, TopicReader, marked_outcome, rotation::MAX_BYTES};
use crate::{
    ClusterClient, Error, FailureCause,
    offsets::LATEST,
    transactions::{OPEN_STATES, list_in_states},
};

/// Limits the rounds, and the wait for a marker that a leader has not yet replicated.
const TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(2);
/// The wait for the first marker of a transaction whose id the client may not describe.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(2);

/// A transactional producer in a partition.
#[derive(Clone, Copy, PartialEq)]
enum Position {
    Open { first_offset: i64 },
    Ended { epoch: i32, sequence: i32 },
}

/// By producer and partition.
type Positions = BTreeMap<i64, BTreeMap<i32, Position>>;

/// The last round in which a producer stood still. Its later records count as open.
struct Cut {
    ends: Arc<BTreeMap<i32, i64>>,
    positions: BTreeMap<i32, Position>,
}

/// The default changes no outcome.
#[derive(Default)]
pub struct Snapshot {
    pub ends: BTreeMap<i32, i64>,
    /// False if a producer has never stood still, or if the brokers do not describe producers.
    pub(crate) is_whole: bool,
    /// A producer has never stood still.
    pub(crate) has_timed_out: bool,
    cuts: BTreeMap<i64, Cut>,
    /// By partition and producer: the last transaction whose marker was searched, from an offset in it to the marker.
    found: BTreeMap<(i32, i64), (i64, i64, Outcome)>,
}

impl Snapshot {
    pub async fn take(
        cluster: &mut ClusterClient,
        reader: &mut TopicReader,
        partitions: &[i32],
    ) -> Result<Self, Error> {
        let (clock, mut snapshot) = (cluster.runtime.clock.clone(), Self::default());
        let (begun, mut still_since, mut first_ends) = (clock.now(), BTreeMap::new(), None);
        loop {
            let before = positions(cluster, reader, partitions).await?;
            snapshot.ends = reader.try_offsets(cluster, partitions, LATEST).await?;
            let Some(before) = before else { return Ok(snapshot) };
            let first_ends = first_ends.get_or_insert_with(|| snapshot.ends.clone());
            let may_commit = |own: &_| partitions.len() > 1 && needs_coordinator(own, first_ends);
            let ongoing =
                if before.values().any(may_commit) { ongoing(cluster).await } else { Some(BTreeMap::new()) };
            let Some(after) = positions(cluster, reader, partitions).await? else { return Ok(snapshot) };
            let (ends, producers) =
                (Arc::new(snapshot.ends.clone()), BTreeSet::from_iter(after.keys().copied()));
            still_since.retain(|producer, (own, _)| after.get(producer) == Some(own));
            for (producer, positions) in after.into_iter().filter(|(id, own)| before.get(id) == Some(own)) {
                let (_, since) = still_since.entry(producer).or_insert((positions.clone(), clock.now()));
                let is_undivided = is_undivided(&positions, clock.now().since(*since));
                let is_ongoing =
                    ongoing.as_ref().is_some_and(|listed| *listed.get(&producer).unwrap_or(&is_undivided));
                if is_ongoing || !may_commit(&positions) {
                    snapshot.cuts.insert(producer, Cut { ends: ends.clone(), positions });
                }
            }
            snapshot.is_whole = producers.iter().all(|producer| snapshot.cuts.contains_key(producer));
            snapshot.has_timed_out = !snapshot.is_whole && clock.now().since(begun) >= TIMEOUT;
            if snapshot.is_whole || snapshot.has_timed_out {
                return Ok(snapshot);
            }
            clock.sleep(BACKOFF).await;
        }
    }

    /// Returns the reason why an export with these batches may divide a transaction.
    pub fn problem(&self, batches: &[(Batch<'_>, Outcome)]) -> Option<&'static str> {
        if self.has_timed_out {
            return Some(
                "a transaction is still being committed, or you lack Describe on its transactional id, so the export could have a \
                 part of it; try again",
            );
        }
        (!self.is_whole && batches.iter().any(|(batch, _)| batch.header().attributes.is_transactional()))
            .then_some(
                "a broker has refused DescribeProducers, so the export could have a part of a transaction",
            )
    }

    /// As [`FetchedBatches::to_vec`], with the outcomes at the time of the snapshot. If it is whole, none is unknown.
    pub async fn batches<'a>(
        &mut self,
        cluster: &mut ClusterClient,
        reader: &mut TopicReader,
        partition: i32,
        fetched: &'a FetchedBatches,
    ) -> Result<Vec<(Batch<'a>, Outcome)>, Error> {
        let mut batches = fetched.to_vec();
        for (batch, outcome) in
            batches.iter_mut().filter(|(batch, _)| batch.header().attributes.is_transactional())
        {
            let (producer, offset) = (batch.header().producer_id.0, batch.header().base_offset.0);
            let end = self.cuts.get(&producer).and_then(|cut| match cut.positions.get(&partition) {
                Some(Position::Open { first_offset }) => Some(first_offset),
                _ => cut.ends.get(&partition),
            });
            match *outcome {
                Outcome::Aborted => {}
                _ if end.or(self.ends.get(&partition)).is_some_and(|end| offset >= *end) => {
                    *outcome = Outcome::Open
                }
                Outcome::Unknown | Outcome::Open if self.is_whole => {
                    let known = self.found.get(&(partition, producer)).copied();
                    let (marker, result) =
                        match known.filter(|(first, marker, _)| (*first..*marker).contains(&offset)) {
                            Some((_, marker, result)) => (marker, result),
                            None => next_marker(cluster, reader, partition, producer, offset).await?,
                        };
                    self.found.insert((partition, producer), (offset, marker, result));
                    *outcome = result;
                }
                _ => {}
            }
        }
        Ok(batches)
    }

    /// Returns whether a committed transaction has records from `starts` on. Deleted records may have been such ones.
    pub(crate) async fn has_committed_from(
        &mut self,
        cluster: &mut ClusterClient,
        reader: &mut TopicReader,
        starts: &BTreeMap<i32, i64>,
    ) -> Result<bool, Error> {
        for (&partition, &(mut next)) in starts {
            while self.ends.get(&partition).is_some_and(|end| next < *end) {
                let Some(fetched) = reader.try_read(cluster, partition, next, MAX_BYTES).await? else {
                    return Ok(true);
                };
                for (batch, outcome) in self.batches(cluster, reader, partition, &fetched).await? {
                    let attributes = batch.header().attributes;
                    if outcome == Outcome::Committed
                        && attributes.is_transactional()
                        && !attributes.is_control()
                    {
                        return Ok(true);
                    }
                    next = batch.header().next_offset().0;
                }
            }
        }
        Ok(false)
    }
}

/// Returns whether an open transaction may have a marker in another partition, or may have been committed before `first_ends`.
fn needs_coordinator(positions: &BTreeMap<i32, Position>, first_ends: &BTreeMap<i32, i64>) -> bool {
    let is_new = |(partition, at): (_, &_)| matches!((at, first_ends.get(partition)), (Position::Open { first_offset }, Some(end)) if first_offset >= end);
    positions.values().any(|at| matches!(at, Position::Open { .. })) && !positions.iter().all(is_new)
}

/// Decides without the coordinator. Any marker of the producer may belong to its open transaction, however long that has stood still.
fn is_undivided(positions: &BTreeMap<i32, Position>, unchanged_for: Duration) -> bool {
    unchanged_for >= COMMIT_TIME_MAX && positions.values().all(|at| matches!(at, Position::Open { .. }))
}

async fn positions(
    cluster: &mut ClusterClient,
    reader: &mut TopicReader,
    partitions: &[i32],
) -> Result<Option<Positions>, Error> {
    let described =
        reader.retry(cluster, async |reader, cluster| reader.producers(cluster, partitions).await);
    let Some(described) = described.await? else { return Ok(None) };
    let mut positions = Positions::new();
    for (partition, state) in described {
        let position = match state.current_txn_start_offset {
            first_offset @ 0.. => Position::Open { first_offset },
            // Only a marker sets the epoch of a coordinator.
            _ if state.coordinator_epoch < 0 => continue,
            _ => Position::Ended { epoch: state.producer_epoch, sequence: state.last_sequence },
        };
        positions.entry(state.producer_id.0).or_default().insert(partition, position);
    }
    Ok(Some(positions))
}

/// Returns for the producer of each unfinished transaction whether it has no commit marker yet, or `None` without a coordinator.
async fn ongoing(cluster: &mut ClusterClient) -> Option<BTreeMap<i64, bool>> {
    let list = list_in_states(cluster, &OPEN_STATES)
        .await
        .ok()
        .filter(|list| list.is_complete && cluster.unresponsive_brokers().is_empty())?;
    Some(list.ids.values().map(|listed| (listed.producer_id, listed.state != "PrepareCommit")).collect())
}

/// Reads ahead to the marker of a transaction that has ended. A broker reports no outcomes behind an open one.
async fn next_marker(
    cluster: &mut ClusterClient,
    reader: &mut TopicReader,
    partition: i32,
    producer: i64,
    offset: i64,
) -> Result<(i64, Outcome), Error> {
    let (clock, mut next) = (cluster.runtime.clock.clone(), offset);
    let mut last_progress = clock.now();
    while clock.now().since(last_progress) < TIMEOUT {
        let Some(fetched) = reader.try_read(cluster, partition, next, MAX_BYTES).await? else {
            clock.sleep(BACKOFF).await;
            continue;
        };
        for (batch, _) in fetched.to_vec() {
            if let Some(outcome) = marked_outcome(&batch)
                && batch.header().producer_id.0 == producer
            {
                return Ok((next, outcome));
            }
            (next, last_progress) = (batch.header().next_offset().0, clock.now());
        }
    }
    let problem =
        format!("the outcome of the transaction at offset {offset} of partition {partition} is unknown");
    Err(Error::new(FailureCause::Unavailable, problem))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::ProducerId;
    use quorate_protocol::{batch::Batches, builder::BatchBuilder, compression::Codec};

    use super::*;

    #[test]
    fn only_a_new_transaction_without_any_marker_is_open_in_every_state() {
        let (open, ended) =
            (|first_offset| Position::Open { first_offset }, Position::Ended { epoch: 0, sequence: 0 });
        let needs = |one, other| needs_coordinator(&[(0, one), (1, other)].into(), &[(0, 5), (1, 5)].into());
        assert!(!needs(open(5), open(6)) && !needs(ended, ended));
        assert!(needs(open(4), open(6)) && needs(open(5), ended));
        let is_whole = |other| is_undivided(&[(0, open(4)), (1, other)].into(), TIMEOUT);
        assert!(is_whole(open(4)) && !is_whole(ended));
    }

    #[test]
    fn without_described_producers_only_transactions_prevent_an_export() {
        let plain = || BatchBuilder::new(Codec::None.into()).simple(0, None, None);
        let transactional = plain().producer(ProducerId(1), 0, 0).transactional();
        let log = [plain().build_uncompressed(), transactional.build_uncompressed()].concat();
        let batches = Vec::from_iter(Batches::of(&log).flatten().map(|batch| (batch, Outcome::Committed)));
        assert_eq!(Snapshot::default().problem(&batches[..1]), None);
        assert!(Snapshot::default().problem(&batches).unwrap().contains("DescribeProducers"));
        let late = Snapshot { has_timed_out: true, ..Snapshot::default() };
        assert!(late.problem(&batches).unwrap().contains("still being committed"));
    }
}
