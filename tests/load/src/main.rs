//! A load generator for any Kafka cluster, and a bare server that shows the physical limits. Linux only.
//!
//! A run prints one JSON object. It retries only during its setup: afterwards an error code or a closed connection ends it
//! with status 1, so that no figure includes failed requests.
#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, reason = "measures real processes in real time")]

mod bulk;
mod cluster;
mod connection;
mod disk;
mod fetch;
mod frames;
mod latency;
mod limit;
mod options;
mod produce;
mod report;
mod share;
mod tls;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::options::Mode;

fn main() -> ExitCode {
    let Err(error) = run(&Mode::parse()) else { return ExitCode::SUCCESS };
    eprintln!("quorate-load: {error:#}");
    ExitCode::FAILURE
}

fn run(mode: &Mode) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    match mode {
        Mode::Latency(options) => latency::run(options)?.print(),
        Mode::Produce(options) => bulk::produce(options)?.print(),
        Mode::Fetch(options) => bulk::fetch(options)?.print(),
        Mode::Share(options) => share::run(options)?.print(),
        Mode::Disk(options) => disk::run(options)?.print(),
        Mode::Limit(options) => limit::serve(options),
    }
}
