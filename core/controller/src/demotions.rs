//! Moves leaderships away from brokers with full or slow disks, and back to the preferred leaders.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{NodeId, PartitionId};
use quorate_metadata::{
    Command, Image, balancer,
    command::{ElectLeaders, Election, PartitionKey},
    image::Partition,
    tally::Tally,
    version::{self, MetadataVersion},
};

use super::{FullReplicas, Liveness};

/// Maximum number of partitions in one command that elects preferred leaders. The next decision elects the rest.
pub(super) const ELECTIONS_MAX: usize = 1000;

/// The brokers that should not lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demotions {
    /// Those that reject records for lack of disk space.
    full: Vec<NodeId>,
    slow: Vec<NodeId>,
    /// The brokers with a heartbeat in this epoch. Before it, the disk of a successor may be full too.
    heard: BTreeSet<NodeId>,
}

impl Demotions {
    #[must_use]
    pub fn of(image: &Image, liveness: &Liveness) -> Self {
        let heard = liveness.sessions.keys().copied().collect();
        if version::of(image) < MetadataVersion::DemotedBrokers {
            return Self { heard, ..Self::default() };
        }
        let full = liveness
            .sessions
            .iter()
            .filter(|(node, session)| session.is_disk_full && image.is_active(**node));
        let slow = balancer::demoted(image).map(|broker| NodeId(broker.node));
        Self { full: full.map(|(node, _)| *node).collect(), slow: slow.collect(), heard }
    }

    /// Returns false if [`Demotions::elect`] would visit all partitions in vain.
    #[must_use]
    pub fn may_elect(&self, tally: &Tally, rebalance: bool) -> bool {
        (rebalance && tally.cluster().displaced > 0) || self.all().any(|node| tally.broker(node).leaders > 0)
    }

    /// Replaces demoted leaders. With `rebalance`, also elects preferred leaders that are in the ISR but do not lead. A broker in
    /// `full` lacks space only in its partitions there.
    #[must_use]
    pub fn elect(&self, image: &Image, full: &FullReplicas, rebalance: bool) -> Vec<Command> {
        if !rebalance && self.all().next().is_none() {
            return Vec::new();
        }
        let partitions = image.topics.values().flat_map(|topic| {
            (0..).zip(&topic.partitions).map(|(index, one)| (PartitionId { topic: topic.id, index }, one))
        });
        let due =
            partitions.filter(|(_, partition)| rebalance || self.all().any(|node| node == partition.leader));
        let due = due.filter_map(|(id, partition)| {
            let lacks_space = |node: &NodeId| full.get(node).is_none_or(|replicas| replicas.contains(&id));
            let full = Vec::from_iter(self.full.iter().copied().filter(lacks_space));
            Some((self.skipped(image, partition, full, rebalance)?, id))
        });
        let mut by_skipped = BTreeMap::<_, Vec<_>>::new();
        for (skipped, id) in due.take(ELECTIONS_MAX) {
            let key = PartitionKey { topic: Some(id.topic.0.into()), partition: id.index };
            by_skipped.entry(skipped).or_default().push(key);
        }
        let commands = by_skipped.into_iter().map(|(skipped, partitions)| {
            let (election, demoted) =
                (Election::Preferred.into(), skipped.iter().map(|node| node.0).collect());
            Command::ElectLeaders(ElectLeaders { election, partitions, demoted })
        });
        commands.collect()
    }

    /// Returns the brokers that an election has to skip, if one is due. A slow leader is better than a full one.
    fn skipped(
        &self,
        image: &Image,
        partition: &Partition,
        full: Vec<NodeId>,
        rebalance: bool,
    ) -> Option<Vec<NodeId>> {
        let has_successor = |skipped: &Vec<NodeId>| {
            (rebalance || skipped.contains(&partition.leader))
                && image
                    .preferred_successor(partition, skipped)
                    .is_some_and(|node| self.heard.contains(&node))
        };
        let both = Vec::from_iter(full.iter().chain(&self.slow).copied());
        let fallback = Some(full).filter(|full| full.contains(&partition.leader));
        [both].into_iter().chain(fallback).find(has_successor)
    }

    fn all(&self) -> impl Iterator<Item = NodeId> {
        self.full.iter().chain(&self.slow).copied()
    }
}
