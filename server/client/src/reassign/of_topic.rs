//! Reassignments within one topic: to another replication factor, or to chosen replicas.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::configs::keys::topic::MIN_INSYNC_REPLICAS;
use quorate_planner::{Broker, Cluster, Reason, plan_replication_factor};

use super::{
    layout::{self, Brokers, Layout},
    requests::{self, Move},
    throttle,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
    terminal::plural::plural,
    topics::describe_configs,
};

/// The planned reassignments of partitions of one topic.
#[derive(Clone, Debug)]
pub struct Reassignment {
    /// Also has the selected moves that are in progress already. Without any, the topic is as requested.
    pub moves: Vec<Move>,
    /// Sentences about risks and delays.
    pub warnings: Vec<String>,
    /// The same moves with their sizes, the most urgent first.
    pub(crate) planned: Vec<quorate_planner::Move>,
    brokers: Brokers,
    /// The moves of the topic's other partitions, which share its throttle.
    others: Vec<Move>,
}

/// A condition of a move, and its consequence.
type Risk<'a> = (&'a dyn Fn(&Move) -> bool, &'a str);

/// The state that a plan starts from.
struct Present {
    topic: TopicDescription,
    ongoing: BTreeMap<i32, Move>,
    brokers: Brokers,
    min_isr: usize,
}

impl Reassignment {
    /// Plans `factor` replicas for each partition, and changes nothing. Repeated after an interruption, it keeps the moves in
    /// progress unless they wait for a stopped broker.
    pub async fn to_replication_factor(
        cluster: &mut ClusterClient,
        topic: &str,
        factor: usize,
    ) -> Result<Self, AttemptError> {
        if factor == 0 {
            return Err(AttemptError::Fatal("the replication factor must be at least 1".to_owned()));
        }
        let mut present = Present::read(cluster, topic).await?;
        let mut others = cluster.topics(None, false).await?;
        others.retain(|other| other.name != topic);
        let moves = plan_replication_factor(&present.measure(cluster, &others).await, topic, factor);
        present.into_plan(moves.map_err(|error| AttemptError::Fatal(error.to_string()))?)
    }

    /// Plans the move of one partition to `replicas`, the preferred leader first.
    pub(crate) async fn to_replicas(
        cluster: &mut ClusterClient,
        (topic, index): (&str, i32),
        replicas: &[i32],
    ) -> Result<Self, AttemptError> {
        let mut present = Present::read(cluster, topic).await?;
        let partition = present.topic.select(Some(index)).map_err(AttemptError::Fatal)?.first();
        let current = partition.map(|partition| partition.replicas.clone()).unwrap_or_default();
        for (at, node) in replicas.iter().enumerate() {
            let problem = match present.brokers.get(node) {
                _ if replicas.iter().take(at).any(|earlier| earlier == node) => "is named twice".to_owned(),
                None => "is not registered: check its node.id".to_owned(),
                Some(broker) if broker.is_cordoned && !current.contains(node) => {
                    format!("is cordoned: it gets no new replicas until 'quorate broker uncordon {node}'")
                }
                Some(_) => continue,
            };
            return Err(AttemptError::Fatal(format!("broker {node} {problem}")));
        }
        let (measured, to) = (present.measure(cluster, &[]).await, layout::nodes(replicas));
        let moving = measured
            .partitions
            .iter()
            .find(|one| one.index == index && (one.target.is_some() || one.replicas != to));
        let planned = moving.map(|partition| {
            let reason =
                if partition.target.as_ref() == Some(&to) { Reason::InProgress } else { Reason::Requested };
            quorate_planner::Move::new(partition, to.clone(), reason)
        });
        present.into_plan(Vec::from_iter(planned))
    }

    /// Starts the moves, and does not wait for them. A throttle, in bytes per second, stays until it is removed.
    pub async fn try_start(&self, cluster: &mut ClusterClient, throttle: Option<i64>) -> Result<(), Error> {
        self.throttle(cluster, throttle).await?;
        requests::start(cluster, &self.moves, true).await
    }

    pub(crate) async fn throttle(&self, cluster: &mut ClusterClient, rate: Option<i64>) -> Result<(), Error> {
        let Some(rate) = rate.filter(|_| !self.moves.is_empty()) else { return Ok(()) };
        throttle::set(cluster, &self.brokers, &[self.others.as_slice(), &self.moves].concat(), rate).await
    }
}

impl Present {
    async fn read(cluster: &mut ClusterClient, name: &str) -> Result<Self, AttemptError> {
        let own = async |cluster: &mut ClusterClient| {
            let moves = requests::ongoing(cluster).await?.into_iter().filter(|one| one.topic == name);
            Ok::<_, AttemptError>(BTreeMap::from_iter(moves.map(|one| (one.index, one))))
        };
        // The first list brings the broker's metadata up to date, and the second shows that no move has changed since.
        let ongoing = own(cluster).await?;
        let topic = cluster.topic(name, false).await?;
        cluster.check_listeners(std::slice::from_ref(&topic))?;
        let mut later = own(cluster).await?;
        // A move that has completed is taken for one in progress, with the same target.
        later.retain(|index, one| ongoing.get(index) != Some(one));
        if !later.is_empty() {
            return Err(AttemptError::Retriable(format!("another client keeps reassigning topic '{name}'")));
        }
        let configs = describe_configs(cluster, name).await?;
        let min_isr = configs.iter().find(|config| config.key == MIN_INSYNC_REPLICAS.name);
        let min_isr = min_isr.and_then(|config| config.value.parse().ok()).unwrap_or(1);
        Ok(Self { topic, ongoing, brokers: requests::brokers(cluster).await?, min_isr })
    }

    /// Returns the topic beside the `others`, with the sizes of their partitions. Updates the state of the brokers' disks.
    async fn measure(&mut self, cluster: &mut ClusterClient, others: &[TopicDescription]) -> Cluster {
        let mut partitions = layout::partitions(others.iter().chain([&self.topic]), self.ongoing.values());
        partitions.iter_mut().for_each(|partition| partition.min_isr = self.min_isr);
        let (measured, _) = Layout { brokers: self.brokers.clone(), partitions }.measure(cluster).await;
        self.brokers = measured.brokers.iter().map(|(node, broker)| (node.0, broker.clone())).collect();
        measured
    }

    fn into_plan(self, planned: Vec<quorate_planner::Move>) -> Result<Reassignment, AttemptError> {
        let (name, min_isr, moves) = (&self.topic.name, self.min_isr, requests::in_order(&planned));
        if let Some(one) = moves.iter().find(|one| one.to.len() < one.from.len().min(min_isr)) {
            let factor = one.to.len();
            return Err(AttemptError::Fatal(format!(
                "topic '{name}' has min.insync.replicas={min_isr}, more than {}: first lower that config to {factor}",
                plural(factor, "replica")
            )));
        }
        let (warnings, mut others) = (self.warnings(&moves, &planned), self.ongoing);
        moves.iter().for_each(|one| drop(others.remove(&one.index)));
        Ok(Reassignment {
            moves,
            warnings,
            planned,
            brokers: self.brokers,
            others: others.into_values().collect(),
        })
    }

    fn warnings(&self, moves: &[Move], planned: &[quorate_planner::Move]) -> Vec<String> {
        let is_lowered = |one: &Move| one.to.len() < one.from.len();
        let adds = |one: &Move, is_affected: fn(&Broker) -> bool| {
            one.adding().any(|node| self.brokers.get(node).is_some_and(is_affected))
        };
        let keeps_lagging = |one: &Move| {
            let isr =
                self.topic.partition(one.index).map(|partition| partition.isr.as_slice()).unwrap_or_default();
            one.to.iter().any(|node| one.from.contains(node) && !isr.contains(node))
        };
        let racks = |nodes: &mut dyn Iterator<Item = &i32>| {
            BTreeSet::from_iter(nodes.filter_map(|node| self.brokers.get(node)?.rack.as_ref())).len()
        };
        let all_racks = racks(&mut self.brokers.keys());
        let overfilling = self.overfilling(planned);
        let risks: [Risk<'_>; 7] = [
            (
                &|one| is_lowered(one) && one.to.len() == 1,
                "will have one replica: the loss of its disk loses the records",
            ),
            (
                &|one| is_lowered(one) && one.to.len() > 1 && one.to.len() == self.min_isr,
                "will have no more replicas than min.insync.replicas: producers with acks=all fail while one of them is down",
            ),
            (&|one| is_lowered(one) && keeps_lagging(one), "will wait for a replica that is not in sync"),
            (&|one| adds(one, |broker| !broker.is_running), "will wait for a broker that is not running"),
            (&|one| adds(one, |broker| broker.is_disk_full), "will wait for a broker with a full disk"),
            (&|one| overfilling.contains(&one.index), "will fill a broker's disks to over 90 %"),
            (
                &|one| racks(&mut one.to.iter()) < all_racks.min(one.to.len()),
                "will have replicas in the same rack: 'quorate rebalance' spreads them when the other racks can take them",
            ),
        ];
        let warnings = risks.into_iter().filter_map(|(applies, consequence)| {
            let mut affected = moves.iter().filter(|one| applies(one));
            let first = affected.next()?;
            let partitions = plural(affected.count() + 1, "partition");
            Some(format!("{partitions}, first {}-{}, {consequence}", first.topic, first.index))
        });
        warnings.collect()
    }

    /// Returns the partitions whose new copies do not fit beside those before them, on a broker that is not full yet.
    fn overfilling(&self, planned: &[quorate_planner::Move]) -> BTreeSet<i32> {
        let (mut added, mut indexes) = (BTreeMap::<i32, u64>::new(), BTreeSet::new());
        for one in planned.iter().filter(|one| one.reason != Reason::InProgress) {
            for node in one.adding() {
                let (before, bytes) =
                    (added.entry(node.0).or_default(), one.load.map_or(0, |load| load.bytes));
                let space = self
                    .brokers
                    .get(&node.0)
                    .filter(|broker| !broker.is_disk_full)
                    .and_then(|broker| broker.space);
                indexes.extend(space.filter(|space| !space.fits(*before, bytes)).map(|_| one.index));
                *before += bytes;
            }
        }
        indexes
    }
}
