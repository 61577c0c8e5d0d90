use std::collections::BTreeSet;

use quorate_consensus::runtime::Rng;

use crate::{
    Cluster, Nodes, Partition, Reason, plan_replication_factor,
    testing::{cluster, nodes, partition},
};

/// Returns the target of one partition, or the error.
fn target(brokers: &Cluster, partition: Partition, factor: usize) -> Result<Vec<i32>, String> {
    let cluster = Cluster { partitions: vec![partition], ..brokers.clone() };
    let moves = plan_replication_factor(&cluster, "t", factor).map_err(|error| error.to_string())?;
    Ok(moves[0].to.iter().map(|node| node.0).collect())
}

fn with(replicas: &[i32], isr: &[i32]) -> Partition {
    partition("t", 0, replicas, isr)
}

#[test]
fn an_even_topic_stays_even_and_keeps_its_preferred_leaders() {
    for count in 2..=7 {
        for (from, to) in (1..=count).flat_map(|from| (1..=count).map(move |to| (from, to))) {
            let before = cluster(&"a".repeat(count as usize), &[("t", 2 * count, from, count)]);
            let moves = plan_replication_factor(&before, "t", to as usize).unwrap();
            assert_eq!(moves.is_empty(), from == to);
            for node in before.brokers.keys().filter(|_| from != to) {
                let replicas = moves.iter().filter(|one| one.to.contains(node)).count();
                assert_eq!(replicas, 2 * to as usize, "{count} brokers, from {from} to {to}: {moves:?}");
            }
            assert!(moves.iter().all(|one| one.to[0] == one.from[0]), "{moves:?}");
        }
    }
}

#[test]
fn racks_come_before_the_balance_and_space_before_the_racks() {
    let before = cluster("aaab", &[("t", 3, 1, 3)]);
    let in_other_rack = |cluster: &Cluster| {
        plan_replication_factor(cluster, "t", 2).unwrap().iter().filter(|one| one.to[1].0 == 4).count()
    };
    assert_eq!(in_other_rack(&before), 3);
    assert_eq!(target(&before, with(&[1, 2, 4], &[1, 2, 4]), 2).unwrap(), [1, 4]);
    assert_eq!(in_other_rack(&before.reporting(|_| 100, |_| [30, 0, 0])), 2);
}

#[test]
fn the_leader_and_the_replicas_in_sync_stay() {
    let brokers = cluster("aab", &[]);
    assert_eq!(target(&brokers, with(&[1, 2, 3], &[1, 2]), 2).unwrap(), [1, 2], "before the racks");
    assert_eq!(target(&brokers, with(&[1, 2, 3], &[3, 1, 2]), 1).unwrap(), [3]);
    assert_eq!(target(&brokers, with(&[1, 2, 3], &[3, 1, 2]), 2).unwrap(), [1, 3]);
    assert_eq!(target(&brokers, with(&[1, 2, 3], &[3, 2]), 2).unwrap(), [3, 2]);
    assert!(target(&brokers, with(&[1, 2], &[]), 1).unwrap_err().starts_with("t-0 has no leader"));
}

#[test]
fn stopped_and_cordoned_brokers_gain_nothing_and_lose_first() {
    let brokers = cluster("aaaa", &[])
        .with(&[2], |one| one.is_cordoned = true)
        .with(&[3], |one| one.is_running = false);
    assert_eq!(target(&brokers, with(&[1], &[1]), 2).unwrap(), [1, 4]);
    assert_eq!(target(&brokers, with(&[1, 2, 4], &[1, 2, 4]), 2).unwrap(), [1, 4]);
    assert_eq!(target(&brokers, with(&[1, 3, 4], &[1]), 2).unwrap(), [1, 4]);
    assert!(target(&brokers, with(&[1], &[1]), 3).unwrap_err().contains("at most 2 replicas"));
}

#[test]
fn an_interrupted_change_continues_or_is_redirected_or_undone() {
    let moving = Partition { target: Some(nodes(&[1, 3])), ..with(&[1], &[1]) };
    let brokers = Cluster { partitions: vec![moving.clone()], ..cluster("aaa", &[]) };
    assert_eq!(plan_replication_factor(&brokers, "t", 2).unwrap()[0].reason, Reason::InProgress);
    assert_eq!(target(&brokers, moving.clone(), 1).unwrap(), [1]);
    assert_eq!(target(&brokers, moving.clone(), 3).unwrap(), [1, 3, 2]);
    assert_eq!(target(&brokers.with(&[3], |broker| broker.is_running = false), moving, 2).unwrap(), [1, 2]);
}

#[test]
fn every_plan_has_the_factor_and_drops_no_better_replica() {
    for seed in 0..500 {
        let rng = Rng::seeded(seed);
        let mut before =
            cluster(&String::from_iter((0..7).map(|_| char::from(b'a' + rng.below(3) as u8))), &[]);
        for broker in before.brokers.values_mut() {
            (broker.is_running, broker.is_cordoned) = (rng.below(6) > 0, rng.below(6) == 0);
        }
        before.partitions.extend((0..12).map(|index| {
            let mut replicas = Vec::from_iter(1..=7);
            replicas.sort_by_cached_key(|_| rng.below(100));
            replicas.truncate(1 + rng.below(5) as usize);
            let isr = replicas.iter().filter(|node| **node == replicas[0] || rng.below(3) > 0);
            partition("t", index, &replicas, &Vec::from_iter(isr.copied()))
        }));
        let (Cluster { brokers, partitions, .. }, factor) = (&before, 1 + rng.below(4) as usize);
        let Ok(moves) = plan_replication_factor(&before, "t", factor) else { continue };
        assert_eq!(moves.len(), partitions.iter().filter(|one| one.replicas.len() != factor).count());
        for one in &moves {
            let Partition { leader, isr, .. } = &partitions[one.index as usize];
            let kept = |nodes: &Nodes| nodes.iter().filter(|node| one.to.contains(node)).count();
            assert_eq!((one.to.len(), BTreeSet::from_iter(&one.to).len()), (factor, factor), "seed {seed}");
            assert!(one.to.contains(&leader.unwrap()), "seed {seed}");
            assert_eq!(kept(&one.from), factor.min(one.from.len()), "seed {seed}");
            assert_eq!(kept(isr), factor.min(isr.len()), "seed {seed}");
            assert!(
                one.adding().all(|node| brokers[&node].is_running && !brokers[&node].is_cordoned),
                "seed {seed}"
            );
        }
    }
}
