//! Selects the replica that serves a consumer (KIP-392).
//!
//! A leader redirects a consumer to a follower in its rack. The follower serves it while it is in the ISR and in contact
//! with the leader; otherwise its error makes the consumer return.

use std::{sync::Arc, time::Duration};

use quorate_protocol::fetch::FetchRequest;

use crate::{
    broker::{Broker, settings::SelectorSettings},
    handler::request::ConnectionContext,
    ids::{NodeId, Offset},
    metadata::Image,
    partition::replica::Replica,
};

/// The first version of Fetch that followers serve.
const FOLLOWER_FETCH_VERSION: i16 = 11;

/// Kafka's replica id of tools that compare replicas.
pub(crate) const DEBUGGING_REPLICA: NodeId = NodeId(-2);

/// The decision about one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    LeaderOnly,
    AnyReplica,
    /// The response has this preferred read replica instead of records.
    Redirect(NodeId),
}

/// The rule for the partitions of one request.
pub(crate) enum ReplicaSelector {
    LeaderOnly,
    AnyReplica,
    Rack(RackSelector),
}

pub(crate) struct RackSelector {
    rack: String,
    connection: Arc<ConnectionContext>,
    /// `replica.selector.class` is set, and this broker is in another rack.
    redirects: bool,
    /// A leader redirects to no follower whose last request is older. Followers serve for twice as long, so that a consumer
    /// is not sent back and forth.
    contact_timeout: Duration,
}

impl ReplicaSelector {
    pub(crate) fn of(
        broker: &Broker,
        connection: &Arc<ConnectionContext>,
        request: &FetchRequest,
        version: i16,
    ) -> Self {
        if request.replica == DEBUGGING_REPLICA && version >= FOLLOWER_FETCH_VERSION {
            return Self::AnyReplica;
        }
        // No broker has a rack with a longer name than a config value, and sessions keep the name.
        if request.replica.0 >= 0 || request.rack.is_empty() || request.rack.len() > i16::MAX as usize {
            return Self::LeaderOnly;
        }
        let settings = broker.settings(SelectorSettings::read);
        Self::Rack(RackSelector {
            rack: request.rack.to_string(),
            connection: connection.clone(),
            redirects: settings.is_rack_aware && broker.config.rack.as_deref() != Some(request.rack.as_str()),
            contact_timeout: settings.follower_wait + broker.config.timings.session,
        })
    }

    pub(super) fn permits_followers(&self) -> bool {
        !matches!(self, Self::LeaderOnly)
    }

    pub(super) fn route(&self, broker: &Broker, image: &Image, replica: &Replica, from: Offset) -> Route {
        match self {
            Self::Rack(rack) if replica.progress().leads => {
                let admit = |_: &NodeId| {
                    rack.connection.redirects.lock().admit(replica.partition, broker.runtime.clock.now())
                };
                rack.select(image, replica, from).filter(admit).map_or(Route::LeaderOnly, Route::Redirect)
            }
            Self::Rack(rack) if rack.is_in_sync(broker, image, replica) => Route::AnyReplica,
            Self::AnyReplica => Route::AnyReplica,
            Self::Rack(_) | Self::LeaderOnly => Route::LeaderOnly,
        }
    }
}

impl RackSelector {
    fn select(&self, image: &Image, leader: &Replica, from: Offset) -> Option<NodeId> {
        if !self.redirects {
            return None;
        }
        leader.preferred_read_replica(from, self.contact_timeout, |node| {
            image.brokers.get(&node).is_some_and(|broker| {
                broker.rack.as_ref() == Some(&self.rack)
                    && broker.endpoint(&self.connection.listener).is_some()
            })
        })
    }

    /// The image of a broker that is cut off still has it in the ISR.
    fn is_in_sync(&self, broker: &Broker, image: &Image, follower: &Replica) -> bool {
        let Some(partition) = image.partition(follower.partition) else { return false };
        let contact = follower.last_leader_contact();
        partition.has_leader()
            && partition.isr.contains(&broker.node())
            && contact.is_none_or(|at| broker.runtime.clock.now().since(at) <= 2 * self.contact_timeout)
    }
}
