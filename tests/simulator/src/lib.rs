//! Deterministic simulation of a cluster in one thread, repeatable by its seed.
//!
//! Three nodes run the production code of log, partition, broker, controller and handlers with a simulated clock, disk
//! and network, and with a `memory` consensus backend for each generation of the metadata log. The seed chooses faults,
//! and sometimes a [`Scenario`], while clients produce and consume. The [`invariants`] are checked continuously,
//! and once more after all faults have been healed. A run with a [`Migration`] has two such clusters, and a mirror between them.
//! In a run with tiered storage the nodes share a simulated object store.

mod client;
mod cluster;
mod commands;
mod config;
mod expected;
mod faults;
pub mod invariants;
mod log_damage;
mod logs;
mod machine_faults;
mod mirrors;
mod node;
mod panics;
mod scenarios;
mod share_groups;
mod tiering;
mod topics;
mod witness;

use std::{collections::BTreeSet, fmt};

pub use invariants::Violation;
pub use mirrors::Migration;
pub use quorate_core::planted::{BUGS, Bug};
pub use scenarios::{Aim, Mistake, Scenario};

/// Options of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Seed of all random choices.
    pub seed: u64,
    /// Duration of the phase with faults, in milliseconds of simulated time.
    pub faulty_ms: u64,
    /// Adds transactional producers, and consumers with `read_committed`.
    pub has_transactions: bool,
    /// Adds share groups and a streams group; with a mirror, one share group.
    pub has_share_groups: bool,
    /// Adds an object store with faults, and tiers the topics.
    pub is_tiered: bool,
    /// Sequence of faults that alternates with the random ones.
    pub scenario: Option<Scenario>,
    /// Runs two clusters with a mirror, which ignore `faulty_ms`, `has_transactions` and `scenario`.
    pub migration: Option<Migration>,
    /// Bug to activate, which the run must find.
    pub planted: Option<Bug>,
    /// Asserts one invariant only.
    pub only: Option<u32>,
}

impl Options {
    #[must_use]
    pub fn of(seed: u64) -> Self {
        // No other choice has this modulus, so transactions meet all of them.
        let has_transactions = seed % 7 < 3;
        let scenario = Scenario::of_seed(seed);
        Self {
            seed,
            faulty_ms: 10_000,
            has_transactions,
            has_share_groups: false,
            is_tiered: false,
            scenario,
            migration: None,
            planted: None,
            only: None,
        }
    }

    /// Options of a run with a mirror.
    #[must_use]
    pub fn of_mirror(seed: u64) -> Self {
        Self { migration: Some(Migration::of_seed(seed)), ..Self::of(seed) }
    }

    /// Options of a run with share groups and a streams group.
    #[must_use]
    pub fn of_share_groups(seed: u64) -> Self {
        // Share groups depend on the leaders of partitions, and little on the metadata log.
        let scenario = match Scenario::of_seed(seed) {
            Some(Scenario::TiredOperator(_)) => Some(Scenario::DeposedLeader),
            Some(Scenario::Switch(_)) if seed.is_multiple_of(2) => Some(Scenario::DeposedLeader),
            Some(Scenario::EmptiedVoters) => Some(Scenario::UncleanElection),
            other => other,
        };
        Self { has_share_groups: true, scenario, ..Self::of(seed) }
    }

    /// Options of a run with tiered storage. Every other one has transactions, and some have share groups.
    #[must_use]
    pub fn of_tiering(seed: u64) -> Self {
        let (has_transactions, has_share_groups) = (seed.is_multiple_of(2), seed % 9 == 4);
        let scenario = Scenario::of_tiered_seed(seed);
        Self { is_tiered: true, has_transactions, has_share_groups, scenario, ..Self::of(seed) }
    }

    /// Options of a default run with a planted bug. It has transactions, share groups or tiered storage if the bug violates one of
    /// their invariants.
    #[must_use]
    pub fn with(seed: u64, bug: Bug) -> Self {
        let violates = |number: u32| BUGS.contains(&(bug, number));
        let is_tiered = invariants::OF_TIERING.into_iter().flatten().any(violates);
        let has_transactions = invariants::OF_TRANSACTIONS.into_iter().any(violates) || is_tiered;
        let has_share_groups = invariants::OF_SHARE_GROUPS.into_iter().any(violates);
        let (scenario, migration) = (Scenario::revealing(bug), Migration::revealing(bug));
        Self {
            planted: Some(bug),
            has_transactions,
            has_share_groups,
            is_tiered,
            scenario,
            migration,
            ..Self::of(seed)
        }
    }
}

/// Result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// Digest of all disk writes, network packets and changes of the bucket with their times.
    pub trace: u64,
    /// The first violation.
    pub violation: Option<Violation>,
    pub counts: Counts,
    /// Injected faults with their simulated time in milliseconds.
    pub faults: Vec<(u64, String)>,
    /// The faults that have occurred at their steps of a switch.
    pub hits: Vec<Aim>,
    /// The states, halts and interruptions that have occurred in a run with a mirror.
    pub mirror_events: BTreeSet<String>,
}

/// Number of events in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub faults: u64,
    pub crashes: u64,
    pub controllers: u64,
    /// Entries of the metadata log.
    pub entries: u64,
    /// Acknowledged records.
    pub acked: u64,
    /// Records whose outcome the producer does not know.
    pub unknown: u64,
    /// Acknowledged commits of the consumer group.
    pub commits: u64,
    /// Transactions whose commit was acknowledged.
    pub transactions: u64,
    /// Replicas that reassignments have removed.
    pub removed_replicas: u64,
    /// Metadata logs that have adopted an image.
    pub generations: u64,
    /// Acknowledged changes of configs in a run with switches.
    pub changes: u64,
    /// Commands that were committed after a barrier.
    pub late_commands: u64,
    /// Recoveries from a loss of the metadata log.
    pub recoveries: u64,
    /// Nodes that have rejoined after one.
    pub rejoins: u64,
    /// Generations that have served with the image of a backup.
    pub restores: u64,
    /// Runs of `accept-restore` that have prepared a generation.
    pub acceptances: u64,
    /// Commands that have failed, or were interrupted.
    pub failed_commands: u64,
    /// Nodes that a later generation has rejected.
    pub rejections: u64,
    /// Confirmed ACCEPTs of share groups.
    pub accepted: u64,
    /// Records in the dead-letter topic, without duplicates.
    pub dead_letters: u64,
    /// Start offsets of share groups that the operator has altered.
    pub share_resets: u64,
    /// Deletions of a share group, or of its offsets in a topic.
    pub share_deletions: u64,
    /// The highest log start offset of a share coordinator.
    pub pruned_states: u64,
    /// Active tasks that members of the streams group have got.
    pub assigned_tasks: u64,
    /// Segments that manifests have committed.
    pub segments: u64,
    /// Objects that leaders have deleted.
    pub deleted_objects: u64,
    /// Objects that controllers have deleted with their prefix.
    pub removed_objects: u64,
    /// Checked responses with batches that are only in the bucket.
    pub remote_reads: u64,
    /// Checked searches by time that have found such a batch.
    pub remote_searches: u64,
    /// Checks of a replica that has copied only the end of its log.
    pub copied_tails: u64,
    /// Partitions that have returned from the bucket after the deletion of their topic.
    pub restored_partitions: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts {
            faults,
            crashes,
            controllers,
            entries,
            acked,
            unknown,
            commits,
            transactions,
            removed_replicas,
            generations,
            ..
        } = self.counts;
        write!(f, "seed {}: {faults} faults, {crashes} crashes, {controllers} controllers, ", self.seed)?;
        write!(
            f,
            "{entries} entries, {acked} acked, {unknown} unknown, {commits} commits, {transactions} transactions, \
             {removed_replicas} replicas removed, {generations} new generations, trace {:016x}",
            self.trace
        )?;
        if let Some(violation) = &self.violation {
            for (at_ms, fault) in &self.faults {
                write!(f, "\n  {at_ms} ms: {fault}")?;
            }
            write!(f, "\n{violation}\nREPRODUCE: seed {}", self.seed)?;
        }
        Ok(())
    }
}

/// Runs a simulation on its own runtime.
///
/// # Panics
/// If the runtime cannot be created.
#[must_use]
pub fn run(options: Options) -> Report {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    invariants::assert_only(options.only);
    invariants::expect_mirrors(options.migration.is_some());
    quorate_core::planted::plant(options.planted);
    panics::watch();
    let mut report = runtime.block_on(async {
        if let Some(migration) = options.migration {
            return Box::pin(mirrors::run(options, migration)).await;
        }
        let mut cluster = cluster::SimulatedCluster::new(options);
        let violation = faults::run(&mut cluster, options).await.err();
        let (trace, counts) = (cluster.trace(), cluster.counts());
        let (faults, hits, mirror_events) = (cluster.faults, cluster.hits, BTreeSet::new());
        Report { seed: options.seed, trace, violation, counts, faults, hits, mirror_events }
    });
    report.violation = panics::violation().or(report.violation);
    quorate_core::planted::plant(None);
    invariants::assert_only(None);
    report
}
