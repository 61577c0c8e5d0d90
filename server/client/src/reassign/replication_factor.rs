//! Plans another replication factor for the partitions of a topic; pure.
//!
//! A partition keeps its replicas if it gains some, and its leader if it loses some. [`Cost`] decides among the other brokers,
//! then the number of the topic's replicas on each, and then that of all replicas.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    planner::{Brokers, eligible},
    requests::Move,
};
use crate::{Error, cluster::PartitionDescription, terminal::plural::plural};

/// The drawbacks of a set of replicas, the worst first. Most count replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    out_of_sync: usize,
    stopped: usize,
    full: usize,
    /// Pairs of replicas in one rack. Brokers without a rack share one.
    rack_mates: usize,
    cordoned: usize,
    lacks_preferred_leader: bool,
}

/// The replicas that a partition must have, followed by those that were chosen among its candidates.
struct Choice<'a> {
    partition: &'a PartitionDescription,
    /// The replicas before a reassignment in progress.
    original: &'a [i32],
    is_moving: bool,
    replicas: Vec<i32>,
    fixed: usize,
    candidates: Vec<i32>,
}

struct Planner<'a> {
    brokers: &'a Brokers,
    choices: Vec<Choice<'a>>,
    /// The planned replicas of the topic on each broker.
    counts: BTreeMap<i32, usize>,
}

/// Returns the new reassignments of a topic, and those in progress. `ongoing` has the latter by partition, and `loads` the
/// number of replicas of other topics on each broker.
///
/// # Errors
/// The message for the user if too few brokers can take a replica, or a partition has no leader.
pub(super) fn plan(
    (topic, partitions): (&str, &[PartitionDescription]),
    ongoing: &BTreeMap<i32, Move>,
    brokers: &Brokers,
    loads: &BTreeMap<i32, usize>,
    factor: usize,
) -> Result<Vec<Move>, Error> {
    let choices = partitions.iter().map(|partition| {
        Choice::new(partition, ongoing.get(&partition.index), brokers, factor)
            .map_err(|problem| format!("{topic}-{} {problem}", partition.index))
    });
    let mut planner =
        Planner { brokers, choices: choices.collect::<Result<_, _>>()?, counts: BTreeMap::new() };
    planner.choose(loads, factor);
    while planner.relieve_a_broker() {}
    let moves = planner.choices.into_iter().filter_map(|choice| {
        let (from, to) = (choice.original.to_vec(), choice.target());
        let index = choice.partition.index;
        (choice.is_moving || from != to).then(|| Move { topic: topic.to_owned(), index, from, to })
    });
    Ok(moves.collect())
}

impl<'a> Choice<'a> {
    fn new(
        partition: &'a PartitionDescription,
        ongoing: Option<&'a Move>,
        brokers: &Brokers,
        factor: usize,
    ) -> Result<Self, Error> {
        let (original, target) =
            ongoing.map_or((&partition.replicas, &partition.replicas), |one| (&one.from, &one.to));
        let is_running = |node: &i32| brokers.get(node).is_some_and(|broker| broker.is_running);
        // A reassignment in progress would wait for a stopped broker that it adds.
        let usable = |nodes: &[i32]| {
            Vec::from_iter(nodes.iter().copied().filter(|node| original.contains(node) || is_running(node)))
        };
        let (kept, leader) = (usable(target), partition.leader);
        let (replicas, candidates) =
            if target.len() == factor && (ongoing.is_none() || target.iter().all(is_running)) {
                (target.clone(), Vec::new())
            } else if leader < 0 {
                return Err("has no leader: start its brokers first".into());
            } else if kept.len() < factor {
                let open = eligible(brokers).filter(|node| !kept.contains(node)).collect();
                (kept, open)
            } else {
                let others = usable(&partition.replicas).into_iter().filter(|node| *node != leader);
                (vec![leader], others.collect())
            };
        let most = replicas.len() + candidates.len();
        if most < factor {
            return Err(format!(
                "can have at most {}, because new ones need running brokers that are not cordoned: start, \
                 uncordon or add brokers",
                plural(most, "replica")
            )
            .into());
        }
        let (fixed, is_moving) = (replicas.len(), ongoing.is_some());
        Ok(Self { partition, original, is_moving, replicas, fixed, candidates })
    }

    fn cost(&self, replicas: &[i32], brokers: &Brokers) -> Cost {
        let known = || replicas.iter().filter_map(|node| brokers.get(node));
        let mates = known()
            .enumerate()
            .map(|(at, one)| known().take(at).filter(|other| other.rack == one.rack).count());
        Cost {
            out_of_sync: replicas.iter().filter(|node| !self.partition.isr.contains(node)).count(),
            stopped: replicas.len() - known().filter(|broker| broker.is_running).count(),
            full: known().filter(|broker| broker.is_disk_full).count(),
            rack_mates: mates.sum(),
            cordoned: known().filter(|broker| broker.is_cordoned).count(),
            lacks_preferred_leader: self.original.first().is_some_and(|first| !replicas.contains(first)),
        }
    }

    fn unchosen(&self) -> impl Iterator<Item = i32> {
        self.candidates.iter().copied().filter(|node| !self.replicas.contains(node))
    }

    /// Returns the replicas with `to` in the place of the chosen `from`, unless that costs more.
    fn exchanged(&self, from: i32, to: i32, brokers: &Brokers) -> Option<Vec<i32>> {
        self.replicas.iter().skip(self.fixed).find(|node| **node == from)?;
        let replicas =
            Vec::from_iter(self.replicas.iter().map(|node| if *node == from { to } else { *node }));
        (self.cost(&replicas, brokers) <= self.cost(&self.replicas, brokers)).then_some(replicas)
    }

    /// Keeps the order of the present replicas. The leader takes the place of a preferred leader that is removed.
    fn target(&self) -> Vec<i32> {
        let mut target = self.replicas.clone();
        if !self.candidates.is_empty() {
            let present = &self.partition.replicas;
            let preferred = self.original.first().copied().filter(|first| target.contains(first));
            let first = preferred.unwrap_or(self.partition.leader);
            target.sort_by_key(|node| {
                (*node != first, present.iter().position(|other| other == node).unwrap_or(usize::MAX))
            });
        }
        target
    }
}

impl Planner<'_> {
    fn choose(&mut self, loads: &BTreeMap<i32, usize>, factor: usize) {
        for node in self.choices.iter().flat_map(|choice| &choice.replicas) {
            *self.counts.entry(*node).or_default() += 1;
        }
        for choice in &mut self.choices {
            for _ in choice.replicas.len()..factor {
                let best = choice.unchosen().min_by_key(|node| {
                    let cost = choice.cost(&[choice.replicas.as_slice(), &[*node]].concat(), self.brokers);
                    (cost, self.counts.get(node).copied(), loads.get(node).copied())
                });
                if let Some(node) = best {
                    choice.replicas.push(node);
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
    fn pass_on(&mut self, from: i32, limit: usize, visited: &mut BTreeSet<i32>) -> bool {
        for at in 0..self.choices.len() {
            let Some(choice) = self.choices.get(at).filter(|choice| choice.replicas.contains(&from)) else {
                continue;
            };
            for to in Vec::from_iter(choice.unchosen().filter(|node| !visited.contains(node))) {
                let exchanged =
                    self.choices.get(at).and_then(|choice| choice.exchanged(from, to, self.brokers));
                let Some(replicas) = exchanged.filter(|_| visited.insert(to)) else { continue };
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

    fn replace(&mut self, at: usize, replicas: Vec<i32>) -> Vec<i32> {
        self.choices
            .get_mut(at)
            .map(|choice| std::mem::replace(&mut choice.replicas, replicas))
            .unwrap_or_default()
    }

    fn count(&self, node: i32) -> usize {
        self.counts.get(&node).copied().unwrap_or(0)
    }
}

#[cfg(test)]
#[path = "replication_factor_test.rs"]
mod tests;
