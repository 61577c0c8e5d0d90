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

use quorate_client::terminal::output::with_json;

use self::args::ConsensusCommand;
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the command fails. The error contains the remedy.
pub(crate) fn run(command: &ConsensusCommand) -> Result<(), Failure> {
    match command {
        ConsensusCommand::Recover(args) => with_json(args.node.json, || recover::run(args)),
        ConsensusCommand::Restore(args) => with_json(args.json, || match &args.backup {
            Some(backup) if !args.from_bucket => restore::run(backup, args),
            _ => from_bucket::run(args),
        }),
        ConsensusCommand::Rejoin(args) => with_json(args.json, || rejoin::run(args)),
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
        ConsensusCommand::AcceptRestore(args) => with_json(args.json, || accept_restore::run(args)),
        #[cfg(not(feature = "etcd"))]
        ConsensusCommand::AcceptRestore(args) => with_json(args.json, || {
            Err(Failure::config("accept-restore needs the etcd backend, which this build does not contain"))
        }),
    }
}
