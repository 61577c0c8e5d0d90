use quorate_consensus::runtime::Rng;

use super::*;
use crate::reassign::planner::Broker;

/// Brokers from 1, each in the rack of its letter.
fn brokers(racks: &str) -> Brokers {
    let broker = |rack: char| Broker {
        rack: Some(rack.into()),
        is_running: true,
        is_cordoned: false,
        is_disk_full: false,
    };
    (1..).zip(racks.chars().map(broker)).collect()
}

fn partition(index: i32, replicas: &[i32], isr: &[i32]) -> PartitionDescription {
    let (replicas, offline) = (replicas.to_vec(), Vec::new());
    let leader = isr.first().copied().unwrap_or(-1);
    PartitionDescription {
        index,
        leader,
        lacks_listener: false,
        epoch: 0,
        replicas,
        isr: isr.to_vec(),
        offline,
    }
}

fn round_robin(partitions: i32, brokers: i32, factor: i32) -> Vec<PartitionDescription> {
    let replicas = |index| Vec::from_iter((index..index + factor).map(|at| at % brokers + 1));
    (0..partitions).map(|index| partition(index, &replicas(index), &replicas(index))).collect()
}

fn moves(
    partitions: &[PartitionDescription],
    ongoing: &[Move],
    brokers: &Brokers,
    factor: usize,
) -> Result<Vec<Move>, Error> {
    let ongoing = ongoing.iter().map(|one| (one.index, one.clone())).collect();
    plan(("t", partitions), &ongoing, brokers, &BTreeMap::new(), factor)
}

fn target(partition: PartitionDescription, brokers: &Brokers, factor: usize) -> Vec<i32> {
    moves(&[partition], &[], brokers, factor).unwrap().remove(0).to
}

#[test]
fn an_even_topic_stays_even_and_keeps_its_preferred_leaders() {
    for count in 2..=7 {
        let brokers = brokers(&"a".repeat(count as usize));
        for (from, to) in (1..=count).flat_map(|from| (1..=count).map(move |to| (from, to))) {
            let moves = moves(&round_robin(2 * count, count, from), &[], &brokers, to as usize).unwrap();
            assert_eq!(moves.is_empty(), from == to);
            for node in brokers.keys().filter(|_| from != to) {
                let replicas = moves.iter().filter(|one| one.to.contains(node)).count();
                assert_eq!(replicas, 2 * to as usize, "{count} brokers, from {from} to {to}: {moves:?}");
            }
            assert!(moves.iter().all(|one| one.to[0] == one.from[0]), "{moves:?}");
        }
    }
}

#[test]
fn racks_come_before_the_balance() {
    let brokers = brokers("aaab");
    let raised = moves(&round_robin(3, 3, 1), &[], &brokers, 2).unwrap();
    assert!(raised.iter().all(|one| one.to[1] == 4), "{raised:?}");
    assert_eq!(target(partition(0, &[1, 2, 4], &[1, 2, 4]), &brokers, 2), [1, 4]);
}

#[test]
fn the_leader_and_the_replicas_in_sync_stay() {
    let brokers = brokers("aab");
    assert_eq!(target(partition(0, &[1, 2, 3], &[1, 2]), &brokers, 2), [1, 2], "before the racks");
    assert_eq!(target(partition(0, &[1, 2, 3], &[3, 1, 2]), &brokers, 1), [3]);
    assert_eq!(target(partition(0, &[1, 2, 3], &[3, 1, 2]), &brokers, 2), [1, 3]);
    assert_eq!(target(partition(0, &[1, 2, 3], &[3, 2]), &brokers, 2), [3, 2]);
    assert!(
        moves(&[partition(0, &[1, 2], &[])], &[], &brokers, 1)
            .unwrap_err()
            .message
            .starts_with("t-0 has no leader")
    );
}

#[test]
fn stopped_and_cordoned_brokers_gain_nothing_and_lose_first() {
    let mut brokers = brokers("aaaa");
    brokers.get_mut(&2).unwrap().is_cordoned = true;
    brokers.get_mut(&3).unwrap().is_running = false;
    assert_eq!(target(partition(0, &[1], &[1]), &brokers, 2), [1, 4]);
    assert_eq!(target(partition(0, &[1, 2, 4], &[1, 2, 4]), &brokers, 2), [1, 4]);
    assert_eq!(target(partition(0, &[1, 3, 4], &[1]), &brokers, 2), [1, 4]);
    assert!(
        moves(&[partition(0, &[1], &[1])], &[], &brokers, 3)
            .unwrap_err()
            .message
            .contains("at most 2 replicas")
    );
}

#[test]
fn an_interrupted_change_continues_or_is_redirected_or_undone() {
    let ongoing = [Move { topic: "t".to_owned(), index: 0, from: vec![1], to: vec![1, 3] }];
    let (partitions, mut brokers) = ([partition(0, &[1, 3], &[1])], brokers("aaa"));
    assert_eq!(moves(&partitions, &ongoing, &brokers, 2).unwrap(), ongoing);
    assert_eq!(moves(&partitions, &ongoing, &brokers, 1).unwrap()[0].to, [1]);
    assert_eq!(moves(&partitions, &ongoing, &brokers, 3).unwrap()[0].to, [1, 3, 2]);
    brokers.get_mut(&3).unwrap().is_running = false;
    assert_eq!(moves(&partitions, &ongoing, &brokers, 2).unwrap()[0].to, [1, 2]);
}

#[test]
fn every_plan_has_the_factor_and_drops_no_better_replica() {
    for seed in 0..500 {
        let rng = Rng::seeded(seed);
        let mut brokers = brokers(&String::from_iter((0..7).map(|_| char::from(b'a' + rng.below(3) as u8))));
        for broker in brokers.values_mut() {
            (broker.is_running, broker.is_cordoned) = (rng.below(6) > 0, rng.below(6) == 0);
        }
        let partitions = Vec::from_iter((0..12).map(|index| {
            let mut replicas = Vec::from_iter(1..=7);
            replicas.sort_by_cached_key(|_| rng.below(100));
            replicas.truncate(1 + rng.below(5) as usize);
            let isr = replicas.iter().filter(|node| **node == replicas[0] || rng.below(3) > 0);
            partition(index, &replicas, &Vec::from_iter(isr.copied()))
        }));
        let factor = 1 + rng.below(4) as usize;
        let Ok(moves) = moves(&partitions, &[], &brokers, factor) else { continue };
        assert_eq!(moves.len(), partitions.iter().filter(|one| one.replicas.len() != factor).count());
        for one in &moves {
            let PartitionDescription { leader, isr, .. } = &partitions[one.index as usize];
            let kept = |nodes: &[i32]| nodes.iter().filter(|node| one.to.contains(node)).count();
            assert_eq!((one.to.len(), BTreeSet::from_iter(&one.to).len()), (factor, factor), "seed {seed}");
            assert!(one.to.contains(leader), "seed {seed}");
            assert_eq!(kept(&one.from), factor.min(one.from.len()), "seed {seed}");
            assert_eq!(kept(isr), factor.min(isr.len()), "seed {seed}");
            assert!(
                one.adding().all(|node| brokers[node].is_running && !brokers[node].is_cordoned),
                "seed {seed}"
            );
        }
    }
}
