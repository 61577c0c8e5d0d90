//! Invariant 55: both clusters return the same with `read_committed`, and the same last value of each key.

use std::collections::BTreeMap;

use quorate_consensus::ids::Offset;

use super::{Pair, history::Chains, pairs};
use crate::{
    Violation,
    invariants::{ensure, scan::LogScan},
    losses::Lost,
    mirrors::{Side, State},
    topics::LATEST,
};

/// A copy deletes only what its source has deleted.
pub(super) fn check_log_start(
    name: &str,
    chains: &mut Chains,
    start: Offset,
    is_copy: bool,
) -> Result<(), Violation> {
    let deleted = chains.log_start;
    ensure!(55, !is_copy || start <= deleted, "{name} starts at {start}, and the source at {deleted}");
    chains.log_start = deleted.max(start);
    Ok(())
}

/// Compares a copy with its source if both end with the same batch.
pub(super) fn check_caught_up(state: &mut State, pair: &Pair) -> Result<(), Violation> {
    let mirrors = &state.clusters.of(pair.side).image.mirrors;
    let is_copy = mirrors.state(pair.id.topic).is_some_and(|state| state.is_copy());
    let is_halted = mirrors.partition(pair.id).is_some_and(|partition| partition.halt.is_some());
    let Some(other) = pair.other.as_ref().filter(|_| is_copy && !is_halted) else { return Ok(()) };
    if is_settled(&pair.scan) && is_settled(other) && pair.scan.batches.last() == other.batches.last() {
        compare(55, pair, other, Offset(0), &[])?;
    }
    Ok(())
}

/// Compares all partitions of the mirror in `side` after a promotion or a return, before producers continue. Returns false if
/// a leader is not ready for that.
pub(crate) fn check_moved(state: &State, side: Side) -> Result<bool, Violation> {
    let own = state.clusters.of(side);
    let pairs = pairs(state, side)?;
    for pair in &pairs {
        let lost = Vec::from_iter(pair.lost.iter().chain(&pair.other_lost));
        match pair.other.as_ref().filter(|other| is_settled(other)) {
            Some(other) if is_settled(&pair.scan) => {
                // Deleted records come back with a leader that has crashed before its checkpoint.
                let name = own.image.topics.get(&pair.id.topic).map(|topic| topic.name.clone());
                let chains = name.and_then(|name| state.observed.history.chains.get(&(name, pair.id.index)));
                let deleted_end = chains.map_or(Offset(0), |chains| chains.log_start);
                compare(56, pair, other, deleted_end, &lost)?;
                compare(55, pair, other, deleted_end, &lost)?;
            }
            _ if !lost.is_empty() => {}
            None if pair.scan.batches.is_empty() => {}
            _ => return Ok(false),
        }
    }
    // A dormant partition has no leader to compare.
    let mut written =
        state.observed.history.high_watermarks.iter().filter(|((of, _), end)| *of == side && end.0 > 0);
    Ok(written.all(|((_, id), _)| {
        let is_moved = own.image.mirrors.topics.contains_key(&id.topic);
        !is_moved || own.lost.contains_key(id) || pairs.iter().any(|pair| pair.id == *id)
    }))
}

/// Returns whether the leader of the compacted topic has a value or a tombstone of `key`.
pub(crate) fn has_key(state: &State, side: Side, key: &str) -> Result<bool, Violation> {
    let cluster = state.clusters.of(side);
    let leader = cluster.partition_id(LATEST.name, 0).and_then(|id| cluster.leader(id));
    let scan = leader.map_or(Ok(None), |leader| LogScan::of(&leader))?;
    Ok(scan.and_then(|scan| scan.keyed).is_some_and(|keyed| keyed.iter().any(|record| record.key == key)))
}

fn is_settled(scan: &LogScan) -> bool {
    scan.progress.high_watermark == scan.progress.log_end
}

/// Returns whether a record, or one that decides whether it is returned, is lost: its marker, or a later one with its key.
fn depends_on(scan: &LogScan, offset: i64, lost: &Lost) -> bool {
    let batch = scan.batches.iter().find(|batch| batch.last_offset().0 >= offset);
    let commit =
        batch.and_then(|batch| scan.transactions.commit_offset(batch)).map_or(offset, |commit| commit.0);
    lost.overlaps(offset..if scan.keyed.is_some() { i64::MAX } else { commit.max(offset).saturating_add(1) })
}

fn compare(
    invariant: u32,
    Pair { name, scan: own, .. }: &Pair,
    other: &LogScan,
    deleted_end: Offset,
    lost: &[&Lost],
) -> Result<(), Violation> {
    let (start, scans) = (own.start.max(other.start).max(deleted_end), [own, other]);
    let is_excused = |offset| lost.iter().any(|lost| scans.iter().any(|scan| depends_on(scan, offset, lost)));
    let (own, other) = (returned(own, start), returned(other, start));
    let mut offsets = own.keys().chain(other.keys());
    let offset = offsets.find(|offset| own.get(*offset) != other.get(*offset) && !is_excused(**offset));
    let values = offset.map(|offset| (offset, own.get(offset), other.get(offset)));
    ensure!(
        invariant,
        values.is_none(),
        "{name}: offset, own record and that of the other cluster are {values:?}"
    );
    Ok(())
}

/// Returns the committed values by offset; of a compacted log only the last of each key, unless it is a tombstone.
fn returned(scan: &LogScan, start: Offset) -> BTreeMap<i64, &str> {
    let mut values = committed(scan, start);
    if let Some(keyed) = &scan.keyed {
        let visible = keyed.iter().filter(|record| record.is_visible);
        let last: BTreeMap<_, _> = visible.map(|record| (&record.key, record)).collect();
        let live = last.values().filter(|record| record.has_value);
        values = live.filter_map(|record| Some((record.offset, *values.get(&record.offset)?))).collect();
    }
    values
}

/// Returns the values from `start` on that are visible with `read_committed` once earlier transactions have ended.
pub(super) fn committed(scan: &LogScan, start: Offset) -> BTreeMap<i64, &str> {
    let mut batches = scan.batches.iter().peekable();
    let records = scan.records.iter().filter(|(offset, ..)| *offset >= start.0).filter(|(offset, ..)| {
        while batches.next_if(|batch| batch.last_offset().0 < *offset).is_some() {}
        let data = batches.peek().filter(|batch| !batch.attributes.is_control());
        let commit = data.and_then(|batch| scan.transactions.commit_offset(batch));
        commit.is_some_and(|commit| commit < scan.progress.high_watermark)
    });
    records.map(|(offset, _, value)| (*offset, value.as_str())).collect()
}
