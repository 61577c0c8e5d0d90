//! Runs the simulator with many seeds.
#![expect(clippy::disallowed_methods, reason = "environment variables choose the seeds")]

mod parallel;

use std::collections::BTreeSet;

use quorate_simulator::{Aim, Counts, Migration, Options, Report, Scenario, run};

/// Returns the seeds in a variable such as `SIMULATION_SEEDS=FIRST+COUNT`; `17+1` is seed 17 alone. With `SIMULATION_LOG`, the log lines
/// of all nodes are printed.
fn seeds(variable: &str, default: &str) -> std::ops::Range<u64> {
    if std::env::var_os("SIMULATION_LOG").is_some() {
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG);
        // Another test may have installed it.
        let _ = subscriber.without_time().with_ansi(false).try_init();
    }
    let text = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
    let (first, count) = text.split_once('+').expect("the seeds are FIRST+COUNT");
    let first: u64 = first.parse().expect("a number");
    first..first + count.parse::<u64>().expect("a number")
}

/// Returns the seeds in `variable`, or else a quarter of `SIMULATION_SEEDS`, which has this default.
fn quarter_of_seeds(variable: &str, default: &str) -> std::ops::Range<u64> {
    let all = seeds("SIMULATION_SEEDS", default);
    seeds(variable, &format!("{}+{}", all.start, (all.end - all.start).div_ceil(4)))
}

fn assert_no_violation(reports: &[Report], variable: &str) {
    let broken: Vec<u64> = reports.iter().filter(|one| one.violation.is_some()).map(|one| one.seed).collect();
    assert_eq!(broken, [0; 0], "REPRODUCE: {variable}=<seed>+1");
}

#[test]
fn no_invariant_is_violated_in_a_hundred_seeds() {
    let reports = parallel::map(seeds("SIMULATION_SEEDS", "0+100"), |seed| {
        let report = run(Options::of(seed));
        println!("{report}");
        report
    });
    assert_no_violation(&reports, "SIMULATION_SEEDS");
}

/// These runs have more clients, and take a quarter of `SIMULATION_SEEDS`. `SHARE_SEEDS=FIRST+COUNT` names them exactly.
#[test]
fn no_invariant_of_share_groups_is_violated() {
    let reports = parallel::map(quarter_of_seeds("SHARE_SEEDS", "0+48"), |seed| {
        let report = run(Options::of_share_groups(seed));
        println!("{:?} of {report}", share_counts(&report.counts));
        report
    });
    assert_no_violation(&reports, "SHARE_SEEDS");
    let counts: Vec<_> = reports.iter().map(|report| share_counts(&report.counts)).collect();
    let has_all = (0..6).all(|kind| counts.iter().any(|of_run| of_run[kind] > 0));
    assert!(has_all || counts.len() < 10, "{counts:?}");
}

fn share_counts(counts: &Counts) -> [u64; 6] {
    let Counts {
        accepted, dead_letters, share_resets, share_deletions, pruned_states, assigned_tasks, ..
    } = *counts;
    [accepted, dead_letters, share_resets, share_deletions, pruned_states, assigned_tasks]
}

#[test]
fn a_run_with_share_groups_is_repeatable_by_its_seed() {
    let reports = parallel::map([1001; 2].into_iter(), |seed| run(Options::of_share_groups(seed)));
    assert!(reports[0] == reports[1], "{}\n{}", reports[0], reports[1]);
}

/// These take a quarter of `SIMULATION_SEEDS`. `TIERED_SEEDS=FIRST+COUNT` names them exactly.
#[test]
fn no_invariant_of_tiered_storage_is_violated() {
    let reports = parallel::map(quarter_of_seeds("TIERED_SEEDS", "0+24"), |seed| {
        let report = run(Options::of_tiering(seed));
        println!("{:?} of {report}", tiering_counts(&report.counts));
        report
    });
    assert_no_violation(&reports, "TIERED_SEEDS");
    let counts: Vec<_> = reports.iter().map(|report| tiering_counts(&report.counts)).collect();
    let has_all = (0..8).all(|kind| counts.iter().any(|of_run| of_run[kind] > 0));
    assert!(has_all || counts.len() < 6, "{counts:?}");
}

fn tiering_counts(counts: &Counts) -> [u64; 8] {
    let Counts { segments, deleted_objects, removed_objects, remote_reads, remote_searches, .. } = *counts;
    let Counts { copied_tails, restored_partitions, restores, .. } = *counts;
    [
        segments,
        deleted_objects,
        removed_objects,
        remote_reads,
        remote_searches,
        copied_tails,
        restored_partitions,
        restores,
    ]
}

#[test]
fn a_run_with_tiered_storage_is_repeatable_by_its_seed() {
    let reports = parallel::map([3; 2].into_iter(), |seed| run(Options::of_tiering(seed)));
    assert!(reports[0] == reports[1], "{}\n{}", reports[0], reports[1]);
}

/// A run with a mirror is long, so these take a quarter of `SIMULATION_SEEDS`. `MIRROR_SEEDS=FIRST+COUNT` names them exactly.
#[test]
fn no_invariant_of_mirrors_is_violated() {
    let reports = parallel::map(quarter_of_seeds("MIRROR_SEEDS", "0+32"), |seed| {
        let report = run(Options::of_mirror(seed));
        println!("{:?} with {report}", Options::of_mirror(seed).migration);
        report
    });
    assert_no_violation(&reports, "MIRROR_SEEDS");
    if reports.len() >= Migration::ALL.len() {
        let events: BTreeSet<&str> =
            reports.iter().flat_map(|one| &one.mirror_events).map(String::as_str).collect();
        let missing: Vec<_> = MIRROR_EVENTS.iter().filter(|event| !events.contains(*event)).collect();
        assert!(missing.is_empty(), "no run has {missing:?}");
    }
}

/// The default seeds have a promotion, a failback and a return. `MOVE_SEEDS=FIRST+COUNT` runs others.
#[test]
fn a_share_group_that_moves_skips_no_record() {
    let reports = parallel::map(seeds("MOVE_SEEDS", "0+3"), |seed| {
        let report = run(Options { has_share_groups: true, ..Options::of_mirror(seed) });
        println!("{report}");
        report
    });
    assert_no_violation(&reports, "MOVE_SEEDS");
}

/// The states, halts and other events that a run of each migration has in all.
const MIRROR_EVENTS: [&str; 18] = [
    "mirroring",
    "stopped",
    "failing over",
    "promoted",
    "returning",
    "returned",
    "Diverged",
    "OtherCluster",
    "TopicRecreated",
    "TopicDeleted",
    "OldFormat",
    "Damaged",
    "MissedTombstones",
    "skipped",
    "raised epoch",
    "reused producer id",
    "copied ACLs",
    "killed operator",
];

#[test]
fn a_run_with_a_mirror_is_repeatable_by_its_seed() {
    // A failover with a failback, and a return, take all procedures.
    let mut reports =
        parallel::map([1001, 1001, 1002, 1002].into_iter(), |seed| run(Options::of_mirror(seed)));
    reports.sort_by_key(|report| report.seed);
    reports.chunks(2).for_each(|pair| assert!(pair[0] == pair[1], "{}\n{}", pair[0], pair[1]));
}

#[test]
fn a_run_is_repeatable_by_its_seed() {
    for seed in 1000..1004 {
        let (first, again) = (run(Options::of(seed)), run(Options::of(seed)));
        assert_eq!(first, again, "REPRODUCE: SIMULATION_SEEDS={seed}+1");
    }
}

/// Each producer must commit once after the faults in any run. The invariants mean little unless many more commit before.
#[test]
fn transactions_commit_during_faults() {
    let committed = |seed| run(Options { has_transactions: true, ..Options::of(seed) }).counts.transactions;
    let counts = parallel::map(2000..2010, committed);
    assert!(counts.iter().sum::<u64>() >= 200, "{counts:?}");
}

/// A run ends after its first aimed fault. The outcome of a race, or the role of a node, may take another seed.
#[test]
fn each_fault_occurs_at_its_step_of_a_switch() {
    let counts = parallel::map((30..).zip(Aim::all()), |(number, aim)| {
        let scenario = Some(Scenario::Switch(Some(aim)));
        let reports = (number * 101..).take(100).map(|seed| {
            run(Options { faulty_ms: 1, has_transactions: false, scenario, ..Options::of(seed) })
        });
        let mut reports = reports.inspect(|report| assert!(report.violation.is_none(), "{report}"));
        reports.find(|report| report.hits == [aim]).unwrap_or_else(|| panic!("{aim:?} never occurs")).counts
    });
    assert!(counts.iter().any(|counts| counts.late_commands > 0), "no command has met a barrier");
    assert!(counts.iter().map(|counts| counts.changes).sum::<u64>() >= 1000, "{counts:?}");
}

/// Damage needs complete replicas, which are rare among random faults.
#[test]
fn damaged_logs_are_repaired_without_destroying_an_intact_copy() {
    let scenario = Some(Scenario::DamagedLogs);
    let reports = parallel::map(2200..2210, |seed| run(Options { scenario, ..Options::of(seed) }));
    reports.iter().for_each(|report| assert!(report.violation.is_none(), "{report}"));
    let flips = reports.iter().flat_map(|report| &report.faults).filter(|(_, fault)| fault.ends_with(".log"));
    assert!(flips.count() >= 20);
}

/// `VOTER_SEEDS=FIRST+COUNT` runs other seeds of this scenario.
#[test]
fn emptied_voters_are_replaced_whenever_their_old_disks_return() {
    let scenario = Some(Scenario::EmptiedVoters);
    let reports =
        parallel::map(seeds("VOTER_SEEDS", "2300+4"), |seed| run(Options { scenario, ..Options::of(seed) }));
    let broken = reports.iter().filter(|one| one.violation.is_some()).inspect(|report| println!("{report}"));
    assert_eq!(Vec::from_iter(broken.map(|one| one.seed)), [0; 0], "REPRODUCE: VOTER_SEEDS=<seed>+1");
    for step in ["before the removal", "between the changes", "after the addition", "without a majority"] {
        let count = reports
            .iter()
            .flat_map(|report| &report.faults)
            .filter(|(_, fault)| fault.contains(step))
            .count();
        println!("{count} faults {step}");
        assert!(count > 0, "no fault {step}");
    }
}

/// A run loses its log only if its replicas become complete between the other faults.
#[test]
fn logs_are_recovered_and_old_voters_rejoin() {
    let scenario = Some(Scenario::Recovery);
    let reports = parallel::map(2100..2110, |seed| run(Options { scenario, ..Options::of(seed) }));
    reports.iter().for_each(|report| assert!(report.violation.is_none(), "{report}"));
    let counts: Vec<_> = reports.iter().map(|report| report.counts).collect();
    assert!(counts.iter().map(|counts| counts.recoveries).sum::<u64>() >= 5, "{counts:?}");
    assert!(counts.iter().any(|counts| counts.rejoins > 0), "{counts:?}");
}

/// Many commands of a tired operator fail. `OPERATOR_SEEDS=FIRST+COUNT` runs other seeds of this scenario.
#[test]
fn each_command_of_a_tired_operator_succeeds_sometimes() {
    let options = |seed| Options { scenario: Some(Scenario::TiredOperator(None)), ..Options::of(seed) };
    let reports = parallel::map(seeds("OPERATOR_SEEDS", "2200+10"), |seed| {
        let report = run(options(seed));
        println!("{report}");
        report
    });
    assert_no_violation(&reports, "OPERATOR_SEEDS");
    let counts = reports.iter().map(|report| {
        let Counts { recoveries, restores, acceptances, rejoins, rejections, failed_commands, .. } =
            report.counts;
        [recoveries, restores, acceptances, rejoins, rejections, failed_commands]
    });
    let counts: Vec<_> = counts.collect();
    assert!((0..6).all(|kind| counts.iter().any(|of_run| of_run[kind] > 0)), "{counts:?}");
    assert_eq!(run(options(reports[0].seed)), reports[0], "the run is not repeatable");
}
