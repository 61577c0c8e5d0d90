//! Deletion of the oldest records by a client (KIP-107).

use std::sync::Arc;

use quorate_protocol::errors::ErrorCode;
use thiserror::Error;

use crate::ids::{LeaderEpoch, Offset};
use crate::partition::replica::{NotServed, Replica};

const LOGGER: &str = "quorate_core::partition::replica::delete_records";

#[derive(Debug, Error)]
pub enum DeleteRecordsError {
    /// The partition is not served here.
    #[error(transparent)]
    NotServed(#[from] NotServed),
    /// `cleanup.policy` contains `compact`, but not `delete`, or a mirror makes the topic read-only.
    #[error("cleanup.policy or a mirror does not permit the deletion of records")]
    PolicyViolation,
    /// Records above the high watermark cannot be deleted.
    #[error("offset {requested} is not between 0 and the high watermark {high_watermark}")]
    OutOfRange { requested: Offset, high_watermark: Offset },
}

impl DeleteRecordsError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::NotServed(reason) => reason.error_code(),
            Self::PolicyViolation => ErrorCode::POLICY_VIOLATION,
            Self::OutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        }
    }
}

impl Replica {
    /// Raises a leader's log start offset to `before`, or to the high watermark if it is `None`, and returns that offset.
    /// The followers raise theirs with their next fetch: all have when [`Progress::low_watermark`](crate::partition::replica::Progress) reaches
    /// it. Retention deletes the files.
    ///
    /// # Errors
    /// [`DeleteRecordsError`].
    pub fn delete_records(self: &Arc<Self>, before: Option<Offset>) -> Result<Offset, DeleteRecordsError> {
        let mut guard = self.lock_unless_truncating()?;
        let is_end_known = guard.leading(LeaderEpoch::NONE)?.is_high_watermark_known(guard.high_watermark);
        let config = self.settings.load().log;
        if (config.compaction.is_some() && !config.deletes) || !guard.mirror.writers().has_producers {
            return Err(DeleteRecordsError::PolicyViolation);
        }
        // The former leader may have acknowledged more records. Clients retry after this error.
        if before.is_none() && !is_end_known {
            return Err(NotServed::NotLeader.into());
        }
        let high_watermark = guard.high_watermark;
        let before = before.unwrap_or(high_watermark);
        if before < Offset(0) || before > high_watermark {
            return Err(DeleteRecordsError::OutOfRange { requested: before, high_watermark });
        }
        let start = guard.log.log_start();
        // The manifest lowers the start of a log that is not confirmed. A deletion up to the local start confirms it, because no
        // record remains that only the bucket has.
        if guard.log.is_tiered() && guard.log.tiered().end().is_none() {
            if before < guard.log.local_start() {
                return Err(NotServed::NotLeader.into());
            }
            guard.log.tiered_mut().confirm(before, before);
        }
        guard.log.raise_log_start(before);
        self.advance_and_notify(guard, self.clock.now());
        if before > start {
            let (topic, index) = (&self.topic, self.partition.index);
            tracing::info!(
                target: LOGGER,
                "{topic}-{index}: DeleteRecords raised the log start offset from {start} to {before}"
            );
        }
        Ok(before)
    }
}
