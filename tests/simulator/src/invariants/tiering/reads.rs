//! Invariant 73: a leader responds as if its whole log were on its disk.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_consensus::ids::Offset;
use quorate_core::protocol::batch::{Batch, Batches};

use super::{WholeLog, tiered_end};
use crate::{
    Violation,
    client::tiering::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, Read, Response},
    cluster::SimulatedCluster,
    invariants::{ensure, transaction_scan::TransactionScan},
};

/// Checks the responses of leaders that are still in the same epoch. Their logs have only grown, or lost their start.
pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let reads = std::mem::take(&mut cluster.history.lock().tiering.reads);
    for Read { id, epoch, response } in reads {
        let log = WholeLog::of_leader(cluster, id).filter(|log| log.leader.progress.leader_epoch == epoch);
        let Some(log) = log else { continue };
        let (name, start) = (log.name(), log.leader.progress.log_start);
        match response {
            Response::OutOfRange(from) => {
                ensure!(73, from < start, "{name} starts at {start}, and offset {from} is out of range");
            }
            Response::Fetched { from, bytes, committed } => {
                check_batches(&log, from, &bytes)?;
                committed.map_or(Ok(()), |committed| check_committed(&log, &bytes, &committed))?;
                cluster.counts.remote_reads += u64::from(from < log.local_start && !bytes.is_empty());
            }
            Response::Listed { timestamp, found, stable } if timestamp >= 0 => {
                check_search(&log, timestamp, found, stable)?;
                cluster.counts.remote_searches +=
                    u64::from(found.is_some_and(|(at, _)| at < log.local_start));
            }
            Response::Listed { timestamp, found, .. } => {
                let highest = match timestamp {
                    EARLIEST => Some(start),
                    EARLIEST_LOCAL => Some(log.local_start),
                    LATEST_TIERED => tiered_end(cluster, id).map(|end| end.plus(-1)),
                    _ => None,
                };
                let is_reached = found.zip(highest).is_none_or(|((offset, _), highest)| offset <= highest);
                ensure!(73, is_reached, "{name} returns {found:?} for {timestamp}, and is at {highest:?}");
            }
        }
    }
    Ok(())
}

fn check_batches(log: &WholeLog, from: Offset, bytes: &Bytes) -> Result<(), Violation> {
    let is_wanted = |batch: &Batch<'_>| batch.header().next_offset() > from.max(log.start);
    let mut expected = log.batches().filter(is_wanted);
    for batch in Batches::of(bytes).map_while(Result::ok).filter(is_wanted) {
        let next = expected.next();
        ensure!(
            73,
            next.as_ref().is_some_and(|next| next.bytes() == batch.bytes()),
            "{} returns {:?} from offset {from}, instead of {:?}",
            log.name(),
            batch.header(),
            next.as_ref().map(Batch::header)
        );
    }
    Ok(())
}

/// `committed` has the base offsets of the transactional batches that the consumer has not skipped.
fn check_committed(log: &WholeLog, bytes: &Bytes, committed: &BTreeSet<Offset>) -> Result<(), Violation> {
    let transactions = TransactionScan::of(log.batches());
    for header in Batches::of(bytes).map_while(Result::ok).map(|batch| *batch.header()) {
        if header.attributes.is_transactional()
            && !header.attributes.is_control()
            && header.base_offset >= log.start
        {
            let (is_returned, commit) =
                (committed.contains(&header.base_offset), transactions.commit_offset(&header));
            ensure!(
                73,
                is_returned == commit.is_some_and(|marker| marker < log.leader.progress.log_end),
                "{}: read_committed returns {header:?}: {is_returned}; its commit is at {commit:?}",
                log.name()
            );
        }
    }
    Ok(())
}

/// The records of a batch have one timestamp. All below `stable` were visible before the search.
fn check_search(
    log: &WholeLog,
    timestamp: i64,
    found: Option<(Offset, i64)>,
    stable: Offset,
) -> Result<(), Violation> {
    let first = log.batches().map(|batch| *batch.header()).find(|header| header.max_timestamp >= timestamp);
    let expected = first.map(|first| (first.base_offset.max(log.start), first.max_timestamp));
    let is_right = match found {
        Some((offset, _)) => offset < log.start || found == expected,
        None => expected.is_none_or(|(offset, _)| offset >= stable),
    };
    ensure!(
        73,
        is_right,
        "{} returns {found:?} for the time {timestamp}, instead of {expected:?}",
        log.name()
    );
    Ok(())
}
