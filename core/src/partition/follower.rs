//! Decisions of a follower about a leader's Fetch response: where to truncate its log, which batches to append, and its
//! high watermark. All functions are pure.

use quorate_protocol::batch::{BatchError, MemoryRecords};
use quorate_protocol::fetch_response::EpochEndOffset;
use thiserror::Error;

use crate::{
    ids::{LeaderEpoch, Offset},
    log::LeaderEpochCache,
};

/// Returns the offset to which a follower truncates its log after a leader has reported a diverging epoch (KIP-279).
///
/// `leader` holds the leader's largest epoch that is not larger than the follower's last one, and its end offset. If
/// the follower has that epoch too, the logs agree up to the smaller end offset. If not, they diverge earlier: the
/// follower keeps the records of smaller epochs, and its next Fetch continues the search.
#[must_use]
pub fn truncation_point(epochs: &LeaderEpochCache, log_end: Offset, leader: EpochEndOffset) -> Offset {
    match epochs.end_offset_for(leader.epoch, log_end) {
        Some(own) if own.epoch == leader.epoch => own.end.min(leader.end).min(log_end),
        Some(own) => own.end.min(log_end),
        // This log has no epoch that is old enough, so that the leader's end offset alone decides.
        None => leader.end.min(log_end),
    }
}

/// The records of a Fetch response must not be appended.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ReplicationError {
    /// The batch was damaged on the leader's disk or in transit.
    #[error("the leader sent a damaged batch: {0}")]
    Damaged(#[from] BatchError),
    /// The batch does not follow the end of the log.
    #[error("the leader sent offset {sent}, but the log ends at {log_end}")]
    Gap {
        /// Base offset of the batch.
        sent: Offset,
        /// Lowest base offset that is valid.
        log_end: Offset,
    },
    /// Leader epochs in a log never decrease.
    #[error("the leader sent a batch of leader epoch {sent} after one of epoch {last}")]
    EpochFell { sent: LeaderEpoch, last: LeaderEpoch },
    /// The batch has a higher epoch than the leader.
    #[error("the leader of epoch {current} sent a batch of leader epoch {sent}")]
    EpochAhead { sent: LeaderEpoch, current: LeaderEpoch },
}

/// Validates the records of a Fetch response for a log that ends at `log_end` in `last_epoch`, and returns the complete
/// batches. The last batch may be incomplete, because responses are cut at a number of bytes.
///
/// Offsets must not overlap the log, epochs must not decrease, and checksums must match: a damaged batch is neither
/// stored nor replicated further. Gaps between batches result from log compaction.
///
/// # Errors
/// The first invalid batch; none of the records may be appended then.
pub fn check_replicated(
    records: &[u8],
    log_end: Offset,
    last_epoch: LeaderEpoch,
    current: LeaderEpoch,
) -> Result<MemoryRecords<'_>, ReplicationError> {
    let (mut end, mut last) = (log_end, last_epoch);
    MemoryRecords::parse(records, |batch| {
        batch.check_crc()?;
        let header = batch.header();
        if header.base_offset < end {
            return Err(ReplicationError::Gap { sent: header.base_offset, log_end: end });
        }
        let sent = header.leader_epoch;
        if sent < last {
            return Err(ReplicationError::EpochFell { sent, last });
        }
        if sent > current {
            return Err(ReplicationError::EpochAhead { sent, current });
        }
        (end, last) = (header.next_offset(), sent);
        Ok(())
    })
}

/// Returns a follower's high watermark: the leader's, limited by the follower's log end, and never lower than before.
#[must_use]
pub fn high_watermark(current: Offset, leader: Offset, log_end: Offset) -> Offset {
    leader.min(log_end).max(current)
}

#[cfg(test)]
#[path = "follower_test.rs"]
mod tests;
