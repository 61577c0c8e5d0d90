//! Tests of the simulator: each planted bug must be found by its own invariant, with only that one asserted, so that an
//! earlier failure cannot mask an ineffective assertion.
#![expect(clippy::disallowed_methods, reason = "an environment variable selects the bugs")]

mod parallel;

use std::{collections::BTreeMap, fs};

use quorate_simulator::{BUGS, Bug, Options, run};

/// The most seeds that are tried for a bug. Any change of timing in the broker changes which seeds find it. A bug that
/// needs more than a few belongs in `Scenario::revealing`.
const SEEDS: u64 = 1000;
/// The same for a bug of mirrors, whose runs are longer.
const MIRROR_SEEDS: u64 = 150;

/// Lines of a bug and the seed that is tried first. `UPDATE_SCENARIOS=1` writes the seeds that have found the bugs.
const KNOWN_SEEDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/planted-seeds.txt");

fn known_seeds() -> BTreeMap<String, u64> {
    let text = fs::read_to_string(KNOWN_SEEDS).expect(KNOWN_SEEDS);
    let entry =
        |line: &str| line.split_once(' ').and_then(|(bug, seed)| Some((bug.to_owned(), seed.parse().ok()?)));
    text.lines().map(|line| entry(line).expect(line)).collect()
}

/// Returns all bugs, or those in `PLANTED=A,B`.
fn wanted() -> Vec<(Bug, u32)> {
    let Ok(names) = std::env::var("PLANTED") else { return BUGS.to_vec() };
    let named = |name| {
        let bugs = Vec::from_iter(BUGS.iter().copied().filter(|(bug, _)| format!("{bug:?}") == name));
        assert!(!bugs.is_empty(), "'{name}' is no planted bug");
        bugs
    };
    names.split(',').flat_map(named).collect()
}

/// Returns the first run in which a bug violates its invariant.
fn find(bug: Bug, invariant: u32, known: Option<u64>) -> Option<Options> {
    let count = if Options::with(0, bug).world.migration().is_some() { MIRROR_SEEDS } else { SEEDS };
    let seeds = known.into_iter().chain((0..count).filter(|seed| Some(*seed) != known));
    let found = seeds.map(|seed| Options::with(seed, bug)).find(|options| {
        let violation = run(Options { only: Some(invariant), ..options.clone() }).violation;
        violation.is_some_and(|violation| violation.invariant == invariant)
    })?;
    println!("{bug:?} violates invariant {invariant} in seed {}", found.seed);
    Some(found)
}

#[test]
fn each_planted_bug_is_found_by_its_own_invariant() {
    let bugs = wanted().into_iter();
    let (mut missed, mut controls) = (Vec::new(), Vec::new());
    let mut seeds = known_seeds();
    let search = |(bug, invariant)| (bug, find(bug, invariant, seeds.get(&format!("{bug:?}")).copied()));
    for (bug, found) in parallel::map(bugs, search) {
        seeds.extend(found.as_ref().map(|options| (format!("{bug:?}"), options.seed)));
        match found.map(|options| Options { planted: None, ..options }) {
            None => missed.push(bug),
            Some(control) if controls.contains(&control) => {}
            Some(control) => controls.push(control),
        }
    }
    if std::env::var_os("UPDATE_SCENARIOS").is_some() {
        let lines: Vec<String> = seeds.iter().map(|(bug, seed)| format!("{bug} {seed}\n")).collect();
        fs::write(KNOWN_SEEDS, lines.concat()).expect(KNOWN_SEEDS);
    }
    assert!(missed.is_empty(), "not found in {SEEDS} seeds, or {MIRROR_SEEDS} with a mirror: {missed:?}");

    // A violation that the same run has without the bug proves nothing.
    for (control, report) in parallel::map(controls.into_iter(), |control| (control.clone(), run(control))) {
        assert!(report.violation.is_none(), "{control:?}: {report}");
    }
}
