//! The commands of `quorate` for a running cluster, so that it can be used without installing another client.

pub mod args;
mod broker;
mod consensus;
mod consume;
mod doctor;
mod group;
mod produce;
mod reassign;
mod topic;

use quorate_consensus::runtime::Runtime;

use self::{
    args::{ClientCommand, QuorumCommand},
    reassign::Goal,
};
use crate::terminal::escape::escaped;

/// Runs a command on this thread, and prints its result.
///
/// # Errors
/// The error of the last attempt, as a sentence for the user.
pub fn run(command: &ClientCommand) -> Result<(), String> {
    block_on(async |runtime| match command {
        ClientCommand::Topic(command) => topic::run(command, runtime).await,
        ClientCommand::Produce(args) => produce::run(args, runtime).await,
        ClientCommand::Consume(args) => consume::run(args, runtime).await,
        ClientCommand::Group(command) => group::run(command, runtime).await,
        ClientCommand::Broker(command) => broker::run(command, runtime).await,
        ClientCommand::Rebalance(args) if args.cancel => reassign::cancel::run(&args.reassign, runtime).await,
        ClientCommand::Rebalance(args) => reassign::run(Goal::Rebalance, &args.reassign, runtime).await,
        ClientCommand::Doctor(args) => doctor::run(args, runtime).await,
    })
}

/// As [`run`], for the commands below `quorate consensus`.
pub fn run_quorum(command: &QuorumCommand) -> Result<(), String> {
    block_on(async |runtime| consensus::run(command, runtime).await)
}

fn block_on(command: impl AsyncFnOnce(Runtime) -> Result<(), String>) -> Result<(), String> {
    let tokio_runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let outcome = tokio_runtime.block_on(async { command(Runtime::real()).await });
    // Does not wait for the thread that reads standard input.
    tokio_runtime.shutdown_background();
    // The message may contain text of other clients.
    outcome.map_err(escaped)
}
