//! The rules for a log that is or was a copy of another cluster's.

use quorate_protocol::{batch::BatchHeader, fetch_response::EpochEndOffset};

use super::{
    log::Log,
    read::ReadError,
    scan::{BatchScanner, LOOKUP_BYTES},
};
use crate::ids::{LeaderEpoch, Offset};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MirrorConfig {
    /// Retention deletes only the segments below the local start.
    pub(crate) is_copy: bool,
    /// The first leader epoch of this cluster's producers, and the log end offset before it. Their ids may equal those of the
    /// copied batches, so the producer states are dropped there.
    pub(crate) promotion: Option<EpochEndOffset>,
}

impl Log {
    pub(crate) fn mirror(&self) -> MirrorConfig {
        self.mirror
    }

    /// Must precede [`Log::load_producer_states`] if the log has batches from after the promotion.
    pub(crate) fn set_mirror(&mut self, mirror: MirrorConfig) {
        self.mirror = mirror;
    }

    /// Returns the leader epoch of the promotion if all batches below `offset` precede it.
    pub(crate) fn promotion_after(&self, offset: Offset) -> Option<LeaderEpoch> {
        let promotion = self.mirror.promotion?;
        // The epochs decide where they are known, because an unclean election may have changed the end of the copy.
        let is_before = match self.epochs.epoch_for_offset(Offset(offset.0 - 1)) {
            Some(epoch) => epoch < promotion.epoch,
            None => {
                offset <= promotion.end
                    || self.epochs.entries().first().is_some_and(|first| first.epoch < promotion.epoch)
            }
        };
        is_before.then_some(promotion.epoch)
    }

    /// Removes a leader epoch without batches, which the lower ones of the source could not follow.
    pub(crate) fn remove_empty_epoch(&mut self) {
        self.epochs.truncate_to(self.end);
    }

    /// Returns the last batch that begins below `offset`; `None` if there is none, or it is below the local start.
    pub(crate) fn last_batch_below(&mut self, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
        self.check_usable()?;
        if offset.min(self.end) <= self.local_start() {
            return Ok(None);
        }
        let last = offset.min(self.end).plus(-1);
        for at in (0..=self.segment_of(last)).rev() {
            let found = self.with_segment(at, |segment, files, config| {
                if segment.size() == 0 {
                    return Ok(None);
                }
                let from = segment.boundary_before(files, config, last)?.unwrap_or(0);
                let file = segment.file(files)?;
                let (mut scan, mut found) =
                    (BatchScanner::new(&*file, from, segment.size(), LOOKUP_BYTES), None);
                while let Some((_, header)) = scan.next()?.filter(|(_, header)| header.base_offset <= last) {
                    found = Some(header);
                }
                Ok(found)
            })?;
            if found.is_some() {
                return Ok(found.filter(|header| header.next_offset() > self.local_start()));
            }
        }
        Ok(None)
    }
}
