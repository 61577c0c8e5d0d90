//! Plans replica assignments; pure. Racks come first, then the number of replicas on each broker, then that of each topic.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
};

use super::leaders;
pub use super::leaders::Assignments;
use crate::Error;

/// The registered brokers by id.
pub(crate) type Brokers = BTreeMap<i32, Broker>;

#[derive(Clone, Debug)]
pub(crate) struct Broker {
    pub(crate) rack: Option<String>,
    pub(crate) is_running: bool,
    /// The broker gets no replicas, and only a drain moves its own.
    pub(crate) is_cordoned: bool,
    /// The broker gets no replicas, unless a drain has no other destination.
    pub(crate) is_disk_full: bool,
}

/// Iterates over the ids of the running brokers.
pub(crate) fn running(brokers: &Brokers) -> impl Iterator<Item = i32> {
    brokers.iter().filter(|(_, broker)| broker.is_running).map(|(node, _)| *node)
}

/// Iterates over the ids of the brokers that may get replicas: running ones that are not cordoned.
pub(crate) fn eligible(brokers: &Brokers) -> impl Iterator<Item = i32> {
    brokers.iter().filter(|(_, broker)| broker.is_running && !broker.is_cordoned).map(|(node, _)| *node)
}

/// `min.insync.replicas` by topic. It matters only if a broker is full.
pub(crate) type MinIsrs = BTreeMap<String, usize>;

/// Returns whether a replica is on a full broker, and fewer than `min.insync.replicas` are on running brokers with free space. The
/// others drop out of the ISR: then producers with `acks=all` are rejected, and a move to these replicas does not complete.
pub(crate) fn lacks_space(brokers: &Brokers, min_isrs: &MinIsrs, topic: &str, replicas: &[i32]) -> bool {
    let can_append =
        |node: &&i32| brokers.get(node).is_some_and(|broker| broker.is_running && !broker.is_disk_full);
    replicas.iter().any(|node| is_full(brokers, *node))
        && replicas.iter().filter(can_append).count() < min_isrs.get(topic).copied().unwrap_or(1)
}

fn is_full(brokers: &Brokers, node: i32) -> bool {
    brokers.get(&node).is_some_and(|broker| broker.is_disk_full)
}

/// Returns the `targets` of the reassignments in progress. Where possible, other brokers replace the full ones that they wait for.
pub(crate) fn replace_full_targets(
    brokers: &Brokers,
    min_isrs: &MinIsrs,
    original: &Assignments,
    targets: &Assignments,
) -> Assignments {
    let mut planner = Planner::new(brokers, min_isrs, targets);
    for (partition, replicas) in targets {
        let Some(before) = original.get(partition).filter(|before| *before != replicas) else { continue };
        let (kept, added): (Vec<i32>, Vec<i32>) = replicas.iter().partition(|node| before.contains(node));
        for node in added.into_iter().chain(kept).filter(|node| is_full(brokers, *node)) {
            if (!before.contains(&node)
                || lacks_space(brokers, min_isrs, &partition.0, planner.replicas(partition)))
                && let Some(to) = planner.destination(partition, node).filter(|to| !is_full(brokers, *to))
            {
                planner.shift(partition, node, to);
            }
        }
    }
    planner.planned
}

/// Replaces each replica of `nodes`, and moves no other.
///
/// # Errors
/// The message for the user if too few other brokers are running.
pub(crate) fn drain(
    brokers: &Brokers,
    min_isrs: &MinIsrs,
    current: &Assignments,
    nodes: &[i32],
) -> Result<Assignments, Error> {
    let mut planner = Planner::new(brokers, min_isrs, current);
    planner.loads.retain(|node, _| !nodes.contains(node));
    let replicas =
        current.iter().flat_map(|(partition, replicas)| replicas.iter().map(move |node| (partition, *node)));
    for (partition, node) in replicas.filter(|(_, node)| nodes.contains(node)) {
        let Some(to) = planner.destination(partition, node) else {
            let (topic, index) = partition;
            let has_cordons =
                brokers.iter().any(|(node, broker)| broker.is_cordoned && !nodes.contains(node));
            let (cordoned, uncordon) =
                if has_cordons { ("is cordoned or ", "uncordon or ") } else { ("", "") };
            return Err(format!(
                "every other running broker {cordoned}already has a replica of {topic}-{index}: {uncordon}add a broker, or \
                 lower the replication factor with 'quorate topic alter {topic} --replication-factor N'"
            ).into());
        };
        planner.shift(partition, node, to);
    }
    Ok(planner.planned)
}

/// Evens out the running brokers that are not cordoned. Replicas on other brokers stay.
pub(crate) fn rebalance(brokers: &Brokers, min_isrs: &MinIsrs, current: &Assignments) -> Assignments {
    let mut planner = Planner::new(brokers, min_isrs, current);
    for partition in current.keys() {
        while let Some((from, to)) = planner.move_to_other_rack(partition) {
            planner.shift(partition, from, to);
        }
    }
    while planner.balance_replicas() {}
    leaders::balance(&mut planner.planned, planner.loads.into_keys());
    planner.planned
}

type PartitionName = (String, i32);

struct Planner<'a> {
    brokers: &'a Brokers,
    min_isrs: &'a MinIsrs,
    planned: Assignments,
    /// The planned replicas of each running broker that is not cordoned.
    loads: BTreeMap<i32, Load<'a>>,
}

#[derive(Default)]
struct Load<'a> {
    replicas: usize,
    topics: BTreeMap<&'a str, BTreeSet<&'a PartitionName>>,
}

/// A topic whose replicas may move between two brokers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    /// [`Planner::surplus`] when the topic was examined last.
    surplus: usize,
    /// The partitions before this one have moved, or cannot move.
    next: Reverse<&'a PartitionName>,
}

impl Load<'_> {
    fn of_topic(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(0, BTreeSet::len)
    }
}

impl<'a> Planner<'a> {
    fn new(brokers: &'a Brokers, min_isrs: &'a MinIsrs, current: &'a Assignments) -> Self {
        let loads = eligible(brokers).map(|node| (node, Load::default())).collect();
        let mut planner = Self { brokers, min_isrs, planned: current.clone(), loads };
        for (partition, replicas) in current {
            replicas.iter().for_each(|node| planner.count(partition, *node));
        }
        planner
    }

    fn count(&mut self, partition: &'a PartitionName, node: i32) {
        if let Some(load) = self.loads.get_mut(&node) {
            load.replicas += 1;
            load.topics.entry(&partition.0).or_default().insert(partition);
        }
    }

    /// Moves a replica, which keeps its position among the replicas.
    fn shift(&mut self, partition: &'a PartitionName, from: i32, to: i32) {
        let replicas = self.planned.get_mut(partition).into_iter().flatten();
        replicas.filter(|node| **node == from).for_each(|node| *node = to);
        if let Some(load) = self.loads.get_mut(&from) {
            load.replicas -= 1;
            load.topics.entry(&partition.0).or_default().remove(partition);
        }
        self.count(partition, to);
    }

    fn replicas(&self, partition: &PartitionName) -> &[i32] {
        self.planned.get(partition).map_or(&[], Vec::as_slice)
    }

    /// Returns the number of replicas in the rack of `node`, without that of `from`. Brokers without a rack share one.
    fn in_rack(&self, replicas: &[i32], from: i32, node: i32) -> usize {
        let rack = |node: i32| self.brokers.get(&node).map(|broker| &broker.rack);
        replicas.iter().filter(|other| **other != from && rack(**other) == rack(node)).count()
    }

    /// A replica with free space stays if the move would wait for the full ones.
    fn can_leave(&self, partition: &PartitionName, from: i32) -> bool {
        is_full(self.brokers, from)
            || !lacks_space(self.brokers, self.min_isrs, &partition.0, self.replicas(partition))
    }

    /// Returns the best other broker for the replica on `from`.
    fn destination(&self, partition: &PartitionName, from: i32) -> Option<i32> {
        let replicas = self.replicas(partition);
        let free = self.loads.iter().filter(|(node, _)| !replicas.contains(node));
        let best = free.min_by_key(|(node, load)| {
            (
                is_full(self.brokers, **node),
                self.in_rack(replicas, from, **node),
                load.replicas,
                load.of_topic(&partition.0),
            )
        });
        best.map(|(node, _)| *node)
    }

    /// Returns a move that spreads the partition better over the racks.
    fn move_to_other_rack(&self, partition: &PartitionName) -> Option<(i32, i32)> {
        let replicas = self.replicas(partition);
        let ranked = replicas.iter().filter(|node| self.can_leave(partition, **node)).filter_map(|&node| {
            Some((self.in_rack(replicas, node, node), self.loads.get(&node)?.replicas, node))
        });
        let (neighbours, _, from) = ranked.max()?;
        let to = self.destination(partition, from)?;
        (!is_full(self.brokers, to) && self.in_rack(replicas, from, to) < neighbours).then_some((from, to))
    }

    /// Moves replicas between the brokers that differ most, until racks prevent it. Returns whether it has moved any.
    fn balance_replicas(&mut self) -> bool {
        let (mut blocked, mut has_moved) = (BTreeSet::new(), false);
        let mut by_pair = BTreeMap::new();
        while let Some((from, to)) = self.most_uneven_pair(&blocked) {
            let candidates = by_pair.entry((from, to)).or_insert_with(|| self.candidates(from, to));
            if let Some(partition) = self.movable(candidates, from, to) {
                self.shift(partition, from, to);
                has_moved = true;
            } else {
                blocked.insert((from, to));
            }
        }
        has_moved
    }

    fn most_uneven_pair(&self, blocked: &BTreeSet<(i32, i32)>) -> Option<(i32, i32)> {
        let pairs = self.loads.iter().flat_map(|(from, more)| {
            self.loads
                .iter()
                .map(move |(to, fewer)| (more.replicas.saturating_sub(fewer.replicas), (*from, *to)))
        });
        pairs
            .filter(|(difference, pair)| {
                *difference > 1 && !is_full(self.brokers, pair.1) && !blocked.contains(pair)
            })
            .max()
            .map(|(_, pair)| pair)
    }

    /// Returns the number of replicas of a topic that `from` has more than `to`.
    fn surplus(&self, topic: &str, from: i32, to: i32) -> usize {
        let count = |node| self.loads.get(&node).map_or(0, |load| load.of_topic(topic));
        count(from).saturating_sub(count(to))
    }

    fn candidates(&self, from: i32, to: i32) -> BinaryHeap<Candidate<'a>> {
        let topics = self.loads.get(&from).into_iter().flat_map(|load| &load.topics);
        let candidates = topics.filter_map(|(topic, own)| {
            Some(Candidate { surplus: self.surplus(topic, from, to), next: Reverse(*own.first()?) })
        });
        candidates.collect()
    }

    /// Returns a partition that can move without a worse spread over racks, of the topic in which the brokers differ most.
    fn movable(
        &self,
        candidates: &mut BinaryHeap<Candidate<'a>>,
        from: i32,
        to: i32,
    ) -> Option<&'a PartitionName> {
        let can_move = |partition: &&PartitionName| {
            let replicas = self.replicas(partition);
            !replicas.contains(&to)
                && self.can_leave(partition, from)
                && self.in_rack(replicas, from, to) <= self.in_rack(replicas, from, from)
        };
        while let Some(candidate) = candidates.pop() {
            let Reverse(next) = candidate.next;
            let surplus = self.surplus(&next.0, from, to);
            let own = self.loads.get(&from)?.topics.get(next.0.as_str())?;
            if surplus < candidate.surplus {
                candidates.push(Candidate { surplus, ..candidate });
            } else if let Some(partition) = own.range::<&PartitionName, _>(next..).copied().find(can_move) {
                candidates.push(Candidate { surplus, next: Reverse(partition) });
                return Some(partition);
            }
        }
        None
    }
}

#[cfg(test)]
#[path = "planner_test.rs"]
mod tests;
