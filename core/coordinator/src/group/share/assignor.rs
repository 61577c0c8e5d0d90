//! The assignor `simple`: every member gets partitions, and every partition gets as few members as that permits.
//!
//! The partitions of topics with the same subscribers form a pool. Each gets ⌈subscribers / partitions⌉ members, and the members'
//! shares of a pool differ by at most 1. Within these rules, members keep their partitions.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};

use crate::group::assignor::Subscriber;

pub(super) const NAME: &str = "simple";

/// A subscriber of a pool.
struct Member<'a> {
    /// The place among all subscribers.
    position: usize,
    before: &'a BTreeSet<PartitionId>,
    assigned: BTreeSet<PartitionId>,
}

/// Returns the partitions of each subscriber. `partitions` are the assignable ones of a topic.
pub(super) fn assign<P: Iterator<Item = PartitionId>>(
    subscribers: &[Subscriber<'_>],
    partitions: impl Fn(TopicId) -> P,
) -> Vec<BTreeSet<PartitionId>> {
    let mut by_topic: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (position, subscriber) in subscribers.iter().enumerate() {
        subscriber.topics.iter().for_each(|topic| by_topic.entry(*topic).or_default().push(position));
    }
    let mut pools: BTreeMap<Vec<usize>, Vec<PartitionId>> = BTreeMap::new();
    for (topic, positions) in by_topic {
        pools.entry(positions).or_default().extend(partitions(topic));
    }
    let mut assignments = vec![BTreeSet::new(); subscribers.len()];
    for (positions, partitions) in pools.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let member = |position: usize| {
            Some(Member { position, before: subscribers.get(position)?.assigned, assigned: BTreeSet::new() })
        };
        let mut members: Vec<Member<'_>> = positions.into_iter().filter_map(member).collect();
        // The larger shares go to the members that have the least of other pools.
        members.sort_by_key(|member| assignments.get(member.position).map(BTreeSet::len));
        assign_pool(&mut members, &partitions);
        for member in members {
            if let Some(assignment) = assignments.get_mut(member.position) {
                assignment.extend(member.assigned);
            }
        }
    }
    assignments
}

fn assign_pool(members: &mut [Member<'_>], partitions: &[PartitionId]) {
    let sharing = members.len().div_ceil(partitions.len());
    let places = sharing * partitions.len();
    let (quota, mut extras) = (places / members.len(), places % members.len());
    let mut vacancies: BTreeMap<PartitionId, usize> = partitions.iter().map(|id| (*id, sharing)).collect();
    for member in members.iter_mut() {
        member.keep(quota, &mut vacancies);
    }
    for member in members.iter_mut() {
        if extras > 0 {
            member.keep(quota + 1, &mut vacancies);
            extras -= usize::from(member.assigned.len() > quota);
        }
    }
    let mut vacant = vacancies.into_iter().flat_map(|(id, count)| std::iter::repeat_n(id, count));
    // Shared partitions mean a quota of 1, so no member gets a partition twice.
    for member in members.iter_mut() {
        let missing = quota.saturating_sub(member.assigned.len());
        member.assigned.extend(vacant.by_ref().take(missing));
    }
    // There are always more members without an extra partition than a partition has members.
    for id in vacant {
        let is_free =
            |member: &&mut Member<'_>| member.assigned.len() == quota && !member.assigned.contains(&id);
        if let Some(member) = members.iter_mut().find(is_free) {
            member.assigned.insert(id);
        }
    }
}

impl Member<'_> {
    /// Takes previous partitions that have a vacancy, until the member has `count`.
    fn keep(&mut self, count: usize, vacancies: &mut BTreeMap<PartitionId, usize>) {
        for id in self.before {
            if self.assigned.len() >= count {
                return;
            }
            if let Some(vacancies) = vacancies.get_mut(id).filter(|vacancies| **vacancies > 0) {
                *vacancies -= usize::from(self.assigned.insert(*id));
            }
        }
    }
}
