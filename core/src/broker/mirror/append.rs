//! Appends the records of a response. It blocks, and runs while the next response is fetched.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::batch::BatchHeader;

use super::{fetcher::MirrorFetcher, partition::LedPartition, uncommitted::Append};
use crate::{
    ids::Offset,
    metadata::mirror::{Halt, HaltReason},
    partition::{
        mirror::{
            batches::{self, Scanned},
            catch_up,
        },
        replica::{MirrorError, MirrorPosition, Replica},
        wakeups,
    },
    runtime::Moment,
};

/// Limits the time for which an append holds the lock of its replica. Followers fetch the first bytes meanwhile.
const STEP_BYTES: usize = 1 << 20;

/// A partition of a response that has records, or a higher log start offset.
pub(super) struct Received {
    pub(super) partition: Arc<LedPartition>,
    pub(super) offset: Offset,
    /// The scanned batches.
    pub(super) records: Bytes,
    pub(super) scanned: Option<Scanned>,
    pub(super) source_start: Offset,
    pub(super) requested_at: Moment,
}

/// The reason why a partition leaves its session.
pub(super) enum Failure {
    Retry(String),
    /// The batch after this log end is invalid.
    Invalid(Offset, Halt),
    Halt(Halt),
}

#[derive(Default)]
pub(super) struct Results {
    pub(super) appends: Vec<Append>,
    pub(super) failures: Vec<(Arc<LedPartition>, Failure)>,
}

pub(super) fn append_all(fetcher: &MirrorFetcher, received: Vec<Received>) -> Results {
    let is_small = received.iter().map(|received| received.records.len()).sum::<usize>() <= STEP_BYTES;
    let (mut results, _wakeups) = (Results::default(), is_small.then(wakeups::defer));
    for received in received {
        match append(fetcher, &received) {
            Ok(append) => results.appends.extend(append),
            Err(failure) => results.failures.push((received.partition, failure)),
        }
    }
    results
}

fn append(fetcher: &MirrorFetcher, received: &Received) -> Result<Option<Append>, Failure> {
    let partition = &received.partition;
    let stale = || failure(MirrorError::StalePosition, received.offset);
    let replica =
        fetcher.replication.replica(partition.id).filter(|_| !partition.is_ended()).ok_or_else(stale)?;
    let (mut rest, mut end, mut last) = (&received.records[..], received.offset, None);
    loop {
        let is_current =
            |now: &MirrorPosition| (now.leader_epoch, now.log_end) == (partition.leadership.epoch, end);
        let position = replica.mirror().position().filter(is_current).ok_or_else(stale)?;
        if last.is_none() && !partition.leadership.may_lack_tombstones {
            check_tombstones(fetcher, received, &replica, &position).map_err(Failure::Halt)?;
        }
        let size = BatchHeader::parse(rest).map_or(0, |first| first.size_bytes).max(STEP_BYTES);
        let appended =
            replica.mirror().append(&position, rest.get(..size).unwrap_or(rest), received.source_start);
        let appended = appended.map_err(|error| failure(error, end))?;
        if appended.bytes == 0 {
            break;
        }
        (rest, end) = (rest.get(appended.bytes..).unwrap_or_default(), appended.written.end);
        last = Some(appended.written);
        if rest.is_empty() {
            break;
        }
    }
    let mut status = partition.status.lock();
    status.log_end = end;
    status.succeed();
    let Some((scanned, written)) = received.scanned.zip(last) else { return Ok(None) };
    status.timestamp_ms = Some(scanned.last.last_timestamp());
    let mut counts = fetcher.counts.lock();
    counts.bytes += scanned.bytes as u64;
    counts.records += scanned.records;
    counts.lag_decrease = counts.lag_decrease.wrapping_add(end.0 - received.offset.0);
    Ok(Some(Append { partition: partition.clone(), replica, written, bytes: scanned.bytes }))
}

fn check_tombstones(
    fetcher: &MirrorFetcher,
    received: &Received,
    replica: &Replica,
    position: &MirrorPosition,
) -> Result<(), Halt> {
    let mut status = received.partition.status.lock();
    if position.log_start == position.log_end {
        status.catch_up.raise(received.requested_at);
        return Ok(());
    }
    let gap = received.scanned.and_then(|scanned| scanned.first_gap);
    let Some((gap, compaction)) = gap.zip(replica.settings().log.compaction) else { return Ok(()) };
    let now = (fetcher.now(), fetcher.node.runtime.clock.wall_ms());
    let lag = status.catch_up.lag([received.partition.leadership.created_ms, status.timestamp_ms], now);
    catch_up::check_gap(gap, lag, compaction.delete_retention_ms)
}

fn failure(error: MirrorError, log_end: Offset) -> Failure {
    let halt = match error {
        MirrorError::OldFormat(offset) => batches::old_format(offset),
        MirrorError::Damaged { offset, reason } => batches::damaged(offset, &reason.to_string()),
        MirrorError::Diverged(_) => Halt::new(HaltReason::Diverged, error.to_string(), None),
        _ => return Failure::Retry(error.to_string()),
    };
    Failure::Invalid(log_end, halt)
}
