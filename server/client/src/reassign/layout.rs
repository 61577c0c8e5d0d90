//! The brokers and the partitions that a plan starts from.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::ids::NodeId;
use quorate_planner::{Broker, Cluster, Nodes, Partition};

use super::{
    balancer::demoted_brokers,
    requests::{self, Move},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
    disks::Disks,
    terminal::plural::plural,
};

/// The replicas of each partition by topic and index, the preferred leader first.
pub type Assignments = BTreeMap<(String, i32), Vec<i32>>;

/// The registered brokers by id.
pub(crate) type Brokers = BTreeMap<i32, Broker>;

pub(crate) struct Layout {
    pub(crate) brokers: Brokers,
    pub(crate) partitions: Vec<Partition>,
}

/// Iterates over the ids of the running brokers.
pub(crate) fn running(brokers: &Brokers) -> impl Iterator<Item = i32> {
    brokers.iter().filter(|(_, broker)| broker.is_running).map(|(node, _)| *node)
}

pub(super) fn nodes(ids: &[i32]) -> Nodes {
    ids.iter().copied().map(NodeId).collect()
}

pub(crate) fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

/// Combines the metadata with the reassignments in progress. Of two moves of a partition, the later one counts.
pub(super) fn partitions<'a>(
    topics: impl IntoIterator<Item = &'a TopicDescription>,
    ongoing: impl IntoIterator<Item = &'a Move>,
) -> Vec<Partition> {
    let ongoing = BTreeMap::from_iter(ongoing.into_iter().map(|one| ((one.topic.as_str(), one.index), one)));
    let mut partitions = Vec::new();
    for topic in topics {
        let name = Arc::<str>::from(topic.name.as_str());
        partitions.extend(topic.partitions.iter().map(|described| {
            let (mut partition, moving) = (Partition::default(), ongoing.get(&(&*name, described.index)));
            (partition.topic, partition.index) = (name.clone(), described.index);
            partition.replicas = nodes(moving.map_or(&described.replicas, |one| &one.from));
            partition.target = moving.map(|one| nodes(&one.to));
            partition.isr = nodes(&described.isr);
            partition.leader = (described.leader >= 0).then_some(NodeId(described.leader));
            partition
        }));
    }
    partitions
}

impl Layout {
    /// Fails if the client may not describe all topics.
    pub(crate) async fn read(cluster: &mut ClusterClient) -> Result<Self, Error> {
        let layout = cluster.with_retries(Self::visible).await?;
        cluster.with_retries(requests::require_all_topics).await?;
        Ok(layout)
    }

    /// Has only the topics that the client may describe.
    pub(crate) async fn visible(cluster: &mut ClusterClient) -> Result<Self, AttemptError> {
        // The first list brings the broker's metadata up to date. The second has reassignments that have started since, whose
        // replicas in the metadata are more than the replication factor.
        let mut moves = requests::ongoing(cluster).await?;
        let topics = cluster.topics(None, false).await?;
        cluster.check_listeners(&topics)?;
        moves.extend(requests::ongoing(cluster).await?);
        Ok(Self { brokers: requests::brokers(cluster).await?, partitions: partitions(&topics, &moves) })
    }

    /// Adds the sizes and the free space that the running brokers report. Also names a full log directory of each broker that has
    /// one.
    pub(crate) async fn measure(self, cluster: &mut ClusterClient) -> (Cluster, Vec<String>) {
        let (mut reports, mut full) = (Vec::new(), Vec::new());
        for node in running(&self.brokers) {
            if let Ok(client) = cluster.broker(node).await
                && let Ok(disks) = Disks::with_replicas(&client, node).await
            {
                full.extend(disks.full_directory());
                reports.extend(disks.report().map(|report| (NodeId(node), report)));
            }
        }
        let mut measured = Cluster::default();
        measured.brokers = self.brokers.into_iter().map(|(node, broker)| (NodeId(node), broker)).collect();
        let demoted = demoted_brokers(cluster).await;
        measured.brokers.iter_mut().for_each(|(node, broker)| broker.is_slow = demoted.contains(&node.0));
        measured.partitions = self.partitions;
        measured.add_reports(reports);
        (measured, full)
    }

    /// Iterates over all replicas, also those that are being added or removed. Some appear twice.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = (&Partition, i32)> {
        self.partitions.iter().flat_map(|partition| {
            let all = partition.replicas.iter().chain(partition.target.iter().flatten());
            all.map(move |node| (partition, node.0))
        })
    }

    /// Describes the replicas of the first of `nodes` that has any.
    pub(crate) fn describe_replicas(&self, nodes: &[i32]) -> Option<String> {
        nodes.iter().find_map(|node| {
            let own = self.replicas().filter(|(_, other)| other == node);
            let own = BTreeSet::from_iter(own.map(|(partition, _)| (&partition.topic, partition.index)));
            let (topic, index) = own.first()?;
            Some(format!("broker {node} has {}, first {topic}-{index}", plural(own.len(), "replica")))
        })
    }
}
