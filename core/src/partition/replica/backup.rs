//! The backup of a small compacted log in the bucket.
//!
//! A leader whose log may be lost is *held* until it has appended the backup. The batches keep their offsets, so the next leader
//! continues an interrupted import at its log end.

use std::sync::Arc;

use parking_lot::MutexGuard;
use quorate_protocol::{
    batch::{Batch, Batches, MemoryRecords, patch_position},
    transaction::TransactionResult,
};

use super::{Replica, Role, State, leader::marker_of, lock::Truncating};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{AppendError, PrefetchTarget, ReadPace, ReadRequest},
    metadata::{image::Partition, restore::is_loss_between},
    partition::settings::Settings,
};

/// One step of an export reads this much.
const READ_BYTES: u32 = 1 << 20;

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Exports and imports the backup of a replica's log.
pub(crate) struct Backup<'a> {
    replica: &'a Arc<Replica>,
}

impl Replica {
    pub(crate) fn backup(self: &Arc<Self>) -> Backup<'_> {
        Backup { replica: self }
    }
}

impl Backup<'_> {
    /// Returns whether the leader of `epoch` waits for [`Backup::import`]; `None` if the replica has another role.
    pub(crate) fn is_awaited(&self, epoch: LeaderEpoch) -> Option<bool> {
        self.replica.lock_unless_truncating().ok()?.is_held_in(epoch)
    }

    /// Appends the batches that the log of a held leader lacks, unless it has other records, and lets the leader serve. Returns the
    /// number of appended batches. Blocks.
    pub(crate) fn import(
        &self,
        epoch: LeaderEpoch,
        (batches, log_start): (&[u8], Offset),
    ) -> Result<usize, String> {
        let batches = Batches::of(batches).collect::<Result<Vec<_>, _>>().map_err(text)?;
        let mut guard = self.replica.state.lock();
        let imported = guard
            .is_held_in(epoch)
            .filter(|is_held| *is_held)
            .map(|_| self.append(&mut guard, epoch, &batches, log_start));
        if !guard.is_stopped() {
            self.replica.advance_and_notify(guard, self.replica.clock.now());
        }
        imported.unwrap_or(Ok(0))
    }

    fn append(
        &self,
        state: &mut MutexGuard<'_, State>,
        epoch: LeaderEpoch,
        batches: &[Batch<'_>],
        log_start: Offset,
    ) -> Result<usize, String> {
        let end = state.log.end_offset();
        let (present, missing) =
            batches.split_at(batches.partition_point(|batch| batch.header().base_offset < end));
        let last = state.log.last_batch_below(end).map_err(text)?.map(|last| (last.next_offset(), last.crc));
        let is_prefix = !batches.is_empty()
            && last == present.last().map(|last| (last.header().next_offset(), last.header().crc));
        let missing = if is_prefix { missing } else { &[] };
        for batch in missing {
            let mut bytes = batch.bytes().to_vec();
            patch_position(&mut bytes, batch.header().base_offset, epoch).map_err(text)?;
            state
                .append_records(&MemoryRecords::parse(&bytes, |_| Ok::<_, AppendError>(())).map_err(text)?)
                .map_err(text)?;
            MutexGuard::bump(state);
            if state.is_held_in(epoch) != Some(true) {
                return Ok(0);
            }
        }
        // The coordinators of these transactions are lost too.
        let open =
            state.producers.open_transactions(self.replica.clock.now()).filter(|_| !missing.is_empty());
        let markers = Vec::from_iter(open.map(|open| marker_of(open, TransactionResult::Abort)));
        if let Some(mut leader) = state.leader().filter(|_| !markers.is_empty()) {
            leader.write_markers(&markers, self.replica.clock.wall_ms()).map_err(text)?;
        }
        if end == Offset(0) && state.log.end_offset() < log_start {
            let _truncating = Truncating::begin(self.replica);
            state.log.truncate_fully_and_start_at(log_start).map_err(text)?;
            state.log.assign_epoch_start_offset(epoch);
        }
        if is_prefix || end == Offset(0) {
            state.high_watermark = state.high_watermark.max(log_start);
            state.log.raise_log_start(log_start);
        }
        let end = state.log.end_offset();
        if let Role::Leader(leader) = &mut state.role {
            leader.restart_at(end);
            leader.release();
        }
        Ok(missing.len())
    }

    /// Returns whether the log has the last one of these batches, or has deleted it. Blocks.
    pub(crate) fn is_continued(&self, batches: &[u8]) -> Result<bool, String> {
        let Some(last) = Batches::of(batches).map_while(Result::ok).last() else { return Ok(true) };
        let (end, mut state) = (last.header().next_offset(), self.replica.state.lock());
        // Compaction may have removed the batch. The epochs after a loss differ from all earlier ones.
        if end <= state.log.end_offset()
            && state.log.epochs().epoch_for_offset(end.plus(-1)) == Some(last.header().leader_epoch)
        {
            return Ok(true);
        }
        let own = state.log.last_batch_below(end).map_err(text)?;
        Ok(end <= state.log.log_start()
            || own.is_some_and(|own| (own.next_offset(), own.crc) == (end, last.header().crc)))
    }

    /// Returns the batches below the high watermark and their end, or `None` if they exceed `bytes_max`. Blocks.
    pub(crate) fn export(&self, bytes_max: u64) -> Result<Option<(Vec<u8>, Offset)>, String> {
        let (progress, mut batches) = (self.replica.progress(), Vec::new());
        let (mut from, below) = (progress.log_start, progress.high_watermark);
        while from < below && batches.len() as u64 <= bytes_max {
            self.replica
                .prefetch(PrefetchTarget::Batches { from, max_bytes: READ_BYTES }, ReadPace::Stepwise);
            let mut state = self.replica.state.lock();
            if state.is_held_in(progress.leader_epoch) != Some(false) {
                return Err("the leader has changed".to_owned());
            }
            let read = state
                .log
                .read(ReadRequest { from, below, max_bytes: READ_BYTES, at_least_one: true })
                .map_err(text)?;
            drop(state);
            let bytes =
                read.region.map(|region| region.read()).transpose().map_err(text)?.unwrap_or_default();
            let Some(last) = Batches::of(&bytes)
                .map_while(Result::ok)
                .inspect(|batch| batches.extend(batch.bytes()))
                .last()
            else {
                break;
            };
            from = last.header().next_offset();
        }
        Ok((batches.len() as u64 <= bytes_max).then_some((batches, from)))
    }
}

impl State {
    /// Returns whether a new leader with this state may have lost its log, or a part of its import.
    pub(super) fn awaits_backup(&self, wanted: &Partition, settings: &Settings) -> bool {
        let follows_loss = is_loss_between(LeaderEpoch(0), wanted.leader_epoch);
        let may_be_lost = match self.log.epochs().entries().first().map(|first| first.epoch) {
            _ if self.log.end_offset() == Offset(0) => {
                follows_loss || wanted.recovering || self.log.has_dir()
            }
            // The pause of the cleanup keeps the imported batches as they are.
            first => {
                follows_loss
                    && !settings.is_durable
                    && first.is_some_and(|first| !is_loss_between(first, wanted.leader_epoch))
            }
        };
        self.is_backed_up && may_be_lost
    }

    fn is_held_in(&self, epoch: LeaderEpoch) -> Option<bool> {
        match &self.role {
            Role::Leader(leader) if leader.epoch() == epoch && self.is_served() => Some(leader.is_held()),
            _ => None,
        }
    }
}
