//! Invariants 64 to 66: after the faults, each group ends all retained records, and none without a reason.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::Outcome;
use quorate_consensus::ids::PartitionId;

use super::{
    deliveries::{Deliveries, Record},
    is_asserted, is_read_committed, name_of, partitions_of, states,
};
use crate::{
    Violation,
    client::share::RecordId,
    cluster::SimulatedCluster,
    invariants::{
        ensure,
        records::leader_of,
        scan::{LogScan, for_each_record},
        tiering::WholeLog,
    },
    share_groups::ShareGroup,
    topics::{DEAD_LETTERS, TRANSACTIONS},
};

/// The headers that name the record of a dead letter, after `__dlq.errors.`.
const HEADERS: [&str; 4] = ["group", "topic", "partition", "offset"];

pub(crate) fn not_converged(cluster: &SimulatedCluster) -> Option<Violation> {
    if !is_asserted(cluster) {
        return None;
    }
    lagging(cluster)
        .map(|reason| Violation::new(64, reason))
        .or_else(|| states::not_converged(cluster).map(|reason| Violation::new(67, reason)))
}

fn lagging(cluster: &SimulatedCluster) -> Option<String> {
    let history = &cluster.history.lock().shares;
    if let Some(group) = history.paused {
        return Some(format!("the operator has not finished its change of {group}"));
    }
    cluster.shared.share_groups.iter().find_map(|group| {
        group.topics.iter().flat_map(|topic| partitions_of(cluster, topic)).find_map(|id| {
            let described = history.described.get(&(group.name, id));
            let (end, since) = cluster.checker.shares.log_ends.get(&id).copied().unwrap_or_default();
            // A reset names no leader epoch, so an unclean election does not lower it.
            let reset = cluster.checker.shares.deliveries.get(&(group.name, id)).and_then(|one| one.reset);
            let stale = reset.filter(|reset| cluster.expected.losses.of(id).contains(reset - 1));
            let is_done = described.is_some_and(|(start, lag, at)| {
                *at > since && if *start <= end { *lag == 0 } else { stale == Some(*start) }
            });
            (!is_done && !states::is_lost(cluster, group.name, id)).then(|| {
                let name = name_of(cluster, group.name, id);
                format!("{name} ends at {end}, and has the start offset and the lag {described:?}")
            })
        })
    })
}

pub(crate) fn check_history(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    if !is_asserted(cluster) {
        return Ok(());
    }
    states::check_snapshots(cluster)?;
    check_aborted(cluster)?;
    let letters = dead_letters(cluster);
    cluster.counts.dead_letters = letters.len() as u64;
    for group in &cluster.shared.share_groups {
        for topic in &group.topics {
            let partitions = partitions_of(cluster, topic).into_iter();
            for id in partitions.filter(|id| !states::is_lost(cluster, group.name, *id)) {
                let is_dead = |offset: i64, record: &Record| {
                    let letter = [group.name, topic.name, &id.index.to_string(), &offset.to_string()];
                    !group.has_dead_letters
                        || letters.contains(&letter.map(str::to_owned))
                        || cluster.expected.may_have_lost(&DEAD_LETTERS, record.first)
                };
                check_partition(cluster, group, id, &is_dead)?;
            }
        }
    }
    Ok(())
}

fn check_partition(
    cluster: &SimulatedCluster,
    group: &ShareGroup,
    id: PartitionId,
    is_dead: &dyn Fn(i64, &Record) -> bool,
) -> Result<(), Violation> {
    let (observed, name, none) =
        (&cluster.checker.shares, name_of(cluster, group.name, id), Deliveries::default());
    let log = WholeLog::of_leader(cluster, id);
    let Some(scan) = log.map_or(Ok(None), |log| LogScan::after(&log.remote, &log.leader.replica))? else {
        return Ok(());
    };
    let deliveries = observed.deliveries.get(&(group.name, id)).unwrap_or(&none);
    let initial = observed.initial_partitions.get(&(group.name, id.topic));
    let is_added = initial.is_some_and(|count| id.index.unsigned_abs() as usize >= *count);
    let first = if group.is_latest && !is_added { deliveries.latest.unwrap_or(i64::MAX) } else { 0 };
    let start = deliveries.reset.unwrap_or(first).max(observed.log_starts.get(&id).copied().unwrap_or(0));
    let is_due = |id: &RecordId| id.0 >= start && !deliveries.was_replaced(*id);
    for id in deliverable(&scan, group).into_iter().filter(is_due) {
        let record = deliveries.records.get(&id);
        ensure!(64, record.is_some(), "{name} has started at {start} or before, and has skipped {id:?}");
        let Some(record) = record else { continue };
        ensure!(
            64,
            deliveries.may_be_finished(record),
            "{name}: {id:?} is archived before its last delivery"
        );
        ensure!(
            66,
            record.accepts > 0 || is_dead(id.0, record),
            "{name}: {id:?} is archived without a dead letter"
        );
    }
    // A dead letter outlives its record, except that a leader ignores the REJECT of a record that the cleaner has removed.
    for (id, record) in
        deliveries.records.iter().filter(|(_, record)| scan.keyed.is_none() && !record.is_lost)
    {
        let is_rejected = record.confirmed.is_some() && record.accepts == 0;
        ensure!(
            66,
            !is_rejected || is_dead(id.0, record),
            "{name}: {id:?} is rejected without a dead letter"
        );
    }
    Ok(())
}

/// Returns the records for a group that no replica's log cleaner can have removed.
fn deliverable(scan: &LogScan, group: &ShareGroup) -> Vec<RecordId> {
    let newest = scan.keyed.as_ref().map(|keyed| {
        let by_key: BTreeMap<_, _> = keyed.iter().map(|record| (&record.key, record)).collect();
        by_key.values().filter(|record| record.has_value).map(|record| record.offset).collect::<BTreeSet<_>>()
    });
    let is_deliverable = |offset: i64| {
        let at = scan.batches.partition_point(|batch| batch.next_offset().0 <= offset);
        scan.batches.get(at).is_some_and(|batch| {
            let is_hidden = group.is_read_committed && scan.transactions.commit_offset(batch).is_none();
            !batch.attributes.is_control() && !is_hidden
        }) && newest.as_ref().is_none_or(|newest| newest.contains(&offset))
    };
    let records = scan.records.iter().map(|(offset, epoch, _)| (*offset, *epoch));
    records.filter(|(offset, _)| is_deliverable(*offset)).collect()
}

fn check_aborted(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let history = cluster.history.lock();
    let aborted = history.transactions.ended.iter().filter(|one| one.outcome == Outcome::Aborted);
    let began = |name| history.transactions.began.get(name).copied().unwrap_or_default();
    let aborted = aborted.filter(|one| !cluster.expected.may_have_lost(&TRANSACTIONS, began(&one.name)));
    let aborted: BTreeSet<&String> = aborted.flat_map(|one| &one.writes).collect();
    let found = history.shares.delivered.iter().find(|(group, id, offset, value)| {
        is_read_committed(cluster, group)
            && aborted.contains(value)
            && !cluster.expected.losses.of(*id).is_unstable(*offset)
    });
    ensure!(65, found.is_none(), "the aborted record {found:?} was delivered");
    Ok(())
}

/// Returns the values of [`HEADERS`] in all dead letters.
fn dead_letters(cluster: &SimulatedCluster) -> BTreeSet<[String; 4]> {
    let mut letters = BTreeSet::new();
    for leader in partitions_of(cluster, &DEAD_LETTERS).into_iter().filter_map(|id| leader_of(cluster, id)) {
        for_each_record(&leader.replica, |_, record| {
            letters.insert(HEADERS.map(|name| {
                let mut headers = record.headers;
                let header =
                    headers.find(|one| one.name.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()));
                String::from_utf8_lossy(header.and_then(|one| one.value).unwrap_or_default()).into_owned()
            }));
        });
    }
    letters
}
