//! Defers the controlled shutdown of a broker while it would take a partition below its minimum ISR.
//!
//! The request is a shutdown heartbeat with a tagged field, and the active controller serializes these requests. A shutdown
//! that is permitted counts at once in [`Liveness`], so that the next request sees it. The broker repeats its request until
//! the image has the shutdown, so that the next controller permits no second one either.

use std::collections::BTreeMap;

use quorate_consensus::{
    ids::{BrokerEpoch, NodeId},
    runtime::Moment,
};
use quorate_metadata::{Image, image::Partition, settings};

use super::{BrokerSession, Heartbeat, Liveness};

/// Partitions that the reason of a deferral names.
const NAMES_MAX: usize = 5;

/// The brokers that wait for a safe shutdown. Like [`Liveness`], it starts empty in each epoch.
#[derive(Debug, Default)]
pub struct DeferredShutdowns {
    waiting: BTreeMap<NodeId, BrokerEpoch>,
    /// The times until which clients may still resolve the names of restarted brokers to their previous addresses.
    unsettled: BTreeMap<NodeId, Moment>,
}

impl DeferredShutdowns {
    /// Records the registration of a broker, which replaces no other one before `settled`.
    pub fn registered(&mut self, node: NodeId, settled: Moment) {
        self.unsettled.insert(node, settled);
    }

    /// Returns whether a running broker has requested its shutdown.
    #[must_use]
    pub fn is_any_waiting(&self, image: &Image) -> bool {
        self.waiting.iter().any(|(node, epoch)| image.is_active(*node) && image.broker_epoch(*node) == *epoch)
    }

    /// Decides on a heartbeat that requests a shutdown if it is safe, on the node `controller`. Returns the first partitions that
    /// defer it; without any, `liveness` must record the heartbeat before the next decision.
    pub fn request(
        &mut self,
        image: &Image,
        liveness: &Liveness,
        heartbeat: &Heartbeat,
        controller: NodeId,
        now: Moment,
    ) -> Vec<String> {
        self.waiting.insert(heartbeat.node, heartbeat.epoch);
        self.waiting.retain(|node, epoch| image.brokers.get(node).is_some_and(|one| one.epoch == *epoch));
        let session = |node: NodeId| {
            liveness.sessions.get(&node).filter(|session| session.epoch == image.broker_epoch(node))
        };
        let stays = |session: &BrokerSession| {
            let is_alive = !session.connection_refused && now.since(session.last) < liveness.session_timeout;
            is_alive && !session.wants_shutdown
        };
        // A broker without a heartbeat in this epoch may be running, and may have failed with the previous controller.
        let may_stay = |node: NodeId| session(node).map_or(image.is_active(node), stays);
        // While the controller stays, the brokers may be groups of one that are updated in parallel.
        let is_end_of_cluster = self.waiting.contains_key(&controller)
            && image.brokers.keys().all(|node| self.waiting.contains_key(node) || !may_stay(*node));
        if is_end_of_cluster || session(heartbeat.node).is_some_and(|session| session.wants_shutdown) {
            return Vec::new();
        }
        self.unsettled.retain(|_, settled| now < *settled);
        let remains = |node: NodeId| {
            node != heartbeat.node && session(node).is_some_and(stays) && !self.unsettled.contains_key(&node)
        };
        let is_endangered = |partition: &Partition, min_isr: usize| {
            partition.isr.contains(&heartbeat.node)
                && partition.isr.iter().filter(|node| remains(**node)).count() < min_isr
                && has_spare_replica(image, partition, min_isr)
        };
        let is_endangered = &is_endangered;
        let endangered = image.topics.values().flat_map(|topic| {
            let min_isr = settings::min_isr(image, topic);
            let partitions = topic.partitions.iter().enumerate();
            let endangered = partitions.filter(move |(_, partition)| is_endangered(partition, min_isr));
            endangered.map(move |(index, _)| format!("{}-{index}", topic.name))
        });
        endangered.take(NAMES_MAX).collect()
    }
}

/// Returns whether a wait can help. The replica of an unregistered broker does not return, and one that a reassignment adds
/// replaces another.
fn has_spare_replica(image: &Image, partition: &Partition, min_isr: usize) -> bool {
    let registered = partition.replicas.iter().filter(|node| image.brokers.contains_key(*node)).count();
    registered.min(partition.replication_factor()) > min_isr
}

#[cfg(test)]
#[path = "shutdown_test.rs"]
mod tests;
