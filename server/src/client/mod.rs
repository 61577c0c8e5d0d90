//! `quorate topic`, `group`, `broker`, `rebalance`, `produce`, `consume`, `doctor` and the `quorate consensus` commands
//! for a running cluster: small Kafka clients, so that a cluster can be tried without installing another one.

mod broker;
mod broker_configs;
mod change;
mod cluster_client;
mod consensus_status;
mod consume;
mod describe_quorum;
mod disks;
mod doctor;
mod error_text;
mod group;
mod input_lines;
mod list_offsets;
mod partitioner;
mod produce;
mod reassign;
mod table;
mod topic;
mod voters;

use std::future::Future;

use quorate_consensus::runtime::Runtime;

use crate::{
    cli::{
        AddVoterArgs, BrokerCommand, ClusterArgs, ConsumeArgs, DoctorArgs, GroupCommand, ProduceArgs,
        RebalanceArgs, RemoveVoterArgs, TopicCommand,
    },
    escape::escaped,
    exit::Failure,
};

/// Creates, lists, describes or deletes topics.
///
/// # Errors
/// The error of the last attempt, as a sentence for the user.
pub(crate) fn topic(command: &TopicCommand) -> Result<(), Failure> {
    run(|runtime| topic::run(command, runtime))
}

/// Lists, describes or deletes consumer groups, or resets their offsets.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn group(command: &GroupCommand) -> Result<(), Failure> {
    run(|runtime| group::run(command, runtime))
}

/// Drains or unregisters a broker.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn broker(command: &BrokerCommand) -> Result<(), Failure> {
    run(|runtime| broker::run(command, runtime))
}

/// Spreads the replicas over the brokers, or cancels their moves.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn rebalance(args: &RebalanceArgs) -> Result<(), Failure> {
    match args.cancel {
        true => run(|runtime| reassign::cancel::run(&args.reassign, runtime)),
        false => run(|runtime| reassign::run(reassign::Goal::Rebalance, &args.reassign, runtime)),
    }
}

/// Writes records.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn produce(args: &ProduceArgs) -> Result<(), Failure> {
    run(|runtime| produce::run(args, runtime))
}

/// Reads records.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn consume(args: &ConsumeArgs) -> Result<(), Failure> {
    run(|runtime| consume::run(args, runtime))
}

/// Tests a cluster.
///
/// # Errors
/// Names the check that has failed.
pub(crate) fn doctor(args: &DoctorArgs) -> Result<(), Failure> {
    run(|runtime| doctor::run(args, runtime))
}

/// Adds a node to the voters.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn add_voter(args: &AddVoterArgs) -> Result<(), Failure> {
    run(|runtime| voters::add(args, runtime))
}

/// Removes a voter.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn remove_voter(args: &RemoveVoterArgs) -> Result<(), Failure> {
    run(|runtime| voters::remove(args, runtime))
}

/// Describes the controller quorum.
///
/// # Errors
/// As [`topic()`].
pub(crate) fn consensus_status(cluster: &ClusterArgs) -> Result<(), Failure> {
    run(|runtime| consensus_status::run(cluster, runtime))
}

fn run<F: Future<Output = Result<(), String>>>(command: impl FnOnce(Runtime) -> F) -> Result<(), Failure> {
    let tokio_runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let outcome = tokio_runtime.block_on(async { command(Runtime::real()).await });
    // Does not wait for the thread that reads standard input.
    tokio_runtime.shutdown_background();
    // The message may contain text of other clients.
    outcome.map_err(|problem| Failure::Failed(escaped(problem)))
}
