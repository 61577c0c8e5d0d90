//! `make backends`: measures the consensus backends on this machine and writes the tables of `docs/performance.md`. Each
//! cluster has three nodes. Times are those that a client waits for a change of the metadata.
#![expect(clippy::disallowed_methods, reason = "benchmarks measure real time")]

mod evidence;
mod links;
mod load;
mod measures;
mod options;
mod prober;
mod switch;
mod table;

use std::{path::Path, process::ExitCode};

use quorate_tests::{backend::Backend, etcd::EtcdServer};

use options::{Options, USAGE};

/// A backend to measure.
pub(crate) struct Candidate {
    /// The value of `--consensus`, or `plugin` for raft-rs as a library.
    pub(crate) name: &'static str,
    /// Creates the configuration of a new cluster.
    pub(crate) new_cluster: Box<dyn Fn() -> Backend + Sync>,
    /// The plugin with this backend, for its size.
    pub(crate) library: String,
}

impl Candidate {
    fn new(name: &'static str, etcd: String, directory: &Path) -> Self {
        let library = format!("lib{}_library.so", if name == "plugin" { "raftrs" } else { name });
        let new_cluster: Box<dyn Fn() -> Backend + Sync> = match name {
            "raftrs" => Box::new(|| Backend::Raftrs),
            "openraft" => Box::new(|| Backend::Openraft),
            "etcd" => Box::new(move || Backend::etcd(&etcd)),
            _ => {
                let backend = Backend::library(directory, &library);
                Box::new(move || backend.clone())
            }
        };
        Self { name, new_cluster, library }
    }
}

fn main() -> ExitCode {
    let Some(options) = Options::parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::FAILURE;
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let etcd = EtcdServer::start();
    let candidates: Vec<Candidate> =
        options.backends.iter().map(|name| Candidate::new(name, etcd.address(), directory.path())).collect();
    let mut exit_code = ExitCode::SUCCESS;
    let mut report = |part: &str, table: table::Table| {
        println!("{table}");
        if options.writes_tables {
            table.write(part);
        }
        for row in table.rows.iter().filter(|row| !row.has_passed) {
            eprintln!("{part} has failed: {}", row.cells);
            exit_code = ExitCode::FAILURE;
        }
    };
    if options.includes("faults") {
        report("faults", measures::table(&candidates, &etcd.address()));
    }
    if options.includes("switch") && candidates.len() > 1 {
        report("switch", switch::table(&candidates, &options.partitions));
    }
    // Last, because the write-back of its records would disturb the other parts.
    if options.includes("load") {
        report("load", load::table(&candidates, options.load_time, options.is_together));
    }
    exit_code
}
