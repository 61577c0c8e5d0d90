//! The commands of the binary, each in a module.

mod args;
#[cfg(feature = "conformance")]
mod conformance;
mod consensus;
mod dev;
mod exec_child;
mod health;
mod log_dirs;
mod secure;
mod server;
mod tool;
mod version;

use clap::Parser as _;
use quorate_client::terminal::signals;

use self::args::{Cli, Command};
use crate::process::exit::Failure;

/// Parses the command line, and runs its command.
pub(crate) fn run() -> Result<(), Failure> {
    signals::emulate_default_actions().map_err(Failure::new)?;
    match Cli::parse().command {
        Command::Dev(args) => dev::run(&args),
        Command::Server(args) => server::run(&args),
        Command::Secure(args) => secure::run(&args).map_err(Failure::Failed),
        Command::Certificate(command) => secure::run_certificate(&command).map_err(Failure::Failed),
        Command::Client(command) => quorate_client::commands::run(&command).map_err(Failure::Failed),
        Command::Consensus(command) => consensus::run(&command),
        Command::LogDirs(command) => log_dirs::run(&command),
        Command::Health { caught_up } => health::run(caught_up),
        Command::Tool(args) => tool::run(&args),
        Command::Version(args) => {
            outputln!("{}", version::text(args.json));
            Ok(())
        }
        #[cfg(feature = "conformance")]
        Command::Conformance(args) => conformance::run(&args),
        #[cfg(feature = "conformance")]
        Command::ConformanceNode(args) => conformance::run_node(&args),
        Command::ExecChild(args) => Err(exec_child::run(&args)),
    }
}
