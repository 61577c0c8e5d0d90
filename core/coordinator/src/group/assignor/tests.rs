use proptest::prelude::*;
use quorate_consensus::ids::TopicId;
use uuid::Uuid;

use super::*;

fn topic(number: u8) -> TopicId {
    TopicId(Uuid::from_bytes([number; 16]))
}

/// The members' topics and their assignments, without those that they keep between assignments.
type Group = Vec<(BTreeSet<TopicId>, BTreeSet<PartitionId>)>;

fn assign(assignor: Assignor, topics: &Topics, group: &mut Group) {
    let subscribers: Vec<Subscriber<'_>> =
        group.iter().map(|(topics, assigned)| Subscriber { topics, assigned }).collect();
    let assignments = assignor.assign(topics, &subscribers);
    assert_eq!(assignments.len(), group.len());
    for ((_, assigned), assignment) in group.iter_mut().zip(assignments) {
        *assigned = assignment;
    }
}

/// Each partition with a subscriber has one owner, which subscribes to it.
fn check(topics: &Topics, group: &Group) {
    let mut owned = BTreeSet::new();
    for (subscribed, assigned) in group {
        for partition in assigned {
            assert!(subscribed.contains(&partition.topic) && partition.index < topics[&partition.topic]);
            assert!(owned.insert(*partition), "{partition} has two owners");
        }
    }
    let is_subscribed = |topic: &TopicId| group.iter().any(|(subscribed, _)| subscribed.contains(topic));
    let wanted: i32 = topics.iter().filter(|(topic, _)| is_subscribed(topic)).map(|(_, count)| count).sum();
    assert_eq!(owned.len(), usize::try_from(wanted).unwrap());
}

fn moved(before: &Group, after: &Group) -> usize {
    before.iter().zip(after).map(|((_, before), (_, after))| before.difference(after).count()).sum()
}

fn topics() -> impl Strategy<Value = Topics> {
    prop::collection::vec(0..12_i32, 1..5)
        .prop_map(|counts| (1_u8..).map(topic).zip(counts).collect::<Topics>())
}

proptest! {
    #[test]
    fn uniform_balances_equal_subscriptions_and_moves_as_few_as_possible(
        topics in topics(),
        members in 1..8_usize,
        leaving in 0..8_usize,
    ) {
        let all: BTreeSet<TopicId> = topics.keys().copied().collect();
        let mut group: Group = vec![(all.clone(), BTreeSet::new()); members];
        assign(Assignor::Uniform, &topics, &mut group);
        check(&topics, &group);
        let before = group.clone();
        assign(Assignor::Uniform, &topics, &mut group);
        prop_assert_eq!(&before, &group, "a balanced assignment does not change");

        let leaves = leaving < members && members > 1;
        if leaves {
            group.remove(leaving);
        } else {
            group.push((all, BTreeSet::new()));
        }
        let before = group.clone();
        assign(Assignor::Uniform, &topics, &mut group);
        check(&topics, &group);
        let loads: Vec<usize> = group.iter().map(|(_, assigned)| assigned.len()).collect();
        let least = *loads.iter().min().unwrap();
        prop_assert!(*loads.iter().max().unwrap() <= least + 1, "{:?}", loads);
        // Only the new member takes partitions from others, and not more than its share.
        let expected = if leaves { 0 } else { *loads.last().unwrap() };
        prop_assert_eq!(moved(&before, &group), expected);
    }

    #[test]
    fn uniform_balances_unequal_subscriptions_as_far_as_single_moves_can(
        topics in topics(),
        subscriptions in prop::collection::vec(prop::collection::vec(any::<bool>(), 5), 1..8),
    ) {
        let subscribed = |chosen: &Vec<bool>| -> BTreeSet<TopicId> {
            topics.keys().zip(chosen).filter(|(_, chosen)| **chosen).map(|(topic, _)| *topic).collect()
        };
        let mut group: Group =
            subscriptions.iter().map(|chosen| (subscribed(chosen), BTreeSet::new())).collect();
        assign(Assignor::Uniform, &topics, &mut group);
        check(&topics, &group);
        for (_, assigned) in &group {
            for partition in assigned {
                let others = group.iter().filter(|(subscribed, _)| subscribed.contains(&partition.topic));
                let least = others.map(|(_, assigned)| assigned.len()).min().unwrap();
                prop_assert!(assigned.len() <= least + 1);
            }
        }
    }

    #[test]
    fn range_balances_each_topic(topics in topics(), members in 1..8_usize) {
        let all: BTreeSet<TopicId> = topics.keys().copied().collect();
        let mut group: Group = vec![(all, BTreeSet::new()); members];
        assign(Assignor::Range, &topics, &mut group);
        check(&topics, &group);
        for topic in topics.keys() {
            let of_topic = |assigned: &BTreeSet<PartitionId>| assigned.iter().filter(|one| one.topic == *topic).count();
            let loads: Vec<usize> = group.iter().map(|(_, assigned)| of_topic(assigned)).collect();
            prop_assert!(*loads.iter().max().unwrap() <= *loads.iter().min().unwrap() + 1);
        }
    }
}

#[test]
fn range_assigns_topics_with_equal_numbers_of_partitions_alike() {
    let topics: Topics = [(topic(1), 5), (topic(2), 5)].into();
    let all: BTreeSet<TopicId> = topics.keys().copied().collect();
    let mut group: Group = vec![(all, BTreeSet::new()); 2];
    assign(Assignor::Range, &topics, &mut group);
    let indexes = |(_, assigned): &(_, BTreeSet<PartitionId>)| -> Vec<i32> {
        assigned.iter().map(|partition| partition.index).collect()
    };
    assert_eq!(indexes(&group[0]), [0, 1, 2, 0, 1, 2]);
    assert_eq!(indexes(&group[1]), [3, 4, 3, 4]);
}
