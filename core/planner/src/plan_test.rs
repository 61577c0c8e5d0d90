//! Plans without sizes.

use crate::{
    Cluster, Goals, Nodes, Obstacle, Reason, plan,
    testing::{cluster, drain, nodes, partition, rebalance},
};

fn with_full(cluster: Cluster, full: &[i32]) -> Cluster {
    cluster.with(full, |broker| broker.is_disk_full = true)
}

fn leaders(cluster: &Cluster, prefix: &str) -> Vec<usize> {
    cluster.totals(prefix, |totals| totals.preferred_leaders)
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic_and_of_the_leaders() {
    let before = cluster("aaaa", &[("a", 12, 3, 3), ("b", 12, 3, 3)]);
    let (planned, after) = (plan(&before, &rebalance()), before.after(&rebalance()));
    assert_eq!((after.counts(), planned.copies(), leaders(&after, "")), (vec![18; 4], 18, vec![6; 4]));
    assert_eq!(after.totals("a", |totals| totals.replicas), [9; 4]);
    assert!(planned.moves.iter().all(|one| (one.reason == Reason::Counts) == one.adding().next().is_some()));
}

#[test]
fn the_leaders_of_a_small_topic_are_even_beside_a_large_one() {
    let topics = [("__consumer_offsets", 50), ("clicks", 12), ("orders", 24), ("payments", 12)];
    let after =
        cluster("aaaa", &topics.map(|(name, partitions)| (name, partitions, 3, 3))).after(&rebalance());
    for (topic, share) in [("clicks", 3), ("payments", 3), ("orders", 6)] {
        assert_eq!(leaders(&after, topic), [share; 4], "{topic}");
    }
}

#[test]
fn without_racks_the_copies_are_the_fewest_and_a_second_plan_is_empty() {
    for (old, new, factor) in [(1, 4, 1), (2, 3, 2), (3, 3, 2), (3, 7, 3), (5, 6, 3)] {
        for partitions in 1..30 {
            let before =
                cluster(&"a".repeat(new), &[("a", partitions, factor, old), ("b", partitions, factor, old)]);
            let planned = plan(&before, &rebalance());
            let after = before.completed(&planned);
            let [mut from, mut to] = [before.counts(), after.counts()];
            from.sort_unstable();
            to.sort_unstable();
            assert!(to[to.len() - 1] - to[0] <= 1, "{to:?}");
            let fewest: usize = from.iter().zip(&to).map(|(from, to)| to.saturating_sub(*from)).sum();
            assert_eq!(planned.copies(), fewest, "{from:?} {to:?}");
            assert_eq!(plan(&after, &rebalance()).moves, []);
        }
    }
}

#[test]
fn racks_come_before_equal_numbers() {
    assert_eq!(cluster("abca", &[("a", 12, 3, 3)]).after(&rebalance()).counts(), [6, 12, 12, 6]);

    let before = cluster("aabb", &[("a", 12, 2, 2)]);
    let after = before.after(&rebalance());
    assert!(after.has_distinct_racks());
    assert_eq!((after.counts(), plan(&before, &rebalance()).copies()), (vec![6; 4], 12));
}

#[test]
fn a_stopped_broker_is_drained_but_not_rebalanced() {
    let before = cluster("aaaa", &[("a", 8, 1, 2)]).with(&[2, 4], |broker| broker.is_running = false);
    assert_eq!(before.after(&rebalance()).counts(), [2, 4, 2, 0]);
    assert_eq!(before.after(&drain(&[2])).counts(), [4, 0, 4, 0]);
    let degraded = cluster("aaaa", &[("a", 8, 3, 3)]).with(&[3], |broker| broker.is_running = false);
    assert_eq!(plan(&degraded, &rebalance()).copies(), 0);
}

#[test]
fn a_drain_keeps_the_racks_and_moves_nothing_else() {
    let before = cluster("abcabc", &[("a", 12, 3, 6)]);
    let after = before.after(&drain(&[1]));
    assert!(after.has_distinct_racks());
    assert_eq!((after.counts(), plan(&before, &drain(&[1])).copies()), (vec![0, 6, 6, 12, 6, 6], 6));
}

#[test]
fn a_drain_never_lowers_the_replication_factor() {
    let planned = plan(&cluster("aaa", &[("a", 1, 3, 3)]), &drain(&[1]));
    assert_eq!((planned.moves.len(), planned.unplaced[0].obstacle), (0, Obstacle::NoBroker));
}

#[test]
fn brokers_that_are_drained_together_get_no_replicas() {
    assert_eq!(cluster("aaaa", &[("a", 6, 1, 3)]).after(&drain(&[3, 4])).counts(), [3, 3, 0, 0]);
}

#[test]
fn the_most_endangered_partition_moves_first() {
    let mut before = cluster("aaaa", &[]);
    let isrs: [&[i32]; 4] = [&[1, 2, 3], &[1, 2], &[1], &[1, 2]];
    before.partitions.extend((0..).zip(isrs).map(|(index, isr)| partition("a", index, &[1, 2, 3], isr)));
    before.partitions[1].min_isr = 1;
    assert_eq!(Vec::from_iter(plan(&before, &drain(&[3])).moves.iter().map(|one| one.index)), [2, 3, 1, 0]);
}

#[test]
fn a_full_broker_gets_replicas_only_if_a_drain_has_no_other() {
    let before = with_full(cluster("aaaa", &[("a", 6, 1, 2)]), &[3]);
    assert_eq!(before.after(&rebalance()).counts(), [2, 2, 0, 2]);
    assert_eq!(before.after(&drain(&[2])).counts(), [3, 0, 0, 3]);
    assert_eq!(before.after(&drain(&[1, 2, 4])).counts(), [0, 0, 6, 0]);
    let loaded = with_full(cluster("aaaa", &[("a", 12, 1, 3)]), &[3]);
    assert_eq!(loaded.after(&rebalance()).counts(), [3; 4], "its replicas still leave");
}

#[test]
fn a_move_that_waits_for_a_full_broker_gets_another_target() {
    let replaced = |full: &[i32], to: [i32; 3]| {
        let mut before = with_full(cluster("aaaa", &[("a", 1, 3, 3)]), full);
        before.partitions[0].target = Some(nodes(&to));
        plan(&before, &drain(&[])).replicas.remove(0)
    };
    assert_eq!(replaced(&[], [1, 2, 4]), nodes::<Nodes>(&[1, 2, 4]));
    assert_eq!(replaced(&[4], [1, 2, 4]), nodes::<Nodes>(&[1, 2, 3]));
    assert_eq!(replaced(&[1], [1, 2, 4]), nodes::<Nodes>(&[1, 2, 4]), "two replicas have space");
    assert_eq!(replaced(&[1, 2], [1, 2, 4]), nodes::<Nodes>(&[3, 2, 4]));
    assert_eq!(replaced(&[1, 2], [1, 2, 3]), nodes::<Nodes>(&[1, 2, 3]), "it is not moving");
}

#[test]
fn one_full_broker_does_not_keep_the_others_uneven() {
    let after = with_full(cluster("abbc", &[("a", 12, 3, 3)]), &[1]).after(&rebalance());
    assert!(after.has_distinct_racks());
    assert_eq!(after.counts(), [12, 6, 6, 12]);
}

#[test]
fn a_rebalance_keeps_the_only_replica_with_free_space() {
    for racks in ["aaaa", "abbc"] {
        let counts = with_full(cluster(racks, &[("a", 12, 3, 3)]), &[1, 2]).after(&rebalance()).counts();
        assert!(counts[2] == 12 && counts[3] >= 8, "{racks}: {counts:?}");
    }
}

#[test]
fn a_stopped_broker_does_not_count_as_one_with_free_space() {
    let before =
        with_full(cluster("aaaa", &[("a", 12, 3, 3)]), &[1]).with(&[2], |broker| broker.is_running = false);
    assert_eq!(before.after(&rebalance()).counts(), [6, 12, 12, 6]);
}

#[test]
fn a_plan_scales_to_100_000_partitions() {
    let names = Vec::from_iter((0..25_000).map(|number| format!("small-{number}")));
    let small = names.iter().map(|name| (name.as_str(), 2, 3, 3));
    let before = cluster("aaaa", &Vec::from_iter(small.chain([("large", 50_000, 3, 3)])));
    assert_eq!(before.after(&rebalance()).counts(), [75_000; 4]);
}

#[test]
fn a_broker_alone_in_its_rack_leads_its_share_with_mixed_replication_factors() {
    let threes = [("__consumer_offsets", 50, 3, 3), ("three-1", 24, 3, 3), ("three-2", 24, 3, 3)];
    let twos = ["two-1", "two-2", "two-3", "two-4"].map(|name| (name, 24, 2, 3));
    let after = cluster("abcab", &[&threes[..], &twos].concat()).after(&rebalance());
    let totals = leaders(&after, "");
    assert!(totals.iter().all(|total| (35..=42).contains(total)), "{totals:?}");
    assert!(leaders(&after, "three-1")[2].abs_diff(leaders(&after, "three-2")[2]) <= 2);
    assert_eq!(plan(&after, &rebalance()).moves, []);
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_and_gets_none() {
    let before = cluster("aaaaa", &[("a", 12, 2, 3)]).with(&[1, 5], |broker| broker.is_cordoned = true);
    let counts = before.after(&rebalance()).counts();
    assert!(counts[0] == 8 && counts[3] == 5 && counts[4] == 0, "{counts:?}");
    assert_eq!(plan(&before, &drain(&[2, 3])).unplaced[0].obstacle, Obstacle::NoBroker);
    assert_eq!(before.after(&drain(&[3])).counts(), [8, 8, 0, 8, 0]);
}

#[test]
fn the_second_replicas_of_a_leader_spread_without_a_copy() {
    let before = cluster("aaaaaa", &[("a", 120, 3, 6)]);
    let planned = plan(&before, &rebalance());
    let second = |node| {
        planned.replicas.iter().filter(|replicas| replicas[..2] == nodes::<Nodes>(&[1, node])[..]).count()
    };
    assert_eq!((planned.copies(), second(2), second(3)), (0, 13, 7));
}

#[test]
fn a_pinned_partition_stays_and_an_abandoned_move_is_planned_again() {
    let mut before = cluster("aaaaa", &[("a", 2, 3, 3)]).with(&[3, 4], |broker| broker.is_running = false);
    before.partitions[0].target = Some(nodes(&[1, 2, 4]));
    before.partitions[1].is_pinned = true;
    let before = before.reporting(|_| 100, |_| [1, 0, 0]);
    let abandon = Goals { abandon: nodes(&[4]), ..Goals::default() };
    assert_eq!(plan(&before, &abandon).moves[0].to, nodes::<Nodes>(&[1, 2, 3]));
    let planned = plan(&before, &Goals { evacuate: nodes(&[3]), ..abandon });
    assert_eq!((planned.moves.len(), &planned.moves[0].to), (1, &nodes(&[1, 2, 5])));
    assert_eq!((planned.unplaced[0].index, planned.unplaced[0].obstacle), (1, Obstacle::Pinned));
}

#[test]
fn an_abandoned_move_keeps_its_complete_copy() {
    let mut before = cluster("aaaaa", &[]);
    before.partitions.push(partition("a", 0, &[1, 2, 3], &[1, 3, 4]));
    before.partitions[0].target = Some(nodes(&[1, 4, 5]));
    let planned = plan(&before, &Goals { abandon: nodes(&[5]), ..Goals::default() });
    assert_eq!(planned.moves[0].to, nodes::<Nodes>(&[1, 4, 3]));
}
