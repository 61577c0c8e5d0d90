//! The `uniform` assignor.
//!
//! Topics with the same subscribers form a class. Each class has its subscribers sorted by their number of partitions, so that
//! the least and the most loaded are found at once.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};

use super::input::{Subscriber, Topics, partitions};

pub(super) fn assign(topics: &Topics, subscribers: &[Subscriber<'_>]) -> Vec<BTreeSet<PartitionId>> {
    let mut balancer = Balancer::new(topics, subscribers);
    balancer.keep_assigned(topics, subscribers);
    balancer.assign_rest(topics);
    while balancer.balance() {}
    balancer.assignments
}

/// The index of a subscriber.
type Member = usize;

struct Balancer {
    assignments: Vec<BTreeSet<PartitionId>>,
    class_of: BTreeMap<TopicId, usize>,
    classes: Vec<Class>,
    /// The classes that each subscriber belongs to.
    memberships: Vec<Vec<usize>>,
    assigned: BTreeSet<PartitionId>,
}

/// The subscribers of some topics, by their number of partitions.
type Class = BTreeSet<(usize, Member)>;

impl Balancer {
    fn new(topics: &Topics, subscribers: &[Subscriber<'_>]) -> Self {
        let mut by_subscribers: BTreeMap<Vec<Member>, Vec<TopicId>> = BTreeMap::new();
        for topic in topics.keys() {
            let members = subscribers.iter().enumerate().filter(|(_, one)| one.topics.contains(topic));
            let members: Vec<Member> = members.map(|(member, _)| member).collect();
            if !members.is_empty() {
                by_subscribers.entry(members).or_default().push(*topic);
            }
        }
        // Topics with few subscribers come first, because their partitions have the fewest possible owners.
        let mut groups: Vec<(Vec<Member>, Vec<TopicId>)> = by_subscribers.into_iter().collect();
        groups.sort_by_key(|(members, _)| members.len());
        let mut balancer = Self {
            assignments: vec![BTreeSet::new(); subscribers.len()],
            class_of: BTreeMap::new(),
            classes: Vec::with_capacity(groups.len()),
            memberships: vec![Vec::new(); subscribers.len()],
            assigned: BTreeSet::new(),
        };
        for (class, (members, topics)) in groups.into_iter().enumerate() {
            balancer.class_of.extend(topics.into_iter().map(|topic| (topic, class)));
            balancer.classes.push(members.iter().map(|member| (0, *member)).collect());
            for member in members {
                if let Some(classes) = balancer.memberships.get_mut(member) {
                    classes.push(class);
                }
            }
        }
        balancer
    }

    /// Keeps the previous assignments where they are still possible.
    fn keep_assigned(&mut self, topics: &Topics, subscribers: &[Subscriber<'_>]) {
        for (member, subscriber) in subscribers.iter().enumerate() {
            for partition in subscriber.assigned {
                let exists = topics.get(&partition.topic).is_some_and(|count| partition.index < *count);
                if exists && subscriber.topics.contains(&partition.topic) && self.assigned.insert(*partition)
                {
                    self.insert(member, *partition);
                }
            }
        }
    }

    /// Assigns each unassigned partition to the subscriber with the fewest partitions.
    fn assign_rest(&mut self, topics: &Topics) {
        let mut by_class: Vec<(usize, TopicId)> =
            self.class_of.iter().map(|(topic, class)| (*class, *topic)).collect();
        by_class.sort_unstable();
        for (class, topic) in by_class {
            for partition in partitions(topic, topics.get(&topic).copied().unwrap_or(0)) {
                let least = self.classes.get(class).and_then(|members| members.first());
                if let Some((_, member)) = least.copied().filter(|_| !self.assigned.contains(&partition)) {
                    self.insert(member, partition);
                }
            }
        }
    }

    /// Moves partitions from members to others that have at least two fewer. Returns whether it has moved any: then a move
    /// may have become possible in another class.
    fn balance(&mut self) -> bool {
        let mut has_moved = false;
        for class in 0..self.classes.len() {
            while let Some((from, to, partition)) = self.next_move(class) {
                self.remove(from, partition);
                self.insert(to, partition);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Finds the most loaded member that can give a partition of the class to the least loaded one.
    fn next_move(&self, class: usize) -> Option<(Member, Member, PartitionId)> {
        let members = self.classes.get(class)?;
        let (least, to) = *members.first()?;
        let mut loaded = members.iter().rev().take_while(|(load, _)| *load >= least + 2);
        loaded.find_map(|(_, from)| {
            let mut own = self.assignments.get(*from)?.iter().rev();
            let partition = own.find(|partition| self.class_of.get(&partition.topic) == Some(&class))?;
            Some((*from, to, *partition))
        })
    }

    fn insert(&mut self, member: Member, partition: PartitionId) {
        if let Some(assignment) = self.assignments.get_mut(member) {
            let load = assignment.len();
            assignment.insert(partition);
            self.set_load(member, load, load + 1);
        }
    }

    fn remove(&mut self, member: Member, partition: PartitionId) {
        if let Some(assignment) = self.assignments.get_mut(member) {
            let load = assignment.len();
            assignment.remove(&partition);
            self.set_load(member, load, load - 1);
        }
    }

    fn set_load(&mut self, member: Member, before: usize, after: usize) {
        for class in self.memberships.get(member).into_iter().flatten() {
            if let Some(members) = self.classes.get_mut(*class) {
                members.remove(&(before, member));
                members.insert((after, member));
            }
        }
    }
}
