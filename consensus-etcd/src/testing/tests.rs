//! The tests that run the simulation.

use super::{cluster::SimulatedCluster, model::PlantedBug, snapshots::LARGE_CHUNK_BYTES};

/// A runtime with simulated time.
pub(super) fn engine() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap()
}

/// Runs one seed. Returns a digest of all events.
fn run(seed: u64, planted: PlantedBug) -> Result<u64, String> {
    engine().block_on(async { SimulatedCluster::new(seed, planted).run().await })
}

fn seeds() -> u64 {
    #[expect(clippy::disallowed_methods, reason = "the environment sets the number of seeds")]
    std::env::var("SIMULATION_SEEDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .map_or(30, |seeds: u64| seeds / 10)
}

#[test]
fn no_entry_is_lost_repeated_or_reordered_by_random_faults() {
    for seed in 1..=seeds() {
        run(seed, PlantedBug::Nothing).unwrap_or_else(|reason| panic!("{reason}\nREPRODUCE: seed {seed}"));
    }
}

#[test]
fn two_runs_of_a_seed_are_equal() {
    for seed in [3, 7] {
        assert_eq!(run(seed, PlantedBug::Nothing), run(seed, PlantedBug::Nothing), "seed {seed}");
    }
}

/// The error of the first seed that finds a planted bug.
fn found(planted: PlantedBug, seeds: u64) -> String {
    let mut errors = (1..=seeds).filter_map(|seed| Some((seed, run(seed, planted).err()?)));
    let (seed, reason) =
        errors.next().unwrap_or_else(|| panic!("{planted:?} was not found in {seeds} seeds"));
    println!("{planted:?}: found by seed {seed}: {reason}");
    reason
}

#[test]
fn the_oracle_finds_a_transaction_that_does_not_compare_the_tail() {
    assert!(found(PlantedBug::NoTail, 60).contains("rewound"));
}

#[test]
fn the_oracle_finds_a_transaction_without_conditions() {
    found(PlantedBug::NoComparison, 20);
}

#[test]
fn every_node_with_newer_entries_stops_after_a_restore() {
    for seed in 1..=10 {
        let result =
            engine().block_on(async { SimulatedCluster::new(seed, PlantedBug::Nothing).run_restore().await });
        result.unwrap_or_else(|reason| panic!("{reason}\nREPRODUCE: seed {seed}"));
    }
}

#[test]
fn an_interrupted_snapshot_is_complete_or_absent_and_leaves_no_keys() {
    let mut steps = 0;
    loop {
        let step = steps + 1;
        let seed = 100 + step;
        let result = engine()
            .block_on(async { SimulatedCluster::new(seed, PlantedBug::Nothing).run_interrupted(step).await });
        match result.unwrap_or_else(|reason| panic!("step {step}: {reason}\nREPRODUCE: seed {seed}")) {
            true => steps = step,
            false => break,
        }
    }
    // Several chunks, the snapshot record, entries and older chunks.
    assert!(steps >= 8, "only {steps} steps");
}

#[test]
fn a_reader_behind_a_compaction_installs_the_snapshot_and_reports_no_missing_entry() {
    for seed in 1..=10 {
        let result = engine().block_on(async {
            SimulatedCluster::new(seed, PlantedBug::Nothing).run_reader_behind_compaction().await
        });
        result.unwrap_or_else(|reason| panic!("{reason}\nREPRODUCE: seed {seed}"));
    }
}

#[test]
fn a_large_snapshot_is_written_and_read_chunk_by_chunk() {
    let result = engine().block_on(async {
        SimulatedCluster::configured(1, PlantedBug::Nothing, |config| config.chunk_bytes = LARGE_CHUNK_BYTES)
            .run_large()
            .await
    });
    result.unwrap_or_else(|reason| panic!("{reason}"));
}
