//! The binary `quorate`: configuration, listeners, HTTP and command line around the broker. See `ARCHITECTURE.md`.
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

use quorate_client::terminal::output;

use process::exit;

/// The allocator of musl has one lock for all threads.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let outcome = commands::run();
    let code = exit::report(outcome.and_then(|()| output::check().map_err(exit::Failure::Failed)));
    #[cfg(feature = "plugin")]
    quorate_consensus_plugin::exit_if_loaded(code);
    ExitCode::from(code)
}
