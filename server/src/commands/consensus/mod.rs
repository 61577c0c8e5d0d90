//! `quorate consensus`: manages the controller quorum and the metadata log.

#[cfg(feature = "etcd")]
mod accept_restore;
pub(super) mod args;
mod bucket_losses;
mod from_bucket;
mod local_node;
mod lost_changes;
mod recover;
mod rejoin;
mod restore;
mod summary;

use quorate_client::terminal::Printer;

use self::args::ConsensusCommand;
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the command fails. The error contains the remedy.
pub(crate) fn run(command: &ConsensusCommand) -> Result<(), Failure> {
    match command {
        ConsensusCommand::Recover(args) => Printer::run(args.node.json, |out| recover::run(args, out)),
        ConsensusCommand::Restore(args) => Printer::run(args.json, |out| match &args.backup {
            Some(backup) if !args.from_bucket => restore::run(backup, args, out),
            _ => from_bucket::run(args, out),
        }),
        ConsensusCommand::Rejoin(args) => Printer::run(args.json, |out| rejoin::run(args, out)),
        ConsensusCommand::Quorum(command) => {
            quorate_client::commands::run_quorum(command).map_err(Failure::Failed)
        }
        ConsensusCommand::SetVoters(args) => {
            quorate_client::commands::set_voters(args).map_err(Failure::Failed)
        }
        ConsensusCommand::ResumeCleanup(args) => {
            quorate_client::commands::resume_cleanup(args).map_err(Failure::Failed)
        }
        #[cfg(feature = "etcd")]
        ConsensusCommand::AcceptRestore(args) => {
            Printer::run(args.json, |out| accept_restore::run(args, out))
        }
        #[cfg(not(feature = "etcd"))]
        ConsensusCommand::AcceptRestore(args) => Printer::run(args.json, |_| {
            Err(Failure::config("accept-restore needs the etcd backend, which this build does not contain"))
        }),
    }
}
