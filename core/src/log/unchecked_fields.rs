//! Checks during recovery of the fields that no checksum covers: base offset, length and leader epoch of a batch. The neighbours
//! of a batch show their damage. The last batch has the checkpoints and the WAL instead of a successor.

use quorate_protocol::batch::{BatchError, BatchHeader};

use super::{
    file_names::FileKind,
    recovery::LogLoader,
    scan::{BatchScanner, LOOKUP_BYTES, ScanError},
    state::Gaps,
};
use crate::ids::{LeaderEpoch, Offset};

impl LogLoader {
    /// Checks a batch that follows a gap or begins a leader epoch. Its successor would fail the check of the order instead, and
    /// the damaged batch would stay in the log. `later` has the base offset and the size of the next segment.
    pub(super) fn check_against_successor(
        &mut self,
        scan: &mut BatchScanner<'_>,
        (position, header): (u32, &BatchHeader),
        later: Option<(Offset, u32)>,
        trusted: Offset,
    ) -> Result<(), ScanError> {
        let newest = self.log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        let follows_gap = header.base_offset > self.log.end;
        let begins_epoch = header.base_offset >= trusted && header.leader_epoch > newest;
        if !follows_gap && !begins_epoch {
            return Ok(());
        }
        let (successor, next_base) = match later.filter(|_| scan.is_at_end()) {
            Some((base, size)) => {
                let file = self.log.files.open(base, FileKind::Log)?;
                (BatchScanner::new(&*file, 0, size, LOOKUP_BYTES).peek()?, Some(base))
            }
            None => scan.peek().map(|next| (next, next.map(|next| next.base_offset)))?,
        };
        let end = header.next_offset();
        let fits = match next_base {
            _ if !follows_gap => true,
            Some(next_base) => end <= next_base,
            None => self.may_end_after_gap(end, trusted)?,
        };
        let is_epoch_too_large =
            |next: BatchHeader| (newest..header.leader_epoch).contains(&next.leader_epoch);
        if !fits || (begins_epoch && successor.is_some_and(is_epoch_too_large)) {
            let reason = BatchError::Offsets { base: header.base_offset.0, delta: header.last_offset_delta };
            return Err(ScanError::Corrupt { position, reason });
        }
        self.has_gaps |= follows_gap && end > trusted;
        Ok(())
    }

    /// Returns whether the last batch, which follows a gap, can end at `end`.
    fn may_end_after_gap(&self, end: Offset, trusted: Offset) -> Result<bool, ScanError> {
        let known_ends = [Some(trusted), self.options.high_watermark, self.options.replayed_end];
        // The marker is gone if a checkpoint has passed the gap, and that checkpoint may be lost.
        let lacks_checkpoint = self.options.recovery_point.is_none() && self.log.is_compacted();
        Ok(known_ends.contains(&Some(end)) || lacks_checkpoint || Gaps::is_marked(&self.log.files)?)
    }

    /// Verifies the batch of the last segment that ends at `position`. Below the recovery point, a batch with a damaged length
    /// looks like one with a torn tail after it.
    pub(super) fn check_batch_before(&self, position: u32) -> Result<(), ScanError> {
        let (Some(segment), Some(last)) = (self.log.segments.last(), position.checked_sub(1)) else {
            return Ok(());
        };
        if segment.verified.first_unverified(last) > last {
            return Ok(());
        }
        let offset = segment.relative_clamped(Offset(self.log.end.0 - 1));
        let indexed = segment.open_indexes().map(|indexes| indexes.position_before(&self.log.files, offset));
        let file = segment.file(&self.log.files)?;
        let mut scan = BatchScanner::new(&*file, indexed.transpose()?.unwrap_or(0), position, LOOKUP_BYTES);
        while let Some((found, header)) = scan.next()? {
            if scan.is_at_end() {
                scan.check(found, &header)?;
            }
        }
        Ok(())
    }
}
