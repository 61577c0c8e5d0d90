//! Creates the users of `quorate.first.users.file`, once in the life of a cluster.

use std::time::Duration;

use quorate_consensus::ProposeError;

use super::ControllerServer;
use crate::{
    ids::Epoch,
    metadata::{
        ApplyResult, Command,
        security::AlterUsers,
        version::{self, MetadataVersion},
    },
};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns when the users exist or the epoch is lost. Does nothing in a cluster of an earlier metadata version.
pub(super) async fn create(server: &ControllerServer, epoch: Epoch) {
    let node = &server.node;
    let users = node.security.first_users().clone();
    if users.is_empty() {
        return;
    }
    if node.image().security.has_first_users {
        tracing::info!(
            "quorate.first.users.file was applied earlier and has no effect: remove the key and the file"
        );
        return;
    }
    if let Err(reason) = version::require(&node.image(), MetadataVersion::Security) {
        tracing::warn!("the users of quorate.first.users.file are not created yet: {reason}");
        return;
    }
    let rng = node.runtime.rng.clone();
    let derive = move || Command::CreateFirstUsers(AlterUsers::new(users.credentials(&rng), &rng)).to_entry();
    let Some(entry) = node.runtime.tasks.run_blocking(derive).await else { return };
    while !node.image().security.has_first_users {
        match server.log.propose(epoch, entry.clone()).await {
            Ok((_, ApplyResult::Rejected(rejection))) if !node.image().security.has_first_users => {
                tracing::error!(%rejection, "the users of quorate.first.users.file cannot be created");
                return;
            }
            Ok(_) => {}
            Err(ProposeError::Unknown | ProposeError::Busy) => node.runtime.clock.sleep(RETRY_INTERVAL).await,
            Err(error) => {
                tracing::warn!(%error, "the users of quorate.first.users.file are left to the next controller");
                return;
            }
        }
    }
    let users = node.security.first_users();
    tracing::info!(?users, "created the users of quorate.first.users.file");
}
