//! The interface of a node for the lag of its groups.

use super::Broker;
use crate::broker::coordinator::metrics::CommittedLag;

impl Broker {
    /// Returns the lags of the offsets that this node's coordinators store. A partition of `__consumer_offsets` contributes whole
    /// groups with up to `offsets_max` offsets together, and all share-partitions as many. Waits up to a second for each kind of
    /// coordinator, and for the leaders.
    pub async fn committed_lags(&self, offsets_max: usize) -> Vec<CommittedLag> {
        let Some(parts) = self.parts.get() else { return Vec::new() };
        parts.coordinators.committed_lags(offsets_max).await
    }
}
