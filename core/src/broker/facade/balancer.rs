//! The inputs and the state of the balancer.

use bytes::Bytes;

use super::Broker;
use crate::metadata::balancer::BalancerStatus;

impl Broker {
    /// Returns `None` unless this node is the active controller.
    #[must_use]
    pub fn balancer_status(&self) -> Option<BalancerStatus> {
        self.parts.get()?.controller_server.balancer_status()
    }

    /// Returns the latest encoded `LoadReport`.
    pub(crate) fn load_report(&self) -> Option<Bytes> {
        Some(self.parts.get()?.storage.load.load_full()?.report.clone())
    }
}
