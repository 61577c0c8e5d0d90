//! The sender of a Fetch request.

use crate::ids::{BrokerEpoch, NodeId};

/// The client that fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetcher {
    Consumer,
    /// Another broker, identified by its Hello request.
    Replica {
        node: NodeId,
        broker_epoch: BrokerEpoch,
    },
}

impl Fetcher {
    /// The replica's node id; [`NodeId::NONE`] for a consumer.
    pub(crate) fn node(self) -> NodeId {
        match self {
            Self::Consumer => NodeId::NONE,
            Self::Replica { node, .. } => node,
        }
    }
}
