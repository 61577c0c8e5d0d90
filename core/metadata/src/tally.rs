//! Counts the partitions of an image by broker. It follows the differences between images, so its cost is that of the changes.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::ids::NodeId;

use super::{
    diff::{self, TopicChange},
    image::{Image, Partition, Topic},
    settings::{self, MIN_ISR},
};

#[derive(Debug, Default)]
pub struct Tally {
    node: NodeId,
    image: Arc<Image>,
    cluster: ClusterCounts,
    brokers: BTreeMap<NodeId, BrokerCounts>,
    /// The partitions that each broker has in common with `node`.
    shared: BTreeMap<NodeId, i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterCounts {
    pub partitions: i64,
    /// Those without a leader.
    pub offline: i64,
    /// Those whose leader is not the preferred one.
    pub displaced: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerCounts {
    pub replicas: i64,
    pub preferred_leaders: i64,
    pub leaders: i64,
    /// The replicas outside of the ISR of a leader.
    pub out_of_sync: i64,
    /// The leaders whose ISR is smaller than the replication factor.
    pub under_replicated: i64,
    /// The leaders whose ISR is smaller than `min.insync.replicas`.
    pub under_min_isr: i64,
}

impl Tally {
    /// Counts an image for the node that [`Tally::is_peer`] refers to.
    #[must_use]
    pub fn new(node: NodeId, image: &Arc<Image>) -> Self {
        let mut tally = Self { node, ..Self::default() };
        tally.advance(image);
        tally
    }

    /// Continues with any other image.
    pub fn advance(&mut self, image: &Arc<Image>) {
        if Arc::ptr_eq(&self.image, image) {
            return;
        }
        if self.image.cluster_configs.get(MIN_ISR) != image.cluster_configs.get(MIN_ISR) {
            *self = Self { node: self.node, ..Self::default() };
        }
        let earlier = std::mem::replace(&mut self.image, image.clone());
        for change in diff::topics(&earlier, image) {
            match change {
                TopicChange::Created(topic) => self.add_topic(topic, 1),
                TopicChange::Deleted(topic) => self.add_topic(topic, -1),
                TopicChange::Changed { before, after }
                    if before.configs != after.configs
                        || before.partitions.len() > after.partitions.len() =>
                {
                    self.add_topic(before, -1);
                    self.add_topic(after, 1);
                }
                TopicChange::Changed { before, after } => {
                    let min_isr = settings::min_isr(image, after);
                    for (_, before, after) in diff::partitions(before, after) {
                        before.into_iter().for_each(|before| self.add(before, min_isr, -1));
                        self.add(after, min_isr, 1);
                    }
                }
            }
        }
    }

    fn add_topic(&mut self, topic: &Topic, sign: i64) {
        let min_isr = settings::min_isr(&self.image, topic);
        topic.partitions.iter().for_each(|partition| self.add(partition, min_isr, sign));
    }

    fn add(&mut self, partition: &Partition, min_isr: usize, sign: i64) {
        let (count, Partition { leader, replicas, isr, .. }) =
            (|applies: bool| i64::from(applies) * sign, partition);
        self.cluster.partitions += sign;
        self.cluster.offline += count(!partition.has_leader());
        self.cluster.displaced += count(partition.has_leader() && replicas.first() != Some(leader));
        let (factor, is_own) = (partition.replication_factor(), partition.has_replica(self.node));
        for (position, node) in replicas.iter().enumerate() {
            let counts = self.brokers.entry(*node).or_default();
            counts.replicas += sign;
            counts.preferred_leaders += count(position == 0);
            counts.leaders += count(node == leader);
            counts.out_of_sync += count(partition.has_leader() && !isr.contains(node));
            counts.under_replicated += count(node == leader && isr.len() < factor);
            counts.under_min_isr += count(node == leader && isr.len() < min_isr.min(factor));
            if is_own {
                *self.shared.entry(*node).or_default() += sign;
            }
        }
    }

    /// The image that the counts are from.
    #[must_use]
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    #[must_use]
    pub fn cluster(&self) -> ClusterCounts {
        self.cluster
    }

    #[must_use]
    pub fn broker(&self, node: NodeId) -> BrokerCounts {
        self.brokers.get(&node).copied().unwrap_or_default()
    }

    /// Iterates over the brokers with replicas, also unregistered ones.
    pub fn brokers_with_replicas(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.iter().filter(|(_, counts)| counts.replicas > 0).map(|(node, _)| *node)
    }

    /// Returns whether a broker has a partition in common with this node.
    #[must_use]
    pub fn is_peer(&self, other: NodeId) -> bool {
        self.shared.get(&other).is_some_and(|count| *count > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command,
        testing::{TestMetadata, reassignment},
    };

    #[test]
    fn the_counts_after_changes_equal_those_of_a_new_tally() {
        let mut metadata = TestMetadata::with_brokers(4, &[]);
        let mut tally = Tally::new(NodeId(1), &Arc::default());
        let steps: [&dyn Fn(&mut TestMetadata); 5] = [
            &|metadata| _ = metadata.create("a", &[&[1, 2], &[2, 3], &[3]], &[(MIN_ISR, "2")]),
            &|metadata| metadata.fence(2),
            &|metadata| _ = metadata.accept(Command::ReassignPartitions(reassignment("a", Some(&[4, 1])))),
            &|metadata| _ = metadata.create("b", &[&[3, 4]], &[]),
            &|metadata| metadata.fence(3),
        ];
        let counts = |tally: &Tally| {
            (tally.cluster, [1, 2, 3, 4].map(|id| (tally.broker(NodeId(id)), tally.is_peer(NodeId(id)))))
        };
        for step in steps {
            step(&mut metadata);
            let image = Arc::new(Image::clone(&metadata.image));
            tally.advance(&image);
            assert_eq!(counts(&tally), counts(&Tally::new(NodeId(1), &image)));
        }
        assert_eq!(tally.cluster, ClusterCounts { partitions: 4, offline: 2, displaced: 2 });
        let own = BrokerCounts {
            replicas: 1,
            leaders: 1,
            under_replicated: 1,
            under_min_isr: 1,
            ..BrokerCounts::default()
        };
        assert_eq!((tally.broker(NodeId(1)), tally.broker(NodeId(4)).out_of_sync), (own, 1));
        assert_eq!([2, 3, 4].map(|id| tally.is_peer(NodeId(id))), [true, false, true]);
        tally.advance(&Arc::default());
        assert_eq!(counts(&tally), counts(&Tally::default()));
    }
}
