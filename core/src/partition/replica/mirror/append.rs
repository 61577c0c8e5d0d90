//! The leader of a mirrored partition: appends the batches of the source unchanged, and follows its log start offset.

use parking_lot::MutexGuard;
use quorate_protocol::batch::{Batch, BatchError, BatchHeader, Batches, MemoryRecords};
use thiserror::Error;

use super::Mirror;
use crate::{
    ids::{LeaderEpoch, Offset, ProducerId},
    log::{AppendError, EpochEntry, ReadError, TruncateError},
    metadata::mirror::EPOCH_DISTANCE_MIN,
    partition::{
        follower::{ReplicationError, check_replicated},
        replica::{Acks, AppendedBatch, Role, State, lock::Truncating},
    },
};

/// The position from which a leader fetches from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MirrorPosition {
    /// The leader epoch in this cluster.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) log_start: Offset,
    /// The fetch offset.
    pub(crate) log_end: Offset,
    /// The leader epoch of the last batch; [`LeaderEpoch::NONE`] if there is none, or it has none.
    pub(crate) last_epoch: LeaderEpoch,
    pub(crate) high_watermark: Offset,
}

impl MirrorPosition {
    /// Returns the position of a dormant replica.
    pub(crate) fn empty(leader_epoch: LeaderEpoch) -> Self {
        let (zero, last_epoch) = (Offset(0), LeaderEpoch::NONE);
        Self { leader_epoch, log_start: zero, log_end: zero, last_epoch, high_watermark: zero }
    }
}

/// The result of [`Mirror::append`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct MirroredAppend {
    /// The size of the appended batches; 0 if the response has no whole batch after the log end.
    pub(crate) bytes: usize,
    /// If it is throttled, the next append has to wait until it is [acknowledged](Replica::acknowledged) with [`Acks::None`].
    pub(crate) written: AppendedBatch,
}

/// The reason why nothing was appended.
#[derive(Debug, Error)]
pub(crate) enum MirrorError {
    /// The replica has another role, leader epoch or log end by now: the response is discarded.
    #[error("the fetch position is stale")]
    StalePosition,
    /// The next batch has this epoch. It waits for an entry that raises the leader epoch.
    #[error("the source has reached leader epoch {0}, which is too close to that of this cluster")]
    EpochTooClose(LeaderEpoch),
    /// Also a batch that was converted from such a format, and so has no leader epoch, after one that has.
    #[error("the batch at offset {0} was written in message format 0 or 1")]
    OldFormat(Offset),
    #[error("the batch at offset {offset} is damaged: {reason}")]
    Damaged { offset: Offset, reason: BatchError },
    /// The next batch overlaps the last one of this log, or has a lower leader epoch.
    #[error("the source does not continue this log: {0}")]
    Diverged(ReplicationError),
    #[error("less than quorate.log.reserve.bytes is free in the log directory")]
    DiskFull,
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Truncate(#[from] TruncateError),
    /// The disk has failed, or the log is out of service.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Mirror<'_> {
    /// Returns `None` unless the replica is the serving leader of a mirroring topic.
    pub(crate) fn position(&self) -> Option<MirrorPosition> {
        self.replica.lock_unless_truncating().ok()?.mirror_position()
    }

    /// Appends the batches of the source's response to a fetch from `position`, and follows its log start offset as far as the
    /// high watermark permits, also later.
    ///
    /// Batches below the log end are skipped. The append ends before an incomplete or invalid batch, or one without space: that
    /// is an error only if it is the first. It may wait for an fsync at a gap, and if an empty log starts inside of a batch.
    pub(crate) fn append(
        &self,
        position: &MirrorPosition,
        records: &[u8],
        source_log_start: Offset,
    ) -> Result<MirroredAppend, MirrorError> {
        // Checksums are computed without the lock, because nothing else appends to a copy.
        let records = check_mirrored(position, records);
        let (mut guard, mut written) = self.lock_at(position)?;
        let records = records?;
        let appended = self.write(&mut guard, &records);
        // A higher log start offset also frees space on a full disk.
        if matches!(appended, Ok(_) | Err(MirrorError::DiskFull)) {
            guard.mirror.source_start = source_log_start;
        }
        let (count, bytes) = appended.as_ref().map_or((0, 0), |appended| *appended);
        if bytes > 0 {
            written.end = guard.log.end_offset();
            self.replica.replicate(guard, &mut written, self.replica.clock.now());
            self.replica.traffic.produced(count, bytes);
        } else {
            self.replica.advance_and_notify(guard, self.replica.clock.now());
        }
        appended.map(|_| MirroredAppend { bytes, written })
    }

    /// Deletes all records, and starts the log at `offset`, durably. Does nothing unless that is beyond the log end. Blocks.
    pub(crate) fn restart_at(&self, position: &MirrorPosition, offset: Offset) -> Result<(), MirrorError> {
        let (mut guard, written) = self.lock_at(position)?;
        if offset <= position.log_end {
            return Ok(());
        }
        let restarted = self.restart_log(&mut guard, offset);
        let mut written = AppendedBatch { end: guard.log.end_offset(), ..written };
        self.replica.replicate(guard, &mut written, self.replica.clock.now());
        restarted
    }

    /// Returns the leader epochs of the batches with their start offsets, oldest first; none during a truncation.
    pub(crate) fn epochs(&self) -> Vec<EpochEntry> {
        let epochs = self.replica.inspect_log(|log, _| {
            log.epochs().entries().iter().copied().filter(|entry| entry.start < log.end_offset()).collect()
        });
        epochs.unwrap_or_default()
    }

    /// Returns the last batch that begins below `offset`; `None` if there is none, or it was deleted. May read from the disk.
    pub(crate) fn last_batch_below(&self, offset: Offset) -> Result<Option<BatchHeader>, MirrorError> {
        let state = self.replica.lock_unless_truncating().ok().filter(|state| !state.is_stopped());
        Ok(state.ok_or(MirrorError::StalePosition)?.log.last_batch_below(offset)?)
    }

    /// Returns the offset that the whole ISR has reached. That is the high watermark, except after
    /// [`Mirror::restart_at`], which raises it before the followers have started their logs there.
    pub(crate) fn replicated_end(&self) -> Offset {
        let progress = self.replica.progress();
        if progress.high_watermark > progress.log_start {
            return progress.high_watermark;
        }
        let Ok(state) = self.replica.lock_unless_truncating() else { return Offset(0) };
        let Role::Leader(leader) = &state.role else { return Offset(0) };
        let ack_end = state.ack_end(&self.replica.settings.load());
        leader.high_watermark(Offset(0), ack_end, self.replica.clock.now()).min(state.high_watermark)
    }

    /// Returns the producers whose transactions this replica has aborted as the leader of a failover.
    pub(crate) fn aborted_in_failover(&self) -> Vec<ProducerId> {
        self.replica.lock_unless_truncating().map(|state| state.mirror.aborted.clone()).unwrap_or_default()
    }

    /// Takes the lock if the replica is still at `position`, and returns an empty append there.
    fn lock_at(
        &self,
        position: &MirrorPosition,
    ) -> Result<(MutexGuard<'_, State>, AppendedBatch), MirrorError> {
        let mut guard = self.replica.state.lock();
        let is_current = |now: MirrorPosition| {
            (now.leader_epoch, now.log_end) == (position.leader_epoch, position.log_end)
        };
        match guard.leader().map(|leader| leader.begin_append(Acks::Leader)) {
            Some(Ok(written)) if guard.mirror_position().is_some_and(is_current) => Ok((guard, written)),
            _ => Err(MirrorError::StalePosition),
        }
    }

    /// Returns the number of records and the size of the batches that were appended.
    fn write(&self, state: &mut State, records: &MemoryRecords<'_>) -> Result<(u64, usize), MirrorError> {
        let Some(first) = records.headers().first() else { return Ok((0, 0)) };
        let (start, end) = (state.log.log_start(), state.log.end_offset());
        if first.base_offset < end && start < end {
            return Err(MirrorError::Diverged(ReplicationError::Gap {
                sent: first.base_offset,
                log_end: end,
            }));
        }
        let bytes = state.bytes_with_space(records);
        if bytes == 0 {
            return Err(MirrorError::DiskFull);
        }
        let shortened = (bytes < records.bytes().len()).then(|| prefix(records.bytes(), bytes));
        let records = shortened.as_ref().unwrap_or(records);
        if first.base_offset < end {
            self.restart_log(state, first.base_offset)?;
        }
        state.append_records(records)?;
        state.log.raise_log_start(start);
        state.high_watermark = state.high_watermark.max(start);
        self.replica.expire_producers_before_gap(&mut state.producers);
        let count = records.headers().iter().map(|header| u64::try_from(header.count).unwrap_or(0)).sum();
        Ok((count, bytes))
    }

    fn restart_log(&self, state: &mut State, offset: Offset) -> Result<(), MirrorError> {
        let _truncating = Truncating::begin(self.replica);
        state.log.truncate_fully_and_start_at(offset)?;
        state.log.raise_log_start(offset);
        state.high_watermark = offset;
        Ok(self.replica.reload_producers(state)?)
    }
}

impl State {
    fn mirror_position(&self) -> Option<MirrorPosition> {
        let leader = self.leading(LeaderEpoch::NONE).ok().filter(|_| self.mirror.is_mirroring())?;
        Some(MirrorPosition {
            leader_epoch: leader.epoch(),
            log_start: self.log.log_start(),
            log_end: self.log.end_offset(),
            last_epoch: self.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            high_watermark: self.high_watermark,
        })
    }

    /// Raises a leader's log start offset to that of the source. As with DeleteRecords, it does not pass the high watermark.
    pub(in crate::partition::replica) fn follow_source_start(&mut self) {
        if self.mirror.source_start > self.log.log_start() && self.mirror_position().is_some() {
            self.log.raise_log_start(self.mirror.source_start.min(self.high_watermark));
        }
    }
}

/// Returns the valid batches that end after `position` and fit into one segment. The first one may begin below the log end.
fn check_mirrored<'a>(
    position: &MirrorPosition,
    mut records: &'a [u8],
) -> Result<MemoryRecords<'a>, MirrorError> {
    while let Ok((batch, rest)) = Batch::split_first(records)
        && batch.header().next_offset() <= position.log_end
    {
        records = rest;
    }
    let first = BatchHeader::parse(records).map_or(position.log_end, |first| first.base_offset);
    let epoch_max = LeaderEpoch(position.leader_epoch.0.saturating_sub(EPOCH_DISTANCE_MIN));
    let (mut bytes, mut end, mut last_epoch) = (0, first, position.last_epoch);
    for batch in Batches::of(records) {
        let checked = batch.map_err(ReplicationError::from).and_then(|batch| {
            check_replicated(batch.bytes(), end, last_epoch, epoch_max).map(|_| *batch.header())
        });
        match checked {
            Ok(header) if header.last_offset().0 - first.0 <= i64::from(i32::MAX) => {
                (bytes, end, last_epoch) =
                    (bytes + header.size_bytes, header.next_offset(), header.leader_epoch);
            }
            Ok(_) | Err(ReplicationError::Damaged(BatchError::Incomplete { .. })) => break,
            Err(_) if bytes > 0 => break,
            Err(error) => return Err(refusal(error, first)),
        }
    }
    Ok(prefix(records, bytes))
}

/// Parses the first `bytes` of `records`, which are valid batches.
fn prefix(records: &[u8], bytes: usize) -> MemoryRecords<'_> {
    MemoryRecords::parse(records.get(..bytes).unwrap_or_default(), |_| Ok::<_, BatchError>(()))
        .unwrap_or_default()
}

fn refusal(error: ReplicationError, offset: Offset) -> MirrorError {
    match error {
        ReplicationError::Damaged(BatchError::Magic(0 | 1))
        | ReplicationError::EpochFell { sent: LeaderEpoch::NONE, .. } => MirrorError::OldFormat(offset),
        ReplicationError::Damaged(reason) => MirrorError::Damaged { offset, reason },
        ReplicationError::EpochAhead { sent, .. } => MirrorError::EpochTooClose(sent),
        ReplicationError::EpochFell { .. } | ReplicationError::Gap { .. } => MirrorError::Diverged(error),
    }
}
