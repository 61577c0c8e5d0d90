//! The context of the active controller's tasks for tiered storage.

use std::{sync::Arc, time::Duration};

use quorate_consensus::activation::ApplyProgress;

use crate::{
    broker::{bucket::Bucket, controller::ControllerServer, node::NodeContext},
    ids::Epoch,
    metadata::{ApplyResult, Command, tiered::TieredAction},
    runtime::watch,
};

/// Exists while this node is the active controller, and has a bucket.
pub(super) struct Context<'a> {
    pub(super) server: &'a Arc<ControllerServer>,
    pub(super) node: &'a NodeContext,
    pub(super) bucket: &'a Arc<Bucket>,
    /// The controller epoch.
    pub(super) epoch: Epoch,
}

impl Context<'_> {
    /// Returns true once the action is applied. After false, the image shows whether it is still needed.
    pub(super) async fn propose(&self, action: TieredAction) -> bool {
        self.propose_command(action.command()).await
    }

    /// As [`Context::propose`].
    pub(super) async fn propose_command(&self, command: Command) -> bool {
        let result = self.server.log.propose(self.epoch, command.to_entry()).await;
        let is_applied = matches!(result, Ok((_, ApplyResult::Applied(_))));
        if !is_applied {
            tracing::debug!(?result, "a change of tiered storage was not applied");
        }
        is_applied
    }

    /// Waits for the next image, for at most `timeout`.
    pub(super) async fn changed(&self, applied: &mut watch::Receiver<ApplyProgress>, timeout: Duration) {
        // The sender is a field of the node, so that the channel stays open.
        let _ = self.node.runtime.clock.timeout(timeout, applied.changed()).await;
    }
}
