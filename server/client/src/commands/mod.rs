//! The commands of `quorate` for a running cluster, so that it can be used without installing another client.

mod accept_loss;
mod access;
mod acl;
mod adopt;
pub mod args;
mod broker;
mod can_stop;
mod configs;
mod consensus;
mod consume;
mod cordon;
mod doctor;
mod dump_log;
mod feature;
mod group;
mod mirror;
mod partitions;
mod produce;
mod profile;
mod quota;
mod reassign;
mod restore_topic;
mod token;
mod tools;
mod topic;
mod topic_tiers;
mod transaction;
mod user;

use quorate_consensus::runtime::Runtime;

use self::{
    access::Access,
    args::{
        ClientCommand, ConfigCommand, MirrorCommand, ProfileArgs, QuorumCommand, ResumeCleanupArgs,
        SetVotersArgs, TokenCommand,
    },
};
pub use self::{
    dump_log::dump_log,
    tools::{run_tool, tool_names},
};
use crate::{
    cluster::ClusterClient,
    terminal::{escape::escaped, output::with_json},
};

/// Runs a command on this thread, and prints its result.
///
/// # Errors
/// The error of the last attempt, as a sentence for the user.
pub fn run(command: &ClientCommand) -> Result<(), String> {
    let access = Access::of(command);
    // These print their JSON themselves, and none after a failure.
    let has_own_json =
        matches!(command, ClientCommand::Consume(_) | ClientCommand::Mirror(MirrorCommand::Status(_)));
    execute(&access, access.has_json() && !has_own_json, async |cluster| match command {
        ClientCommand::Topic(command) => topic::run(command, cluster).await,
        ClientCommand::Produce(args) => produce::run(args, cluster).await,
        ClientCommand::Consume(args) => consume::run(args, cluster).await,
        ClientCommand::Group(command) => group::run(command, cluster).await,
        ClientCommand::Transaction(command) => transaction::run(command, cluster).await,
        ClientCommand::Broker(command) => broker::run(command, cluster).await,
        ClientCommand::Rebalance(args) if args.cancel => reassign::cancel::run(&args.reassign, cluster).await,
        ClientCommand::Rebalance(args) => reassign::rebalance(&args.reassign, cluster).await,
        ClientCommand::User(command) => user::run(command, cluster).await,
        ClientCommand::Acl(command) => acl::run(command, cluster).await,
        ClientCommand::Quota(command) => quota::run(command, cluster).await,
        ClientCommand::Migrate(args) => Box::pin(mirror::migrate(args, cluster)).await,
        ClientCommand::Mirror(command) => Box::pin(mirror::run(command, cluster)).await,
        ClientCommand::Feature(command) => feature::run(command, cluster).await,
        ClientCommand::Doctor(_) => doctor::run(cluster).await,
    })
}

/// As [`run`], for the commands below `quorate consensus`.
pub fn run_quorum(command: &QuorumCommand) -> Result<(), String> {
    block_on(&Access::of_quorum(command), async |cluster| consensus::run(command, cluster).await)
}

/// As [`run`], for `quorate consensus resume-cleanup`.
pub fn resume_cleanup(args: &ResumeCleanupArgs) -> Result<(), String> {
    let access = Access::of_resumed_cleanup(&args.cluster);
    block_on(&access, async |cluster| consensus::resume_cleanup::run(args, cluster).await)
}

/// As [`run`], for `quorate consensus set-voters`.
pub fn set_voters(args: &SetVotersArgs) -> Result<(), String> {
    let access = Access::of_set_voters(&args.cluster);
    block_on(&access, async |cluster| consensus::set_voters::run(args, cluster).await)
}

/// As [`run`], for the commands below `quorate config`.
pub fn run_config(command: &ConfigCommand) -> Result<(), String> {
    block_on(&Access::of_config(command), async |cluster| configs::run(command, cluster).await)
}

/// As [`run`], for the commands below `quorate token`.
pub fn run_token(command: &TokenCommand) -> Result<(), String> {
    block_on(&Access::of_token(command), async |cluster| token::run(command, cluster).await)
}

/// As [`run`], for the commands below `quorate profile`, which connect to no cluster.
pub fn run_profile(args: &ProfileArgs) -> Result<(), String> {
    with_json(args.json, || profile::run(&args.command)).map_err(escaped)
}

fn block_on(
    access: &Access<'_>,
    command: impl AsyncFnOnce(ClusterClient) -> Result<(), String>,
) -> Result<(), String> {
    execute(access, access.has_json(), command)
}

fn execute(
    access: &Access<'_>,
    as_json: bool,
    command: impl AsyncFnOnce(ClusterClient) -> Result<(), String>,
) -> Result<(), String> {
    let tokio_runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let outcome = with_json(as_json, || {
        tokio_runtime.block_on(async { command(access.client(Runtime::real())?).await })
    });
    // Does not wait for the thread that reads standard input.
    tokio_runtime.shutdown_background();
    // The message may contain text of other clients.
    outcome.map_err(escaped)
}
