//! Proposals of entries to the metadata log.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::ProposeError;

use super::MetadataLog;
use crate::{
    ids::{Epoch, LogIndex},
    metadata::ApplyResult,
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
        let mut retries = 0;
        let index = loop {
            match self.consensus.propose(epoch, entry.clone()).await {
                Err(ProposeError::Busy) if retries < BUSY_RETRIES_MAX => {
                    retries += 1;
                    self.node.runtime.clock.sleep(BUSY_RETRY_INTERVAL).await;
                }
                Err(error) => return Err(error),
                Ok(index) => break index,
            }
        };
        let mut applied = self.node.applied();
        if applied.wait_for(|applied| applied.index >= index).await.is_err() {
            return Err(ProposeError::Unknown);
        }
        pending.take(index).map(|result| (index, result)).ok_or(ProposeError::Unknown)
    }
}
