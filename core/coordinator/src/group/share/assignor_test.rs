use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    collection::{btree_set, vec},
    prelude::*,
};
use quorate_consensus::ids::{PartitionId, TopicId};
use uuid::Uuid;

use super::assignor::assign;
use crate::group::assignor::Subscriber;

type Assignment = BTreeSet<PartitionId>;

fn topic(number: usize) -> TopicId {
    TopicId(Uuid::from_u128(number as u128))
}

fn partitions(counts: &[i32], id: TopicId) -> impl Iterator<Item = PartitionId> {
    let count = (0..counts.len()).find(|number| topic(*number) == id).map_or(0, |number| counts[number]);
    (0..count).map(move |index| PartitionId { topic: id, index })
}

fn run(counts: &[i32], members: &[(BTreeSet<TopicId>, Assignment)]) -> Vec<Assignment> {
    let subscribers: Vec<_> =
        members.iter().map(|(topics, assigned)| Subscriber { topics, assigned }).collect();
    assign(&subscribers, |id| partitions(counts, id))
}

fn previous() -> impl Strategy<Value = Assignment> {
    btree_set(
        (0..4_usize, 0..8).prop_map(|(number, index)| PartitionId { topic: topic(number), index }),
        0..8,
    )
}

proptest! {
    #[test]
    fn equal_subscribers_share_evenly(counts in vec(1..8, 1..4), before in vec(previous(), 1..30)) {
        let topics: BTreeSet<TopicId> = (0..counts.len()).map(topic).collect();
        let members: Vec<_> = before.into_iter().map(|assigned| (topics.clone(), assigned)).collect();
        let assignments = run(&counts, &members);
        let mut sharing: BTreeMap<PartitionId, usize> = BTreeMap::new();
        assignments.iter().flatten().for_each(|id| *sharing.entry(*id).or_default() += 1);
        let all: Vec<_> = topics.iter().flat_map(|id| partitions(&counts, *id)).collect();
        prop_assert_eq!(sharing, all.iter().map(|id| (*id, members.len().div_ceil(all.len()))).collect());
        let loads = || assignments.iter().map(BTreeSet::len);
        prop_assert!(loads().max().unwrap() - loads().min().unwrap() <= 1);
        let members: Vec<_> = assignments.iter().map(|assigned| (topics.clone(), assigned.clone())).collect();
        prop_assert_eq!(run(&counts, &members), assignments, "an unchanged group keeps its assignment");
    }

    #[test]
    fn every_subscriber_and_every_partition_is_served(
        counts in vec(0..8, 4),
        members in vec((btree_set((0..4_usize).prop_map(topic), 0..4), previous()), 0..12),
    ) {
        let mut unassigned: Assignment =
            members.iter().flat_map(|(topics, _)| topics).flat_map(|id| partitions(&counts, *id)).collect();
        for ((topics, _), assigned) in members.iter().zip(run(&counts, &members)) {
            let subscribed: Assignment = topics.iter().flat_map(|id| partitions(&counts, *id)).collect();
            prop_assert!(assigned.is_subset(&subscribed));
            prop_assert_eq!(assigned.is_empty(), subscribed.is_empty());
            unassigned.retain(|id| !assigned.contains(id));
        }
        prop_assert_eq!(unassigned, Assignment::new());
    }
}

#[test]
fn a_new_member_takes_partitions_and_the_others_get_none() {
    let member = |assigned| ([topic(0)].into(), assigned);
    let before = run(&[12], &vec![member(Assignment::new()); 3]);
    let members: Vec<_> = before.iter().cloned().chain([Assignment::new()]).map(member).collect();
    let after = run(&[12], &members);
    assert!(before.iter().zip(&after).all(|(before, after)| after.len() == 3 && after.is_subset(before)));
}
