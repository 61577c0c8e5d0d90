use super::*;

/// Running brokers from id 1 on, with a letter for the rack of each.
fn brokers(racks: &str) -> Brokers {
    (1..)
        .zip(racks.chars().map(|rack| Broker {
            rack: Some(rack.to_string()),
            is_running: true,
            is_cordoned: false,
            is_disk_full: false,
        }))
        .collect()
}

fn min_isrs() -> MinIsrs {
    [("a".to_owned(), 2)].into()
}

fn rebalance(brokers: &Brokers, current: &Assignments) -> Assignments {
    super::rebalance(brokers, &min_isrs(), current)
}

fn drain(brokers: &Brokers, current: &Assignments, nodes: &[i32]) -> Result<Assignments, Error> {
    super::drain(brokers, &min_isrs(), current, nodes)
}

fn with_full(mut brokers: Brokers, full: &[i32]) -> Brokers {
    brokers.iter_mut().for_each(|(node, broker)| broker.is_disk_full = full.contains(node));
    brokers
}

/// Topics with `partitions` each, striped over the brokers 1 to `nodes`.
fn striped(topics: &[&str], partitions: i32, factor: i32, nodes: i32) -> Assignments {
    let replicas = |index: i32| (0..factor).map(|replica| (index + replica) % nodes + 1).collect();
    let names = topics.iter().flat_map(|topic| (0..partitions).map(|index| ((*topic).to_owned(), index)));
    names.map(|name| (name.clone(), replicas(name.1))).collect()
}

fn loads(assignments: &Assignments, nodes: i32) -> Vec<usize> {
    (1..=nodes).map(|node| assignments.values().filter(|replicas| replicas.contains(&node)).count()).collect()
}

fn copies(before: &Assignments, after: &Assignments) -> usize {
    after
        .iter()
        .map(|(name, replicas)| replicas.iter().filter(|node| !before[name].contains(node)).count())
        .sum()
}

fn has_distinct_racks(brokers: &Brokers, assignments: &Assignments) -> bool {
    assignments.values().all(|replicas| {
        replicas.iter().map(|node| &brokers[node].rack).collect::<BTreeSet<_>>().len() == replicas.len()
    })
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic_and_of_the_leaders() {
    let before = striped(&["a", "b"], 12, 3, 3);
    let mut after = rebalance(&brokers("aaaa"), &before);
    assert_eq!((loads(&after, 4), copies(&before, &after)), (vec![18; 4], 18));
    assert!((1..=4).all(|node| after.values().filter(|replicas| replicas[0] == node).count() == 6));
    after.retain(|(topic, _), _| topic == "a");
    assert_eq!(loads(&after, 4), [9; 4]);
}

#[test]
fn the_leaders_of_a_small_topic_are_even_beside_a_large_one() {
    let mut before = striped(&["__consumer_offsets"], 50, 3, 3);
    before.extend(striped(&["clicks", "payments"], 12, 3, 3));
    before.extend(striped(&["orders"], 24, 3, 3));
    let after = rebalance(&brokers("aaaa"), &before);
    for (topic, share) in [("clicks", 3), ("payments", 3), ("orders", 6)] {
        let led =
            |node| after.iter().filter(|(name, replicas)| name.0 == topic && replicas[0] == node).count();
        assert_eq!([1, 2, 3, 4].map(led), [share; 4], "{topic}");
    }
}

#[test]
fn without_racks_the_copies_are_the_fewest_and_a_second_plan_is_empty() {
    for (old, new, factor) in [(1, 4, 1), (2, 3, 2), (3, 3, 2), (3, 7, 3), (5, 6, 3)] {
        for partitions in 1..30 {
            let (brokers, before) =
                (brokers(&"a".repeat(new as usize)), striped(&["a", "b"], partitions, factor, old));
            let after = rebalance(&brokers, &before);
            let [mut from, mut to] = [loads(&before, new), loads(&after, new)];
            from.sort_unstable();
            to.sort_unstable();
            assert!(to[to.len() - 1] - to[0] <= 1, "{to:?}");
            let fewest: usize = from.iter().zip(&to).map(|(from, to)| to.saturating_sub(*from)).sum();
            assert_eq!(copies(&before, &after), fewest);
            assert_eq!(rebalance(&brokers, &after), after);
        }
    }
}

#[test]
fn racks_come_before_equal_numbers() {
    let after = rebalance(&brokers("abca"), &striped(&["a"], 12, 3, 3));
    assert_eq!(loads(&after, 4), [6, 12, 12, 6]);

    let (brokers, before) = (brokers("aabb"), striped(&["a"], 12, 2, 2));
    let after = rebalance(&brokers, &before);
    assert!(has_distinct_racks(&brokers, &after));
    assert_eq!((loads(&after, 4), copies(&before, &after)), (vec![6; 4], 12));
}

#[test]
fn a_stopped_broker_is_drained_but_not_rebalanced() {
    let (mut brokers, before) = (brokers("aaaa"), striped(&["a"], 8, 1, 2));
    brokers.extend([2, 4].map(|node| {
        (node, Broker { rack: None, is_cordoned: false, is_running: false, is_disk_full: false })
    }));
    assert_eq!(loads(&rebalance(&brokers, &before), 4), [2, 4, 2, 0]);
    assert_eq!(loads(&drain(&brokers, &before, &[2]).unwrap(), 4), [4, 0, 4, 0]);
}

#[test]
fn a_drain_keeps_the_racks_and_moves_nothing_else() {
    let (brokers, before) = (brokers("abcabc"), striped(&["a"], 12, 3, 6));
    let after = drain(&brokers, &before, &[1]).unwrap();
    assert!(has_distinct_racks(&brokers, &after));
    assert_eq!((loads(&after, 6), copies(&before, &after)), (vec![0, 6, 6, 12, 6, 6], 6));
}

#[test]
fn a_drain_never_lowers_the_replication_factor() {
    let (brokers, before) = (brokers("aaa"), striped(&["a"], 1, 3, 3));
    assert!(drain(&brokers, &before, &[1]).unwrap_err().message.contains("a-0: add a broker"));
}

#[test]
fn brokers_that_are_drained_together_get_no_replicas() {
    let (brokers, before) = (brokers("aaaa"), striped(&["a"], 6, 1, 3));
    assert_eq!(loads(&drain(&brokers, &before, &[3, 4]).unwrap(), 4), [3, 3, 0, 0]);
}

#[test]
fn a_full_broker_gets_replicas_only_if_a_drain_has_no_other() {
    let brokers = with_full(brokers("aaaa"), &[3]);
    let before = striped(&["a"], 6, 1, 2);
    assert_eq!(loads(&rebalance(&brokers, &before), 4), [2, 2, 0, 2]);
    assert_eq!(loads(&drain(&brokers, &before, &[2]).unwrap(), 4), [3, 0, 0, 3]);
    assert_eq!(loads(&drain(&brokers, &before, &[1, 2, 4]).unwrap(), 4), [0, 0, 6, 0]);
    assert_eq!(
        loads(&rebalance(&brokers, &striped(&["a"], 12, 1, 3)), 4),
        [3; 4],
        "its replicas still leave"
    );
}

#[test]
fn a_move_that_waits_for_a_full_broker_gets_another_target() {
    let replaced = |full: &[i32], from: [i32; 3], to: [i32; 3]| {
        let [from, to] =
            [from, to].map(|replicas| Assignments::from([(("a".to_owned(), 0), replicas.to_vec())]));
        let replaced = replace_full_targets(&with_full(brokers("aaaa"), full), &min_isrs(), &from, &to);
        replaced.into_values().next().unwrap()
    };
    assert_eq!(replaced(&[], [1, 2, 3], [1, 2, 4]), [1, 2, 4]);
    assert_eq!(replaced(&[4], [1, 2, 3], [1, 2, 4]), [1, 2, 3]);
    assert_eq!(replaced(&[1], [1, 2, 3], [1, 2, 4]), [1, 2, 4], "two replicas have space");
    assert_eq!(replaced(&[1, 2], [1, 2, 3], [1, 2, 4]), [3, 2, 4]);
    assert_eq!(replaced(&[1, 2], [1, 2, 3], [1, 2, 3]), [1, 2, 3], "it is not moving");
}

#[test]
fn one_full_broker_does_not_keep_the_others_uneven() {
    let after = rebalance(&with_full(brokers("abbc"), &[1]), &striped(&["a"], 12, 3, 3));
    assert!(has_distinct_racks(&brokers("abbc"), &after));
    assert_eq!(loads(&after, 4), [12, 6, 6, 12]);
}

#[test]
fn a_rebalance_keeps_the_only_replica_with_free_space() {
    for racks in ["aaaa", "abbc"] {
        let brokers = with_full(brokers(racks), &[1, 2]);
        let loads = loads(&rebalance(&brokers, &striped(&["a"], 12, 3, 3)), 4);
        assert!(loads[2] == 12 && loads[3] >= 8, "{racks}: {loads:?}");
    }
}

#[test]
fn a_stopped_broker_does_not_count_as_one_with_free_space() {
    let mut brokers = with_full(brokers("aaaa"), &[1]);
    brokers.get_mut(&2).unwrap().is_running = false;
    assert_eq!(loads(&rebalance(&brokers, &striped(&["a"], 12, 3, 3)), 4), [6, 12, 12, 6]);
}

#[test]
fn a_plan_scales_to_100_000_partitions() {
    let names: Vec<String> = (0..25_000).map(|number| format!("small-{number}")).collect();
    let mut before = striped(&names.iter().map(String::as_str).collect::<Vec<_>>(), 2, 3, 3);
    before.extend(striped(&["large"], 50_000, 3, 3));
    assert_eq!(loads(&rebalance(&brokers("aaaa"), &before), 4), [75_000; 4]);
}

#[test]
fn a_broker_alone_in_its_rack_leads_its_share_with_mixed_replication_factors() {
    let mut before = striped(&["__consumer_offsets"], 50, 3, 3);
    before.extend(striped(&["three-1", "three-2"], 24, 3, 3));
    before.extend(striped(&["two-1", "two-2", "two-3", "two-4"], 24, 2, 3));
    let brokers = brokers("abcab");
    let after = rebalance(&brokers, &before);
    let led = |node, prefix| {
        after.iter().filter(|(name, replicas)| name.0.starts_with(prefix) && replicas[0] == node).count()
    };
    let totals = [1, 2, 3, 4, 5].map(|node| led(node, ""));
    assert!(totals.iter().all(|total| (35..=42).contains(total)), "{totals:?}");
    assert!(led(3, "three-1").abs_diff(led(3, "three-2")) <= 2);
    assert_eq!(rebalance(&brokers, &after), after);
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_and_gets_none() {
    let mut brokers = brokers("aaaaa");
    brokers.iter_mut().for_each(|(node, broker)| broker.is_cordoned = [1, 5].contains(node));
    let before = striped(&["a"], 12, 2, 3);
    let rebalanced = loads(&rebalance(&brokers, &before), 5);
    assert!(rebalanced[0] == 8 && rebalanced[3] == 5 && rebalanced[4] == 0, "{rebalanced:?}");
    assert!(drain(&brokers, &before, &[2, 3]).unwrap_err().message.contains("uncordon or add a broker"));
    assert_eq!(loads(&drain(&brokers, &before, &[3]).unwrap(), 5), [8, 8, 0, 8, 0]);
}
