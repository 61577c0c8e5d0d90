//! Lets a client record the state of the replica that has served it. Responses to share consumers and to members of groups do
//! not name their leader epoch, and a deposed leader may still send them. Only the invariants use these facts.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use quorate_consensus::ids::{LeaderEpoch, PartitionId};
use quorate_core::{broker::Broker, metadata::Image, partition::replica::Progress};
use uuid::Uuid;

use crate::node::name;

/// The last process of each node, by the address of its listener for clients.
#[derive(Clone, Default)]
pub(super) struct Witness(Arc<Mutex<BTreeMap<String, Weak<Broker>>>>);

/// The replica that has served a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Served {
    process: Uuid,
    /// The request was served in a leader epoch between these two.
    pub(super) first_epoch: LeaderEpoch,
    pub(super) last_epoch: LeaderEpoch,
    /// The offsets after the response; `None` if the replica is dormant or closed.
    pub(super) progress: Option<Progress>,
}

impl Witness {
    pub(super) fn process_started(&self, broker: &Arc<Broker>) {
        self.0.lock().insert(format!("{}:9092", name(broker.node())), Arc::downgrade(broker));
    }

    /// Returns the leader epoch of a replica before a request.
    pub(super) fn epoch(&self, endpoint: &str, id: PartitionId) -> LeaderEpoch {
        let replica = self.broker(endpoint).and_then(|broker| broker.partitions.get(id));
        replica.map_or(LeaderEpoch::NONE, |replica| replica.progress().leader_epoch)
    }

    /// Describes a replica after the response to a request that was sent at `first_epoch`.
    pub(super) fn served(&self, endpoint: &str, id: PartitionId, first_epoch: LeaderEpoch) -> Served {
        let broker = self.broker(endpoint);
        let last_epoch = broker.as_ref().and_then(|broker| Some(broker.image().partition(id)?.leader_epoch));
        let progress = broker.as_ref().and_then(|broker| Some(broker.partitions.get(id)?.progress()));
        Served {
            process: broker.map(|broker| broker.incarnation).unwrap_or_default(),
            first_epoch,
            last_epoch: last_epoch.unwrap_or(LeaderEpoch(i32::MAX)),
            progress: progress.filter(|progress| progress.leader_epoch != LeaderEpoch::NONE),
        }
    }

    fn broker(&self, endpoint: &str) -> Option<Arc<Broker>> {
        self.0.lock().get(endpoint)?.upgrade()
    }
}

impl Served {
    /// Returns whether both requests were certainly served by one process in one leader epoch.
    pub(super) fn is_same_epoch(&self, other: &Self) -> bool {
        self.process == other.process
            && [self.last_epoch, other.first_epoch, other.last_epoch]
                .iter()
                .all(|one| *one == self.first_epoch)
    }

    /// Returns whether the partition has had no other leader epoch from the request until `image`.
    pub(super) fn is_current(&self, image: &Image, id: PartitionId) -> bool {
        image.partition(id).is_some_and(|partition| partition.leader_epoch == self.first_epoch)
    }
}
