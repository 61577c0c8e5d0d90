//! Plans another replication factor for the partitions of a topic.
//!
//! A partition keeps its replicas if it gains some, and its leader if it loses some. [`Cost`] decides among the other brokers,
//! then the number of the topic's replicas on each, and then that of all replicas.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::NodeId;
use thiserror::Error;

use crate::{Broker, Cluster, Move, Nodes, Partition, Reason, Totals, cluster::FILL_HIGH, plan::by_urgency};

/// The reason why a partition cannot get the factor.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum FactorError {
    #[error("{partition} has no leader: start its brokers first")]
    NoLeader { partition: String },
    #[error(
        "{partition} can have at most {most} replica{}, because new ones need running brokers that are not cordoned: start, \
         uncordon or add brokers",
        if *most == 1 { "" } else { "s" }
    )]
    TooFewBrokers { partition: String, most: usize },
}

/// The drawbacks of a set of replicas, the worst first. Most count replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    out_of_sync: usize,
    stopped: usize,
    full: usize,
    /// The new replicas on disks that they would make too full.
    filling: usize,
    /// Pairs of replicas in one rack.
    rack_mates: usize,
    slow: usize,
    cordoned: usize,
    lacks_preferred_leader: bool,
}

/// The replicas that a partition must have, followed by those that were chosen among its candidates.
struct Choice<'a> {
    partition: &'a Partition,
    replicas: Nodes,
    fixed: usize,
    candidates: Nodes,
}

struct Planner<'a> {
    brokers: &'a BTreeMap<NodeId, Broker>,
    choices: Vec<Choice<'a>>,
    /// The planned replicas of the topic on each broker.
    counts: BTreeMap<NodeId, usize>,
    /// The planned replicas of all topics on each broker.
    totals: BTreeMap<NodeId, Totals>,
}

/// Returns the new reassignments of a topic, and those in progress.
///
/// # Errors
/// [`FactorError`].
pub fn plan_replication_factor(
    cluster: &Cluster,
    topic: &str,
    factor: usize,
) -> Result<Vec<Move>, FactorError> {
    let own = cluster.partitions.iter().filter(|partition| *partition.topic == *topic);
    let choices = own
        .map(|partition| Choice::new(partition, &cluster.brokers, factor))
        .collect::<Result<Vec<_>, _>>()?;
    let others = cluster.partitions.iter().filter(|partition| *partition.topic != *topic);
    let fixed = choices.iter().map(|choice| (choice.partition, &choice.replicas));
    let totals = Totals::of(others.map(|partition| (partition, partition.next_replicas())).chain(fixed));
    let mut planner = Planner { brokers: &cluster.brokers, choices, counts: BTreeMap::new(), totals };
    planner.choose(factor);
    while planner.relieve_a_broker() {}
    let reason = Some(Reason::ReplicationFactor);
    Ok(by_urgency(planner.choices.iter().map(|choice| (choice.partition, choice.target(), reason))))
}

/// Returns the replicas of a partition in the order of the metadata.
fn present(partition: &Partition) -> Nodes {
    let target = partition.next_replicas();
    target.iter().chain(partition.replicas.iter().filter(|node| !target.contains(node))).copied().collect()
}

impl<'a> Choice<'a> {
    fn new(
        partition: &'a Partition,
        brokers: &BTreeMap<NodeId, Broker>,
        factor: usize,
    ) -> Result<Self, FactorError> {
        let (target, name) =
            (partition.next_replicas(), || format!("{}-{}", partition.topic, partition.index));
        let is_running = |node: &NodeId| brokers.get(node).is_some_and(|broker| broker.is_running);
        // A reassignment in progress would wait for a stopped broker that it adds.
        let usable = |nodes: &[NodeId]| {
            Nodes::from_iter(
                nodes.iter().copied().filter(|node| partition.replicas.contains(node) || is_running(node)),
            )
        };
        let kept = usable(target);
        let (replicas, candidates) = match partition.leader {
            _ if target.len() == factor && (partition.target.is_none() || target.iter().all(is_running)) => {
                (target.clone(), Nodes::new())
            }
            None => return Err(FactorError::NoLeader { partition: name() }),
            Some(_) if kept.len() < factor => {
                let open = brokers
                    .iter()
                    .filter(|(node, one)| one.is_running && !one.is_cordoned && !kept.contains(node));
                let open = open.map(|(node, _)| *node).collect();
                (kept, open)
            }
            Some(leader) => {
                let others = usable(&present(partition)).into_iter().filter(|node| *node != leader);
                (Nodes::from_slice(&[leader]), others.collect())
            }
        };
        let most = replicas.len() + candidates.len();
        if most < factor {
            return Err(FactorError::TooFewBrokers { partition: name(), most });
        }
        Ok(Self { partition, fixed: replicas.len(), replicas, candidates })
    }

    fn unchosen(&self) -> impl Iterator<Item = NodeId> {
        self.candidates.iter().copied().filter(|node| !self.replicas.contains(node))
    }

    /// Keeps the order of the present replicas. The leader takes the place of a preferred leader that is removed.
    fn target(&self) -> Nodes {
        let mut target = self.replicas.clone();
        if !self.candidates.is_empty() {
            let present = present(self.partition);
            let preferred = self.partition.replicas.first().copied().filter(|first| target.contains(first));
            let first = preferred.or(self.partition.leader);
            target.sort_by_key(|node| {
                (Some(*node) != first, present.iter().position(|other| other == node).unwrap_or(usize::MAX))
            });
        }
        target
    }
}

impl Planner<'_> {
    fn cost(&self, choice: &Choice<'_>, replicas: &[NodeId]) -> Cost {
        let partition = choice.partition;
        let known = || replicas.iter().filter_map(|node| self.brokers.get(node));
        let mates = known()
            .enumerate()
            .map(|(at, one)| known().take(at).filter(|other| other.rack == one.rack).count());
        let fills = |node: &&NodeId| {
            let added = if choice.replicas.contains(node) { 0 } else { partition.known_load().bytes };
            let bytes = self.totals.get(node).map_or(0, |totals| totals.bytes) + added;
            let space = self.brokers.get(node).and_then(|broker| broker.space);
            !partition.is_on(**node) && space.is_some_and(|space| space.fill(bytes) > FILL_HIGH)
        };
        Cost {
            out_of_sync: replicas.iter().filter(|node| !partition.isr.contains(node)).count(),
            stopped: replicas.len() - known().filter(|broker| broker.is_running).count(),
            full: known().filter(|broker| broker.is_disk_full).count(),
            filling: replicas.iter().filter(fills).count(),
            rack_mates: mates.sum(),
            slow: known().filter(|broker| broker.is_slow).count(),
            cordoned: known().filter(|broker| broker.is_cordoned).count(),
            lacks_preferred_leader: partition.replicas.first().is_some_and(|first| !replicas.contains(first)),
        }
    }

    fn choose(&mut self, factor: usize) {
        for node in self.choices.iter().flat_map(|choice| &choice.replicas) {
            *self.counts.entry(*node).or_default() += 1;
        }
        for at in 0..self.choices.len() {
            for _ in self.choices[at].replicas.len()..factor {
                let choice = &self.choices[at];
                let with = |node: NodeId| Nodes::from_iter(choice.replicas.iter().copied().chain([node]));
                let best = choice.unchosen().min_by_key(|node| {
                    let total = self.totals.get(node).map_or(0, |totals| totals.replicas);
                    (self.cost(choice, &with(*node)), self.count(*node), total)
                });
                if let Some(node) = best {
                    self.replace(at, with(node));
                    *self.counts.entry(node).or_default() += 1;
                }
            }
        }
    }

    /// The early choices did not know the later ones. Moves one replica to a broker with at least two fewer, if there is one.
    fn relieve_a_broker(&mut self) -> bool {
        let fewest = self.choices.iter().flat_map(Choice::unchosen).map(|node| self.count(node)).min();
        let mut loaded = Vec::from_iter(self.counts.iter().map(|(node, count)| (*count, *node)));
        loaded.retain(|(count, _)| fewest.is_some_and(|fewest| fewest + 1 < *count));
        loaded.sort_unstable();
        let relieved = loaded
            .into_iter()
            .rev()
            .find(|&(count, node)| self.pass_on(node, count - 1, &mut BTreeSet::from([node])));
        relieved.map(|(count, node)| self.counts.insert(node, count - 1)).is_some()
    }

    /// Passes a replica of `from` along a chain of brokers, to one that has fewer than `limit`.
    fn pass_on(&mut self, from: NodeId, limit: usize, visited: &mut BTreeSet<NodeId>) -> bool {
        for at in 0..self.choices.len() {
            let choice = &self.choices[at];
            if !choice.replicas[choice.fixed..].contains(&from) {
                continue;
            }
            for to in Nodes::from_iter(choice.unchosen().filter(|node| !visited.contains(node))) {
                let choice = &self.choices[at];
                let replicas = Nodes::from_iter(
                    choice.replicas.iter().map(|node| if *node == from { to } else { *node }),
                );
                if self.cost(choice, &replicas) > self.cost(choice, &choice.replicas) || !visited.insert(to) {
                    continue;
                }
                let before = self.replace(at, replicas);
                if self.count(to) < limit {
                    *self.counts.entry(to).or_default() += 1;
                    return true;
                }
                if self.pass_on(to, limit, visited) {
                    return true;
                }
                self.replace(at, before);
            }
        }
        false
    }

    /// Returns the earlier replicas.
    fn replace(&mut self, at: usize, replicas: Nodes) -> Nodes {
        let choice = &mut self.choices[at];
        let bytes = choice.partition.known_load().bytes;
        replicas.iter().for_each(|node| self.totals.entry(*node).or_default().bytes += bytes);
        choice.replicas.iter().for_each(|node| self.totals.entry(*node).or_default().bytes -= bytes);
        std::mem::replace(&mut choice.replicas, replicas)
    }

    fn count(&self, node: NodeId) -> usize {
        self.counts.get(&node).copied().unwrap_or(0)
    }
}
