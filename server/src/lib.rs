//! The program `quorate`: configuration, listeners, HTTP and command line around the broker. See `ARCHITECTURE.md`.
//!
//! Cargo compiles a library while it still generates the code of the dependencies, and a binary only afterwards.
#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

#[macro_use]
extern crate quorate_client;

mod audit;
mod backend;
mod commands;
mod config;
mod health;
mod http;
mod logging;
mod metrics;
mod network;
mod node;
mod process;

use std::process::ExitCode;

use quorate_client::{config::jaas_file, terminal::output};
use quorate_sasl::kerberos;

use process::{exit, heap};

/// Runs the command in the arguments of the process.
pub fn run() -> ExitCode {
    // Before the first thread starts.
    let environment = config::environment();
    kerberos::configure(&jaas_file::kerberos_options(&environment));
    heap::limit_arenas(&environment);
    let outcome = commands::run();
    logging::stop();
    let code = exit::report(outcome.and_then(|()| output::check().map_err(exit::Failure::Failed)));
    #[cfg(feature = "plugin")]
    quorate_consensus_plugin::exit_if_loaded(code);
    kerberos::exit_if_loaded(code);
    ExitCode::from(code)
}
