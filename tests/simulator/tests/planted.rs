//! Tests of the simulator: each planted bug must be found by its own invariant, with only that one asserted, so that an
//! earlier failure cannot mask an ineffective assertion.
#![expect(clippy::disallowed_methods, reason = "an environment variable selects the bugs")]

mod parallel;

use quorate_simulator::{BUGS, Bug, Options, run};

/// The most seeds that are tried for a bug. Any change of timing in the broker changes which seeds find it. A bug that
/// needs more than a few belongs in `Scenario::revealing`.
const SEEDS: u64 = 1000;

/// `PLANTED=name` tries one bug alone.
fn wanted(bug: Bug) -> bool {
    std::env::var("PLANTED").map_or(true, |names| names.split(',').any(|name| format!("{bug:?}") == name))
}

/// Returns the first run in which a bug violates its invariant.
fn find(bug: Bug, invariant: u32) -> Option<Options> {
    let found = (0..SEEDS).map(|seed| Options::with(seed, bug)).find(|options| {
        let violation = run(Options { only: Some(invariant), ..*options }).violation;
        violation.is_some_and(|violation| violation.invariant == invariant)
    })?;
    println!("{bug:?} violates invariant {invariant} in seed {}", found.seed);
    Some(found)
}

#[test]
fn each_planted_bug_is_found_by_its_own_invariant() {
    let bugs = BUGS.iter().copied().filter(|(bug, _)| wanted(*bug));
    let (mut missed, mut controls) = (Vec::new(), Vec::new());
    for (bug, found) in parallel::map(bugs, |(bug, invariant)| (bug, find(bug, invariant))) {
        match found.map(|options| Options { planted: None, ..options }) {
            None => missed.push(bug),
            Some(control) if controls.contains(&control) => {}
            Some(control) => controls.push(control),
        }
    }
    assert!(missed.is_empty(), "not found in {SEEDS} seeds: {missed:?}");

    // A violation that the same run has without the bug proves nothing.
    for (control, report) in parallel::map(controls.into_iter(), |control| (control, run(control))) {
        assert!(report.violation.is_none(), "{control:?}: {report}");
    }
}
