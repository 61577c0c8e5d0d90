//! Proposals of entries to the metadata log.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::{ConsensusHandle, ProposeError};

use super::MetadataLog;
use crate::{
    ids::{Epoch, LogIndex},
    metadata::ApplyResult,
    runtime::Clock,
};

/// Pause before a proposal that found a full queue is repeated.
const BUSY_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Retries of a proposal that finds a full queue.
const BUSY_RETRIES_MAX: u32 = 50;

impl MetadataLog {
    /// Proposes an entry and waits until this node has applied it.
    pub(crate) async fn propose(
        &self,
        epoch: Epoch,
        entry: Bytes,
    ) -> Result<(LogIndex, ApplyResult), ProposeError> {
        let pending = self.apply_results.begin(self.node.image().index);
        let clock = &self.node.runtime.clock;
        let begun = clock.now();
        let index = append(&*self.consensus, clock, epoch, entry).await?;
        self.node.events.commits.record(clock.now().since(begun));
        let mut applied = self.node.applied();
        if applied.wait_for(|applied| applied.index >= index).await.is_err() {
            return Err(ProposeError::Unknown);
        }
        match pending.take(index) {
            Some(result) => Ok((index, result)),
            None if self.is_behind_barrier(index) => Err(ProposeError::NotLeader { hint: None }),
            None => Err(ProposeError::Unknown),
        }
    }

    /// The size limit of an entry in the current backend.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        self.consensus.status().max_entry_bytes
    }

    /// Whether the entry follows the end of the previous generation, so that no node applies it.
    fn is_behind_barrier(&self, index: LogIndex) -> bool {
        self.current.record().is_some_and(|record| {
            record.base.backend_index(index).is_none()
                && record.origin.is_some_and(|origin| index > origin.index)
        })
    }
}

/// Proposes an entry and waits until it is committed. Retries for a while if the queue is full.
pub(super) async fn append(
    consensus: &dyn ConsensusHandle,
    clock: &Clock,
    epoch: Epoch,
    entry: Bytes,
) -> Result<LogIndex, ProposeError> {
    let mut retries = 0;
    loop {
        match consensus.propose(epoch, entry.clone()).await {
            Err(ProposeError::Busy) if retries < BUSY_RETRIES_MAX => {
                retries += 1;
                clock.sleep(BUSY_RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}
