//! The sender of a Fetch request.

use crate::{
    ids::{BrokerEpoch, NodeId},
    partition::fetcher_id::FetcherId,
};

/// The client that fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetcher {
    Consumer,
    /// Another broker, identified by its Hello request.
    Replica {
        node: NodeId,
        broker_epoch: BrokerEpoch,
        id: FetcherId,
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

    /// Returns the follower if this is its fetcher that receives announcements.
    pub(crate) fn announced_to(self) -> Option<NodeId> {
        match self {
            Self::Replica { node, id, .. } if id.gets_announcements() => Some(node),
            _ => None,
        }
    }

    /// Returns whether a new session of this client ends one of `other`. A follower uses one for each of its fetchers. An
    /// abandoned one would prevent the eviction of its replicas, and a delayed request in it would report old positions.
    pub(super) fn replaces(self, other: Self) -> bool {
        let (Self::Replica { node, broker_epoch, id }, Self::Replica { broker_epoch: epoch, id: old, .. }) =
            (self, other)
        else {
            return false;
        };
        node == other.node() && (broker_epoch != epoch || id.replaces(old))
    }
}
