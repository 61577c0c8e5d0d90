//! `kafka-server-start`: runs a node that prints Kafka's messages when it is ready.

use std::{
    env,
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use clap::Parser;
use quorate_client::terminal::Printer;

use super::{SERVER_START, config_file, parse};
use crate::{
    commands::{args::ServerArgs, server},
    config::environment,
    node,
    process::exit::Failure,
};

/// Run a node. With -daemon as the first argument, it runs in the background and keeps this output.
#[derive(Debug, Parser)]
struct ServerStartArgs {
    /// The configuration file. Variables override it
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// A config that overrides the file and the variables; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

pub(super) fn run(args: &[OsString]) -> Result<(), Failure> {
    let daemon_args = args.strip_prefix(&[OsString::from("-daemon")]);
    let ServerStartArgs { file, overrides } = parse(SERVER_START, daemon_args.unwrap_or(args))?;
    let file = config_file(&file);
    let Some(args) = daemon_args else {
        let args = ServerArgs { file, overrides, as_kafka: true, ..ServerArgs::default() };
        return Printer::run(false, |out| server::run(&args, out));
    };
    let (_, config) = server::load(file.as_deref(), &overrides, environment())?;
    node::check(&config)?;
    let mut daemon = Command::new(env::current_exe().map_err(Failure::new)?);
    daemon.args(["tool", SERVER_START]).args(args).stdin(Stdio::null()).process_group(0);
    daemon.spawn().map(drop).map_err(|error| Failure::Failed(format!("cannot start the node: {error}")))
}
