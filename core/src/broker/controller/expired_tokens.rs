//! Removes expired delegation tokens from the metadata. Logins check the expiry themselves.

use super::ControllerServer;
use crate::{
    ids::Epoch,
    metadata::{Command, configs::keys, security::RemoveExpiredTokens},
};

/// Checks the tokens until this future is dropped.
pub(super) async fn remove(server: &ControllerServer, epoch: Epoch) {
    let (node, clock) = (&server.node, &server.node.runtime.clock);
    let interval = node.value(keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS);
    loop {
        let now_ms = clock.wall_ms();
        let tokens = node.image().security.tokens.values().filter(|token| token.is_expired(now_ms)).count();
        if tokens > 0 {
            let command = Command::RemoveExpiredTokens(RemoveExpiredTokens { now_ms });
            match server.log.propose(epoch, command.to_entry()).await {
                Ok((index, _)) => tracing::info!(%index, tokens, "expired delegation tokens removed"),
                Err(error) => {
                    tracing::debug!(%error, "expired delegation tokens remain until the next check")
                }
            }
        }
        clock.sleep(interval).await;
    }
}
