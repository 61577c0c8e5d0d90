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
    Error, FailureCause,
    cluster::ClusterClient,
    terminal::{Printer, escape::escaped},
};

/// The cluster of a command of several steps, and the printer of their results.
pub(crate) struct Context<'a> {
    cluster: &'a mut ClusterClient,
    out: &'a mut Printer,
}

/// Runs a command on this thread, and prints its result.
///
/// # Errors
/// The error of the last attempt, as a sentence for the user.
pub fn run(command: &ClientCommand) -> Result<(), String> {
    let access = Access::of(command);
    // These print their JSON themselves, and none after a failure.
    let has_own_json =
        matches!(command, ClientCommand::Consume(_) | ClientCommand::Mirror(MirrorCommand::Status(_)));
    execute(&access, access.has_json() && !has_own_json, async |mut cluster, out| {
        let cx = &mut Context { cluster: &mut cluster, out };
        match command {
            ClientCommand::Topic(command) => topic::run(command, cx).await,
            ClientCommand::Produce(args) => produce::run(args, cluster, out).await,
            ClientCommand::Consume(args) => consume::run(args, cluster).await,
            ClientCommand::Group(command) => group::run(command, cx).await,
            ClientCommand::Transaction(command) => transaction::run(command, cx).await,
            ClientCommand::Broker(command) => broker::run(command, cx).await,
            ClientCommand::Rebalance(args) if args.status => reassign::balancer::status(cx).await,
            ClientCommand::Rebalance(args) if args.hold.is_some() || args.resume => {
                reassign::balancer::hold(args.hold, cx).await
            }
            ClientCommand::Rebalance(args) if args.cancel => reassign::cancel::run(&args.reassign, cx).await,
            ClientCommand::Rebalance(args) => reassign::rebalance(&args.reassign, cx).await,
            ClientCommand::User(command) => user::run(command, cx).await,
            ClientCommand::Acl(command) => acl::run(command, cx.cluster).await.map(|one| out.print(one)),
            ClientCommand::Quota(command) => quota::run(command, cx.cluster).await.map(|one| out.print(one)),
            ClientCommand::Migrate(args) => Box::pin(mirror::migrate(args, cx)).await,
            ClientCommand::Mirror(command) => Box::pin(mirror::run(command, cx)).await,
            ClientCommand::Feature(command) => feature::run(command, cx).await,
            ClientCommand::Doctor(_) => doctor::run(cluster, out).await,
        }
    })
}

/// As [`run`], for the commands below `quorate consensus`.
pub fn run_quorum(command: &QuorumCommand) -> Result<(), String> {
    block_on(&Access::of_quorum(command), async |cx| consensus::run(command, cx).await)
}

/// As [`run`], for `quorate consensus resume-cleanup`.
pub fn resume_cleanup(args: &ResumeCleanupArgs) -> Result<(), String> {
    let access = Access::of_resumed_cleanup(&args.cluster);
    block_on(&access, async |cx| consensus::resume_cleanup::run(args, cx).await)
}

/// As [`run`], for `quorate consensus set-voters`.
pub fn set_voters(args: &SetVotersArgs) -> Result<(), String> {
    let access = Access::of_set_voters(&args.cluster);
    block_on(&access, async |cx| consensus::set_voters::run(args, cx).await)
}

/// As [`run`], for the commands below `quorate config`.
pub fn run_config(command: &ConfigCommand) -> Result<(), String> {
    block_on(&Access::of_config(command), async |cx| configs::run(command, cx).await)
}

/// As [`run`], for the commands below `quorate token`.
pub fn run_token(command: &TokenCommand) -> Result<(), String> {
    block_on(&Access::of_token(command), async |cx| {
        token::run(command, cx.cluster).await.map(|output| cx.out.print(output))
    })
}

/// As [`run`], for the commands below `quorate profile`, which connect to no cluster.
pub fn run_profile(args: &ProfileArgs) -> Result<(), String> {
    Printer::run(args.json, |out| profile::run(&args.command, out)).map_err(escaped)
}

fn block_on(
    access: &Access,
    command: impl AsyncFnOnce(&mut Context<'_>) -> Result<(), Error>,
) -> Result<(), String> {
    execute(access, access.has_json(), async |mut cluster, out| {
        command(&mut Context { cluster: &mut cluster, out }).await
    })
}

fn execute(
    access: &Access,
    as_json: bool,
    command: impl AsyncFnOnce(ClusterClient, &mut Printer) -> Result<(), Error>,
) -> Result<(), String> {
    let tokio_runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let outcome = Printer::run(as_json, |out| {
        tokio_runtime.block_on(async { command(access.client(Runtime::real())?, out).await })
    });
    // Does not wait for the thread that reads standard input.
    tokio_runtime.shutdown_background();
    message_of(outcome)
}

/// A closed pipe is no failure, and the program reports other errors of its output at its end.
fn message_of(outcome: Result<(), Error>) -> Result<(), String> {
    // The message may contain text of other clients.
    outcome
        .or_else(|error| if error.kind == FailureCause::OutputClosed { Ok(()) } else { Err(escaped(error)) })
}

/// Prints all problems but the last, which is the command's error.
fn fail_with_last(mut problems: Vec<impl Into<Error> + std::fmt::Display>) -> Result<(), Error> {
    let last = problems.pop();
    problems.iter().for_each(|problem| errorln!("quorate: {problem}"));
    last.map_or(Ok(()), |last| Err(last.into()))
}
