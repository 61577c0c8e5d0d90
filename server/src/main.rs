//! The binary `quorate`: configuration, listeners, HTTP and command line around the broker. See `ARCHITECTURE.md`.
#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

#[macro_use]
extern crate quorate_client;

mod backend;
mod cli;
mod config;
#[cfg(feature = "conformance")]
mod conformance;
mod connection_limits;
mod consensus;
mod descriptors;
mod dev;
mod duplicate_filter;
mod exec_child;
mod exit;
mod heap;
mod http;
mod http_client;
mod leader_tracker;
mod listener;
mod log_dirs;
mod logging;
mod metrics;
mod node;
mod parent_death;
mod peers;
#[cfg(feature = "plugin")]
mod plugin;
mod readiness;
mod readiness_log;
mod server;
mod suspension;
mod user;
mod version;
mod warnings;

use std::process::ExitCode;

use clap::Parser as _;
use quorate_client::terminal::output;

use cli::{Cli, Command};

/// The allocator of musl has one lock for all threads.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Dev(args) => dev::run(&args),
        Command::Server(args) => server::run(&args),
        Command::Client(command) => quorate_client::commands::run(&command).map_err(exit::Failure::Failed),
        Command::Consensus(command) => consensus::run(&command),
        Command::LogDirs(command) => log_dirs::run(&command),
        Command::Version(args) => {
            outputln!("{}", version::text(args.json));
            Ok(())
        }
        #[cfg(feature = "conformance")]
        Command::Conformance(args) => conformance::run(&args),
        #[cfg(feature = "conformance")]
        Command::ConformanceNode(args) => conformance::run_node(&args),
        Command::ExecChild(args) => Err(exec_child::run(&args)),
    };
    let code = exit::report(outcome.and_then(|()| output::check().map_err(exit::Failure::Failed)));
    #[cfg(feature = "plugin")]
    quorate_consensus_plugin::exit_if_loaded(code);
    ExitCode::from(code)
}
