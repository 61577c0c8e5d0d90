//! Runs the simulator with many seeds.
#![expect(clippy::disallowed_methods, reason = "environment variables choose the seeds")]

mod parallel;

use std::{env, process::Command};

use quorate_simulator::{
    Aim,
    Choice::{self, *},
    Counts, Gaps, Options, Report, Scenario, World, reduce, run,
};

/// Together they have every choice and path, and most of the pairs. `UPDATE_SCENARIOS=1` selects them from `SIMULATION_SEEDS`.
const FIXED_SEEDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/seeds.txt");
const FIXED_COUNT: usize = 80;
/// A run of so many seeds, such as `make simulate`, must have all pairs.
const SEEDS_FOR_ALL_PAIRS: usize = 500;
/// The runs for one missed pair.
const AIMED_RUNS_MAX: usize = 60;
/// The nodes of a run keep about 16 MB until the process ends.
const RUNS_PER_PROCESS: usize = 100;

/// Returns the run of `SIMULATION`, or those of `SIMULATION_SEEDS=FIRST+COUNT` with the choices of `SIMULATION_WITH`.
fn requested() -> Option<Vec<Options>> {
    if let Ok(text) = env::var("SIMULATION") {
        return Some(text.lines().map(|line| line.parse().expect("SIMULATION")).collect());
    }
    let wanted =
        World::parse_choices(&env::var("SIMULATION_WITH").unwrap_or_default()).expect("SIMULATION_WITH");
    let seeds = env::var("SIMULATION_SEEDS").ok();
    assert!(seeds.is_some() || wanted.is_empty(), "SIMULATION_WITH needs SIMULATION_SEEDS=FIRST+COUNT");
    let seeds = seeds?;
    let (first, count) = seeds.split_once('+').expect("the seeds are FIRST+COUNT");
    let seeds = (first.parse().expect("a number")..).take(count.parse().expect("a number"));
    Some(seeds.map(|seed| Options::draw(seed, &wanted)).collect())
}

/// Prints each report, and at the end the reduction of the first failure.
fn run_all(runs: impl IntoIterator<Item = Options, IntoIter: Send>) -> Vec<Report> {
    let prints_log = env::var_os("SIMULATION_LOG").is_some();
    let reports = parallel::map(runs.into_iter(), |options| {
        let report = run(Options { prints_log, ..options });
        println!("{report}");
        report
    });
    let failed = Vec::from_iter(reports.iter().filter(|report| report.violation.is_some()));
    if let Some(first) =
        failed.first().filter(|_| !prints_log && env::var_os("SIMULATION_UNREDUCED").is_none())
    {
        println!("reduced to {}", reduce(Report::clone(first)));
    }
    assert_eq!(Vec::from_iter(failed.iter().map(|report| report.options.seed)), [0; 0]);
    reports
}

/// As [`run_all`], in child processes if the runs are many. It skips those that have passed in the output `SIMULATION_RESUME`.
fn run_many(mut runs: Vec<Options>) -> Vec<Report> {
    let earlier =
        env::var("SIMULATION_RESUME").map(|path| std::fs::read_to_string(path).expect("SIMULATION_RESUME"));
    let mut reports = Report::read_passed(&earlier.unwrap_or_default());
    reports.retain(|report| runs.extract_if(.., |options| *options == report.options).count() > 0);
    if runs.len() <= RUNS_PER_PROCESS {
        return [reports, run_all(runs)].concat();
    }
    for chunk in runs.chunks(RUNS_PER_PROCESS) {
        let mut child = Command::new(env::current_exe().expect("this program"));
        child.args(["no_invariant", "--nocapture"]).env_remove("UPDATE_SCENARIOS");
        let lines = String::from_iter(chunk.iter().map(|options| format!("{options}\n")));
        let output = child.env("SIMULATION", lines).output().expect("a child process");
        let printed = String::from_utf8_lossy(&output.stdout);
        println!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        reports.extend(Report::read_passed(&printed));
    }
    runs.retain(|options| reports.iter().all(|report| report.options != *options));
    assert_eq!(Vec::from_iter(runs.iter().map(|options| options.seed)), [0; 0], "these seeds have failed");
    reports
}

fn run_focused(seeds: std::ops::Range<u64>, wanted: Choice) -> Vec<Report> {
    run_all(seeds.map(|seed| Options::focused(seed, &[wanted])))
}

#[test]
fn no_invariant_is_violated() {
    let fixed = std::fs::read_to_string(FIXED_SEEDS).expect(FIXED_SEEDS);
    let fixed = fixed.split_whitespace().map(|seed| Options::draw(seed.parse().expect("a seed"), &[]));
    let mut reports = run_many(requested().unwrap_or_else(|| fixed.collect()));
    assert!(!reports.is_empty(), "no seed was requested");
    if env::var_os("UPDATE_SCENARIOS").is_some() && reports.len() > FIXED_COUNT {
        let is_replayed =
            |report: &Report| report.options.world == Options::draw(report.options.seed, &[]).world;
        assert!(reports.iter().all(is_replayed), "a fixed seed draws its whole world: unset SIMULATION_WITH");
        let seeds = Gaps::cover(&reports, FIXED_COUNT).into_iter().map(|seed| format!("{seed}\n"));
        std::fs::write(FIXED_SEEDS, String::from_iter(seeds)).expect(FIXED_SEEDS);
    }
    if reports.len() >= SEEDS_FOR_ALL_PAIRS {
        // A pair that chance has missed gets a world of its own, so that only one which cannot occur fails the test.
        let aimed = |(seed, (one, other))| Options {
            world: World::draw(seed, &[one, other], |choice| matches!(choice, Disks(_))),
            ..Options::draw(seed, &[])
        };
        for _ in 0..AIMED_RUNS_MAX {
            let first = reports.iter().map(|report| report.options.seed + 1).max().unwrap_or(0);
            reports.extend(run_many((first..).zip(Gaps::of(&reports).pairs).map(aimed).collect()));
        }
    }
    let gaps = Gaps::of(&reports);
    if reports.len() >= FIXED_COUNT {
        println!("{gaps}");
    }
    assert!(reports.len() < SEEDS_FOR_ALL_PAIRS || gaps == Gaps::default());
    let Gaps { choices, paths, .. } = gaps;
    assert!(
        requested().is_some() || (choices.is_empty() && paths.is_empty()),
        "no fixed seed has {choices:?} or {paths:?}"
    );
}

#[test]
fn the_text_of_a_run_is_read_back_and_a_damaged_one_is_refused() {
    for seed in 0..300 {
        let events = (seed % 3 > 0).then(|| Vec::from_iter((0..seed % 5).map(|event| event * seed)));
        let options = Options { events, ..Options::draw(seed, &[]) };
        let mut text = options.to_string();
        assert_eq!(text.parse().as_ref(), Ok(&options));
        assert_eq!(format!(" {}\r", text.replace(' ', " \t")).parse(), Ok(options));
        text.insert(seed as usize * 7 % text.len(), '\u{e9}');
        assert!(text.parse::<Options>().is_err_and(|error| error.contains('\u{e9}')), "{text}");
    }
}

#[test]
fn a_seed_alone_draws_its_world_and_excluded_choices_are_refused() {
    assert_eq!("17".parse(), Ok(Options::draw(17, &[])));
    for (text, reason) in [("1 Store Raftrs", "only one"), ("1 Brokers(1) DataLosses", "a sole replica")] {
        assert!(text.parse::<Options>().is_err_and(|error| error.contains(reason)), "{text}");
    }
}

#[test]
fn a_run_is_repeatable_by_its_text() {
    let wanted = [
        Raftrs,
        Raftrs,
        Store,
        Tiers,
        ShareGroups,
        Mirror(quorate_simulator::Migration::Return),
        Plays(Scenario::TiredOperator(None)),
    ];
    let runs = (1000..).zip(wanted).map(|(seed, wanted)| Options::draw(seed, &[wanted]));
    parallel::map(runs, |options| {
        let (again, first) = (run(options.to_string().parse().expect("its own text")), run(options));
        assert!(first == again, "{first}\n{again}");
        let read = Report::read_passed(&format!("test ... {first}\n"))
            .pop()
            .map(|one| (one.options, one.met, one.paths));
        assert_eq!(read, Some((first.options, first.met, first.paths)));
    });
}

#[test]
fn a_failure_is_reduced_to_the_events_that_matter() {
    let runs = (0..50).map(|seed| Options {
        only: Some(13),
        ..Options::with(seed, quorate_simulator::Bug::BrokerEpochStays)
    });
    let failed = runs
        .map(run)
        .find(|report| report.violation.is_some() && report.events.len() > 3)
        .expect("a failure");
    let reduced = reduce(failed.clone());
    assert!(reduced.violation.is_some() && reduced.events.len() <= 2, "{reduced}");
    assert!(reduced.options.world.choices().count() < failed.options.world.choices().count(), "{reduced}");
}

/// Each producer must commit once after the faults in any run. The invariants mean little unless many more commit before.
#[test]
fn transactions_commit_during_faults() {
    let counts =
        Vec::from_iter(run_focused(2000..2010, Transactions).iter().map(|report| report.counts.transactions));
    assert!(counts.iter().sum::<u64>() >= 200, "{counts:?}");
}

/// A run ends after its first aimed fault. The outcome of a race, or the role of a node, may take another seed.
#[test]
fn each_fault_occurs_at_its_step_of_a_switch() {
    let counts = parallel::map((30..).zip(Aim::all()), |(number, aim)| {
        let wanted = [Plays(Scenario::Switch(Some(aim)))];
        let reports = (number * 101..)
            .take(100)
            .map(|seed| run(Options { faulty_ms: 1, ..Options::focused(seed, &wanted) }));
        let mut reports = reports.inspect(|report| assert!(report.violation.is_none(), "{report}"));
        reports.find(|report| report.hits == [aim]).unwrap_or_else(|| panic!("{aim:?} never occurs")).counts
    });
    assert!(counts.iter().any(|counts| counts.late_commands > 0), "no command has met a barrier");
    assert!(counts.iter().map(|counts| counts.changes).sum::<u64>() >= 1000, "{counts:?}");
}

/// Damage needs complete replicas, which are rare among random faults.
#[test]
fn damaged_logs_are_repaired_without_destroying_an_intact_copy() {
    let reports = run_focused(2200..2210, Plays(Scenario::DamagedLogs));
    let flips = reports.iter().flat_map(|report| &report.faults).filter(|(_, fault)| fault.ends_with(".log"));
    assert!(flips.count() >= 20);
}

#[test]
fn emptied_voters_are_replaced_whenever_their_old_disks_return() {
    let reports = run_focused(2300..2320, Plays(Scenario::EmptiedVoters));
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
    let reports = run_focused(2100..2110, Plays(Scenario::Recovery));
    let counts: Vec<_> = reports.iter().map(|report| report.counts).collect();
    assert!(counts.iter().map(|counts| counts.recoveries).sum::<u64>() >= 5, "{counts:?}");
    assert!(counts.iter().any(|counts| counts.rejoins > 0), "{counts:?}");
}

/// Many commands of a tired operator fail.
#[test]
fn each_command_of_a_tired_operator_succeeds_sometimes() {
    let runs = (2200..2240).zip([Memory, Store].into_iter().cycle());
    let reports = run_all(
        runs.map(|(seed, backend)| Options::focused(seed, &[Plays(Scenario::TiredOperator(None)), backend])),
    );
    let counts = reports.iter().map(|report| {
        let Counts { recoveries, restores, acceptances, rejoins, rejections, failed_commands, .. } =
            report.counts;
        [recoveries, restores, acceptances, rejoins, rejections, failed_commands]
    });
    let counts: Vec<_> = counts.collect();
    assert!((0..6).all(|kind| counts.iter().any(|of_run| of_run[kind] > 0)), "{counts:?}");
}
