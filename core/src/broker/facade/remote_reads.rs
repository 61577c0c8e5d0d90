//! The interface of a node for reads from its bucket.

use std::sync::Arc;

use super::Broker;
use crate::broker::remote_reads::{RemoteReads, metrics::RemoteReadMetrics};

impl Broker {
    /// `None` before the start of the node.
    pub(crate) fn remote_reads(&self) -> Option<&Arc<RemoteReads>> {
        Some(&self.parts.get()?.remote_reads)
    }

    /// The metrics of the reads from the bucket.
    #[must_use]
    pub fn remote_read_metrics(&self) -> RemoteReadMetrics {
        self.remote_reads().map(|reads| reads.metrics()).unwrap_or_default()
    }
}
