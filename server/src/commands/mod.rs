//! The commands of the binary, each in a module.

mod args;
mod bucket;
mod chart;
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

use clap::{CommandFactory as _, Parser as _};
use quorate_client::terminal::{Printer, signals};

use self::args::{Cli, Command};
use crate::process::{decoder, exit::Failure};

/// Parses the command line, and runs its command.
pub(crate) fn run() -> Result<(), Failure> {
    signals::emulate_default_actions().map_err(Failure::new)?;
    chart::startup_probe()?;
    let command = Cli::parse().command;
    if chart::skips(&command)? {
        return Ok(());
    }
    match command {
        Command::Dev(args) => dev::run(&args),
        Command::Server(args) => Printer::run(args.json, |out| server::run(&args, out)),
        Command::Secure(args) => {
            Printer::run(args.issue.json, |out| secure::run(&args, out)).map_err(Failure::Failed)
        }
        Command::Certificate(command) => {
            Printer::run(command.issue().json, |out| secure::run_certificate(&command, out))
                .map_err(Failure::Failed)
        }
        Command::Client(command) => quorate_client::commands::run(&command).map_err(Failure::Failed),
        Command::Config(command) => quorate_client::commands::run_config(&command).map_err(Failure::Failed),
        Command::Token(command) => quorate_client::commands::run_token(&command).map_err(Failure::Failed),
        Command::Profile(args) => quorate_client::commands::run_profile(&args).map_err(Failure::Failed),
        Command::Consensus(command) => consensus::run(&command),
        Command::Bucket(command) => bucket::run(&command),
        Command::LogDirs(command) => log_dirs::run(&command),
        Command::DumpLog(args) => quorate_client::commands::dump_log(&args).map_err(Failure::Failed),
        Command::Health { caught_up, json } => Printer::run(json, |out| health::run(caught_up, out)),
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
        Command::DecodeRecords { parent } => decoder::run(parent),
        Command::Completion { shell } => {
            // The generators offer hidden commands too.
            let (all, mut script) = (Cli::command(), Vec::new());
            let shown = all.get_subcommands().filter(|command| !command.is_hide_set());
            clap_complete::generate(
                shell,
                &mut clap::Command::new("quorate").subcommands(shown),
                "quorate",
                &mut script,
            );
            quorate_client::terminal::output::write_unescaped(String::from_utf8_lossy(&script));
            Ok(())
        }
    }
}

/// Returns an executor on this thread, for a command that runs no node.
fn executor() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)
}
