//! Reads of this node's own replica, for the coordinators: their state is that of the log.

use quorate_protocol::outgoing::FileRegion;

use crate::{
    ids::{LeaderEpoch, Offset},
    log::{PrefetchTarget, ReadError, ReadPace, ReadRequest},
};

use super::{Replica, Role};

/// Result of [`Replica::read_local`].
#[derive(Clone, Debug)]
pub enum LocalRead {
    /// Batches from the requested offset on. The last one may be cut.
    Batches(FileRegion),
    /// No more batches are readable. The next read starts at this offset.
    End(Offset),
    /// The log was truncated below the requested offset, or its start has moved beyond it: the reader must begin at the log
    /// start again.
    Diverged,
}

impl Replica {
    /// The number of times that the log was emptied, to copy it from another replica. Tombstones may be missing in the copy.
    #[must_use]
    pub fn full_truncations(&self) -> u64 {
        self.state.lock().log.full_truncations()
    }

    /// Returns the batches from an offset on: on a leader up to the log end, which will be committed in its epoch, on a
    /// follower up to the high watermark. `last_epoch` is the leader epoch of the batch before `from`, and `full_truncations`
    /// the value of [`Replica::full_truncations`] when the reader began at the log start.
    ///
    /// # Errors
    /// As [`crate::log::Log::read`].
    pub fn read_local(
        &self,
        from: Offset,
        (last_epoch, full_truncations): (LeaderEpoch, u64),
        max_bytes: u32,
    ) -> Result<LocalRead, ReadError> {
        if from < self.progress().cached_start {
            self.prefetch(PrefetchTarget::Batches { from, max_bytes }, ReadPace::Full);
        }
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if from < state.log.local_start() || full_truncations != state.log.full_truncations() {
            return Ok(LocalRead::Diverged);
        }
        if last_epoch != LeaderEpoch::NONE {
            let epoch_end = state.log.end_offset_for_epoch(last_epoch);
            if epoch_end.is_none_or(|own| own.epoch != last_epoch || own.end < from) {
                return Ok(LocalRead::Diverged);
            }
        }
        let is_leader = matches!(state.role, Role::Leader(_));
        // A log that was not opened looks empty.
        if let Some(reason) = state.log.unusable().filter(|_| is_leader) {
            return Err(reason.clone().into());
        }
        let below = if is_leader { state.log.end_offset() } else { state.high_watermark };
        if from >= below {
            return Ok(LocalRead::End(from));
        }
        let read = state.log.read(ReadRequest { from, below, max_bytes, at_least_one: true })?;
        Ok(read.region.map_or(LocalRead::End(below), LocalRead::Batches))
    }
}
