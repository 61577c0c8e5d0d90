//! `make backends`: measures the consensus backends on this machine and writes the table of `docs/choosing-a-backend.md`. Each
//! cluster has three nodes. Times are those that a client waits for a change of the metadata.
#![expect(clippy::disallowed_methods, reason = "benchmarks measure real time")]

mod links;
mod measures;
mod prober;
mod table;

use quorate_tests::{
    backend::{Backend, built_library},
    etcd::EtcdServer,
};

use measures::Measured;

/// A backend to measure.
pub(crate) struct Candidate {
    /// The value of `--consensus`.
    pub(crate) name: &'static str,
    /// Creates the configuration of a new cluster.
    pub(crate) new_cluster: Box<dyn Fn() -> Backend>,
    /// The plugin with this backend, for its size.
    pub(crate) library: &'static str,
}

fn main() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let etcd = EtcdServer::start();
    let address = etcd.address();
    let library = Backend::library(directory.path(), "libraftrs_library.so");
    let candidates = [
        Candidate {
            name: "raftrs",
            new_cluster: Box::new(|| Backend::Raftrs),
            library: "libraftrs_library.so",
        },
        Candidate {
            name: "openraft",
            new_cluster: Box::new(|| Backend::Openraft),
            library: "libopenraft_library.so",
        },
        Candidate {
            name: "etcd",
            new_cluster: Box::new(move || Backend::etcd(&address)),
            library: "libetcd_library.so",
        },
        Candidate {
            name: "plugin (raft-rs as a library)",
            new_cluster: Box::new(move || library.clone()),
            library: "libraftrs_library.so",
        },
    ];
    let selected: Vec<String> = std::env::args().skip(1).collect();
    let mut rows = Vec::new();
    for candidate in &candidates {
        if selected.is_empty() || selected.iter().any(|name| name == candidate.name) {
            let measured = Measured::of(candidate, &etcd.address());
            println!("{}", table::row(candidate.name, &measured, &built_library(candidate.library)));
            rows.push(table::row(candidate.name, &measured, &built_library(candidate.library)));
        }
    }
    if selected.is_empty() {
        table::write(&rows);
    }
}
