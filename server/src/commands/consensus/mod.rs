//! `quorate consensus`: manages the controller quorum and the metadata log.

#[cfg(feature = "etcd")]
mod accept_restore;

use super::args::ConsensusCommand;
use crate::process::exit::Failure;

/// Runs the command.
///
/// # Errors
/// If the command fails. The error contains the remedy.
pub(crate) fn run(command: &ConsensusCommand) -> Result<(), Failure> {
    match command {
        ConsensusCommand::Quorum(command) => {
            quorate_client::commands::run_quorum(command).map_err(Failure::Failed)
        }
        #[cfg(feature = "etcd")]
        ConsensusCommand::AcceptRestore(args) => accept_restore::run(args),
        #[cfg(not(feature = "etcd"))]
        ConsensusCommand::AcceptRestore(_) => {
            Err(Failure::config("accept-restore needs the etcd backend, which this build does not contain"))
        }
    }
}
