//! Deterministic simulation of a cluster in one thread, repeatable by its seed.
//!
//! The nodes run the production code of log, partition, broker, controller and handlers with a simulated clock, disk, network
//! and object store. The seed draws their [`World`], and then its faults, while clients produce and consume. The [`invariants`]
//! are checked continuously, and once more after all faults have been healed.

mod client;
mod cluster;
mod commands;
mod config;
mod coverage;
mod expected;
mod faults;
pub mod invariants;
mod log_damage;
mod logs;
mod losses;
mod machine_faults;
mod mirrors;
mod node;
mod options;
mod panics;
mod report;
mod scenarios;
mod share_groups;
mod tiering;
mod topics;
mod topology;
mod witness;
mod world;

use std::sync::Arc;

use quorate_consensus::runtime::Clock;
use tracing_subscriber::layer::SubscriberExt as _;

pub use coverage::Gaps;
pub use invariants::Violation;
pub use mirrors::Migration;
pub use options::{Options, reduce};
pub use quorate_core::planted::{BUGS, Bug};
pub use report::{Counts, Report};
pub use scenarios::{Aim, Mistake, Scenario};
pub use world::{Choice, World};

/// Runs a simulation on its own runtime.
///
/// # Panics
/// If the runtime cannot be created.
#[must_use]
pub fn run(options: Options) -> Report {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    invariants::assert_only(options.only);
    invariants::expect_mirrors(options.world.migration().is_some());
    quorate_core::planted::begin_at(config::held_version(&options.world));
    quorate_core::planted::plant(options.planted);
    panics::watch();
    let paths = Arc::default();
    let mut report = runtime.block_on(async {
        let reader = coverage::LogReader {
            paths: Arc::clone(&paths),
            clock: options.prints_log.then(|| Clock::simulated(0).0),
        };
        let _subscribed = tracing::subscriber::set_default(tracing_subscriber::registry().with(reader));
        if let Some(migration) = options.world.migration() {
            return Box::pin(mirrors::run(options, migration)).await;
        }
        let mut cluster = cluster::SimulatedCluster::new(&options);
        let violation = faults::run(&mut cluster, options.faulty_ms).await.err();
        cluster.report(options, violation)
    });
    report.paths.append(&mut paths.lock());
    for (command, _) in coverage::EFFECTS.iter().filter(|(_, effect)| !report.paths.contains(*effect)) {
        report.met.remove(command);
    }
    report.violation = panics::violation().or(report.violation);
    quorate_core::planted::plant(None);
    invariants::assert_only(None);
    report
}
