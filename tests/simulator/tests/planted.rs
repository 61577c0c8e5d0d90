//! Tests of the simulator: each planted bug must be found by its own invariant, even if only that one is asserted, so that
//! an earlier failure cannot mask an ineffective assertion.
#![expect(clippy::disallowed_methods, reason = "an environment variable selects the bugs")]

use std::{
    sync::Mutex,
    thread::{self, available_parallelism},
};

use quorate_simulator::{BUGS, Bug, Options, run};

/// The most seeds that are tried for a bug. Most bugs need a few. The rarest need hundreds, and any change of timing in the
/// broker changes which seeds find them.
const SEEDS: u64 = 1000;

fn first(bug: Bug, only: Option<u32>, from: u64) -> Option<(u64, u32)> {
    (from..SEEDS).find_map(|seed| {
        let violation = run(Options { only, ..Options::with(seed, bug) }).violation?;
        Some((seed, violation.invariant))
    })
}

/// `PLANTED=name` tries one bug alone.
fn wanted(bug: Bug) -> bool {
    std::env::var("PLANTED").map_or(true, |names| names.split(',').any(|name| format!("{bug:?}") == name))
}

/// Returns whether the bug was found, and by its own invariant as well.
fn is_found(bug: Bug, invariant: u32) -> bool {
    let all = first(bug, None, 0);
    // The earlier seeds violate no invariant.
    let own = all.and_then(|(seed, _)| first(bug, Some(invariant), seed));
    // A violation that the same seed has without the bug proves nothing.
    let own = own
        .filter(|(seed, _)| run(Options { planted: None, ..Options::with(*seed, bug) }).violation.is_none());
    match (all, own) {
        (Some((seed, by)), Some((own_seed, _))) => {
            println!("{bug:?} -> seed {seed} -> invariant {by}; {invariant} alone: seed {own_seed}");
            true
        }
        _ => {
            println!("{bug:?} -> {all:?}; {invariant} alone: {own:?}");
            false
        }
    }
}

#[test]
fn each_planted_bug_is_found_by_its_own_invariant() {
    let left = Mutex::new(BUGS.iter().copied().filter(|(bug, _)| wanted(*bug)));
    let missed = Mutex::new(Vec::new());
    let next = || left.lock().expect("no thread panics").next();
    let try_bugs = || {
        while let Some((bug, invariant)) = next() {
            if !is_found(bug, invariant) {
                missed.lock().expect("no thread panics").push((bug, invariant));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..available_parallelism().map_or(1, usize::from) {
            scope.spawn(try_bugs);
        }
    });
    let missed = missed.into_inner().expect("no thread panics");
    assert!(missed.is_empty(), "not found in {SEEDS} seeds: {missed:?}");
}
