//! Plans with sizes and traffic.

use quorate_consensus::{ids::NodeId, runtime::Rng};

use crate::{
    Cluster, DiskReport, Goals, LoadReport, Obstacle, Partition, Reason, plan,
    testing::{cluster, drain, nodes, partition, rebalance},
};

const GB: u64 = 1_000_000_000;
const MB: u64 = 1_000_000;

/// The goals of the controller in the mode `balance`.
fn automatic(cluster: &Cluster) -> Goals {
    let filling =
        cluster.brokers.iter().filter(|(_, broker)| broker.space.is_some_and(|space| space.needs_relief()));
    Goals { is_requested: false, relieve: filling.map(|(node, _)| *node).collect(), ..rebalance() }
}

/// Disks of 100 GB, and idle partitions of as many GB.
fn sized(cluster: Cluster, gigabytes: u64) -> Cluster {
    cluster.reporting(|_| 100 * GB, |_| [gigabytes * GB, 0, 0])
}

fn gigabytes(cluster: &Cluster) -> Vec<u64> {
    cluster.totals("", |totals| totals.bytes / GB)
}

#[test]
fn the_fullest_disks_give_and_the_brokers_with_the_most_replicas_do_not() {
    let mut before = cluster("aaaaaaa", &[("clicks", 6, 3, 3)]);
    let turn = |index| [0, 1, 2].map(|at| 4 + (index + at) % 3);
    before.partitions.extend((0..48).map(|index| partition("orders", index, &turn(index), &turn(index))));
    let before =
        before.reporting(|_| 112 * GB, |one| [if *one.topic == *"clicks" { 33 * GB / 2 } else { GB }, 0, 0]);
    let planned = plan(&before, &automatic(&before));
    let after = gigabytes(&before.completed(&planned));
    assert!(after.iter().all(|size| (57..=68).contains(size)), "{after:?}");
    assert!(planned.bytes() <= 108 * GB * 12 / 10, "{}", planned.bytes());
    assert_eq!(planned.moves[0].reason, Reason::DiskSpace);
}

#[test]
fn a_large_disk_gets_more() {
    let before = cluster("aaa", &[("a", 60, 1, 2)])
        .reporting(|node| [100, 100, 400][node as usize - 1] * GB, |_| [GB, 0, 0]);
    assert_eq!(gigabytes(&before.after(&rebalance())), [10, 10, 40]);
}

#[test]
fn a_disk_is_relieved_above_80_down_to_70_percent() {
    let relieved = |partitions| {
        let before = sized(cluster("aa", &[("a", partitions, 1, 1)]), 2);
        gigabytes(&before.after(&Goals { relieve: automatic(&before).relieve, ..Goals::default() }))
    };
    assert_eq!([40, 41].map(relieved), [[80, 0], [70, 12]]);
}

#[test]
fn moves_in_progress_count_on_both_disks() {
    let mut before = cluster("aaa", &[("a", 9, 1, 1), ("b", 12, 1, 1)]);
    before.partitions[9..].iter_mut().for_each(|one| *one = partition("b", one.index, &[3], &[3]));
    before.partitions[9..16]
        .iter_mut()
        .for_each(|one| (one.target, one.is_pinned) = (Some(nodes(&[2])), true));
    let before = before.reporting(|node| if node == 3 { 160 * GB } else { 100 * GB }, |_| [10 * GB, 0, 0]);
    let planned = plan(&before, &Goals { relieve: nodes(&[1, 3]), ..Goals::default() });
    assert!(
        planned.moves.iter().all(|one| one.reason == Reason::InProgress),
        "2 is about to fill, and 3 is still full"
    );
    assert_eq!(planned.unrelieved, [NodeId(1)]);
}

#[test]
fn the_racks_do_not_take_back_what_has_relieved_a_disk() {
    let mut before = cluster("abb", &[]);
    before
        .partitions
        .extend((0..18).map(|index| partition("a", index, &[1, 2 + index % 2], &[1, 2 + index % 2])));
    let before = sized(before, 5);
    let after = sized(before.after(&automatic(&before)), 5);
    assert_eq!((gigabytes(&after)[0], after.has_distinct_racks()), (70, false));
    assert_eq!(plan(&after, &automatic(&after)).copies(), 0);
}

#[test]
fn without_a_report_a_broker_gets_nothing_and_a_partition_stays() {
    let mut before = sized(cluster("aaaa", &[("a", 6, 2, 3)]), 5).with(&[4], |broker| broker.space = None);
    assert_eq!(plan(&before, &automatic(&before)).copies(), 0);
    before.partitions[0].load = None;
    before.partitions[2].leader = None;
    let planned = plan(&before, &Goals { evacuate: nodes(&[1]), ..Goals::default() });
    let obstacles = Vec::from_iter(planned.unplaced.iter().map(|one| (one.index, one.obstacle)));
    assert_eq!(obstacles, [(0, Obstacle::UnknownSize), (2, Obstacle::NoLeader)]);
    assert!(planned.copies() == 2 && planned.moves.iter().all(|one| !one.to.contains(&NodeId(4))));
}

#[test]
fn a_slow_broker_looks_idle_and_gets_nothing() {
    let before = sized(cluster("aaaa", &[("a", 12, 3, 3)]), 5).with(&[4], |broker| broker.is_slow = true);
    assert_eq!(plan(&before, &automatic(&before)).copies(), 0);
}

#[test]
fn a_repair_stops_at_90_percent_and_a_drain_before_the_disk_is_full() {
    let before = sized(cluster("aa", &[("a", 24, 1, 2)]), 5);
    for (goals, size) in [(Goals { evacuate: nodes(&[1]), ..Goals::default() }, 90), (drain(&[1]), 95)] {
        let planned = plan(&before, &goals);
        assert_eq!(
            (gigabytes(&before.completed(&planned))[1], planned.unplaced[0].obstacle),
            (size, Obstacle::NoSpace)
        );
    }
}

#[test]
fn busy_leaders_spread_without_a_copy_and_busy_replicas_with_one() {
    let hot = |one: &Partition, rate: u64| if one.replicas[0] == NodeId(1) { rate } else { 0 };
    let read = cluster("aaa", &[("a", 9, 3, 3)]).reporting(|_| 100 * GB, |one| [GB, 0, hot(one, 20 * MB)]);
    let planned = plan(&read, &automatic(&read));
    let mut leaders = [0, 3, 6].map(|at| planned.replicas[at][0].0);
    leaders.sort_unstable();
    assert_eq!((planned.copies(), leaders), (0, [1, 2, 3]));

    let written = cluster("aaa", &[("a", 9, 1, 3)]).reporting(|_| 100 * GB, |one| [MB, hot(one, 20 * MB), 0]);
    assert_eq!(written.after(&automatic(&written)).totals("", |totals| totals.write_rate / MB), [20; 3]);
}

/// Returns a cluster whose last broker is new, and a function that lets its brokers report.
fn random(seed: u64) -> (Cluster, impl Fn(Cluster) -> Cluster) {
    let rng = Rng::seeded(seed);
    let (brokers, racks) = (4 + rng.below(8), 1 + rng.below(3));
    let mut cluster =
        cluster(&String::from_iter((0..brokers).map(|at| char::from(b'a' + (at % racks) as u8))), &[]);
    let mut loads = Vec::new();
    for topic in 0..5 + rng.below(20) {
        let factor = 1 + rng.below(3);
        for index in 0..=rng.below(40) as i32 {
            let first = rng.below(brokers - 1);
            let ids = Vec::from_iter((0..factor).map(|at| 1 + ((first + at) % (brokers - 1)) as i32));
            cluster.partitions.push(partition(&topic.to_string(), index, &ids, &ids));
        }
        loads.push([(rng.below(10).pow(3) + 1) * MB, rng.below(3).pow(2) * MB / 8, rng.below(3) * MB / 4]);
    }
    let load = move |one: &Partition| loads[one.topic.parse::<usize>().unwrap()];
    let fullest = cluster.clone().reporting(|_| 0, &load).bytes().into_iter().max().unwrap();
    let capacity = fullest * 100 / (30 + rng.below(60));
    let report = move |cluster: Cluster| cluster.reporting(|_| capacity, &load);
    (report(cluster), report)
}

#[test]
fn a_constant_load_ends_in_an_empty_plan_and_no_plan_fills_a_disk() {
    for seed in 0..300 {
        let (mut cluster, report) = random(seed);
        let plans = (0..6).position(|_| {
            let planned = plan(&cluster, &automatic(&cluster));
            for (node, broker) in &cluster.brokers {
                let copies = planned.moves.iter().filter(|one| one.adding().any(|added| added == *node));
                let (space, added) =
                    (broker.space.unwrap(), copies.map(|one| one.load.unwrap().bytes).sum::<u64>());
                assert!(added == 0 || space.fill(space.used_bytes + added) <= 0.75, "seed {seed}");
            }
            assert!(planned.moves.iter().all(|one| one.from.len() == one.to.len()), "seed {seed}");
            cluster = report(cluster.completed(&planned));
            planned.moves.is_empty()
        });
        assert!(plans.is_some(), "seed {seed}");
    }
}

#[test]
fn a_new_broker_gets_its_bytes_with_few_more_copied() {
    for seed in 0..50 {
        let rng = Rng::seeded(seed);
        let sizes = Vec::from_iter((0..300).map(|_| rng.below(10).pow(3) * MB * 3 / 2));
        let before = cluster("aaaaaaa", &[("a", 300, 3, 6)])
            .reporting(|_| 100 * GB, |one| [sizes[one.index as usize], 0, 0]);
        let planned = plan(&before, &automatic(&before));
        let (after, mean) = (before.completed(&planned).bytes(), before.bytes().iter().sum::<u64>() / 7);
        assert!(after.iter().all(|bytes| bytes.abs_diff(mean) <= 5 * GB), "seed {seed}: {after:?}");
        let necessary: u64 = before.bytes().iter().map(|bytes| mean.saturating_sub(*bytes)).sum();
        assert!(planned.bytes() <= necessary * 12 / 10, "seed {seed}: {} for {necessary}", planned.bytes());
    }
}

#[test]
fn sizes_that_vary_within_the_band_move_nothing() {
    let rng = Rng::seeded(1);
    for _ in 0..20 {
        let sizes = Vec::from_iter((0..120).map(|_| GB / 2 + rng.below(GB / 4)));
        let before = cluster("abcabc", &[("a", 120, 3, 6)])
            .reporting(|_| 100 * GB, |one| [sizes[one.index as usize], MB, 0]);
        assert_eq!(plan(&before, &automatic(&before)).copies(), 0);
    }
}

/// Reports disks of 100 GB. Each has the partitions of the topic `a` with these indexes and GB.
fn disks(replicas: &[&[(i32, u64)]]) -> LoadReport {
    let disks = replicas.iter().map(|replicas| {
        let mut disk = DiskReport::default();
        replicas.iter().for_each(|(index, size)| disk.add(("a", *index), size * GB, [0; 2]));
        disk.free_bytes = 100 * GB - disk.used_bytes;
        disk
    });
    LoadReport { disks: disks.collect(), ..LoadReport::default() }
}

#[test]
fn another_broker_relieves_one_disk_if_a_replica_fits_on_one_of_its_own() {
    for (occupied, moved) in [(20, &[1][..]), (40, &[])] {
        let (mut before, mut own) =
            (cluster("aa", &[("a", 3, 1, 1)]), disks(&[&[(0, 50), (1, 45)], &[(2, 40)]]));
        assert_eq!(crate::relieve_disks(&mut own, &|_| Some(u64::MAX)), []);
        before.add_reports([(NodeId(1), own), (NodeId(2), disks(&[&[(9, occupied)][..]; 4]))]);
        let planned = plan(&before, &Goals { relieve: automatic(&before).relieve, ..Goals::default() });
        assert_eq!(Vec::from_iter(planned.moves.iter().map(|one| one.index)), moved);
        assert_eq!(planned.unrelieved.len(), 1 - moved.len());
    }
}

#[test]
fn a_cordoned_disk_needs_no_relief_and_offers_no_space() {
    let mut report = disks(&[&[(0, 69)], &[(1, 69)]]);
    assert!(report.space().fits(15 * GB, 15 * GB));
    report.disks[0].is_cordoned = true;
    assert!(!report.space().needs_relief() && !report.space().fits(15 * GB, 15 * GB));
}

#[test]
fn busy_replicas_are_exchanged_for_quiet_ones_if_the_bytes_are_even() {
    let rate = |one: &Partition| if one.index % 4 < 2 { 5 * MB } else { 0 };
    let before = cluster("aaaa", &[("a", 16, 1, 4)]).reporting(|_| 100 * GB, |one| [5 * GB, rate(one), 0]);
    let after = before.after(&automatic(&before));
    assert_eq!(after.totals("", |totals| (totals.bytes / GB, totals.write_rate / MB)), [(20, 10); 4]);
}

#[test]
fn only_the_replicas_of_an_offline_disk_leave_its_broker() {
    let mut before = cluster("aaa", &[]);
    before.partitions.extend([
        partition("a", 0, &[1, 2], &[2]),
        partition("a", 1, &[1, 2], &[2]),
        partition("a", 2, &[1], &[]),
    ]);
    let own = LoadReport { has_offline_disk: true, ..disks(&[&[(1, 5)]]) };
    before.add_reports((1..).map(NodeId).zip([own, disks(&[&[(0, 5), (1, 5)]]), disks(&[&[]])]));
    let planned =
        plan(&before, &Goals { replace_offline: nodes(&[1]), is_requested: true, ..Goals::default() });
    assert_eq!(planned.replicas, [&[3, 2][..], &[1, 2], &[1]].map(nodes::<crate::Nodes>));
    assert_eq!(
        (planned.moves[0].reason, planned.unplaced[0].obstacle),
        (Reason::FailedDisk, Obstacle::NoLeader)
    );
}

#[test]
fn tiered_replicas_are_evened_out_by_their_number() {
    let mut before = cluster("aa", &[("a", 6, 1, 2)]);
    let mut reports = [disks(&[&[(0, 10), (2, 10), (4, 10)]]), disks(&[&[(1, 1), (3, 1), (5, 1)]])];
    reports.iter_mut().for_each(|report| report.mark_tiered(&|_| true));
    before.add_reports((1..).map(NodeId).zip(reports));
    assert_eq!(plan(&before, &rebalance()).copies(), 0);
}

#[test]
fn small_replicas_do_not_make_up_for_a_large_one() {
    let load = |one: &Partition| if *one.topic == *"large" { [30 * GB, 30 * MB, 0] } else { [MB, 100, 0] };
    let before = cluster("aaaaaa", &[("large", 1, 3, 3), ("small", 24, 3, 6)]).reporting(|_| 100 * GB, load);
    let after = before.after(&rebalance());
    assert_eq!(after.totals("small", |totals| (totals.replicas, totals.preferred_leaders)), [(12, 4); 6]);
}

#[test]
fn a_copy_to_an_offline_disk_gets_another_destination_and_none_starts_from_one() {
    let mut before = cluster("aaaa", &[]);
    before.partitions.extend([partition("a", 0, &[3], &[3]), partition("a", 1, &[1, 2], &[2])]);
    before.partitions[0].target = Some(nodes(&[3, 1]));
    let offline = LoadReport { has_offline_disk: true, ..disks(&[&[]]) };
    before.add_reports((1..).map(NodeId).zip([offline.clone(), offline, disks(&[&[(0, 5)]]), disks(&[&[]])]));
    let planned = plan(&before, &Goals { replace_offline: nodes(&[1]), ..Goals::default() });
    assert!(!planned.replicas[0].contains(&NodeId(1)));
    assert_eq!(planned.unplaced[0].obstacle, Obstacle::UnknownSize);
}

#[test]
fn brokers_that_the_racks_keep_from_the_mean_tolerate_a_difference_until_a_balance_has_begun() {
    let mut before = cluster("aaaaaab", &[]);
    before
        .partitions
        .extend((0..24).map(|index| partition("a", index, &[1 + index % 6, 7], &[1 + index % 6, 7])));
    let before = before
        .reporting(|_| 100 * GB, |one| [if one.index % 6 == 0 { 3 * GB / 2 } else { 3 * GB / 4 }, 0, 0]);
    let copies =
        |continues_balance| plan(&before, &Goals { continues_balance, ..automatic(&before) }).copies();
    assert!(copies(false) == 0 && copies(true) > 0);
}
