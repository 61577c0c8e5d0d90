//! Takes a switch of the consensus backend from its preparation to the barrier, or cancels it. The state is in the image, so
//! the next active controller continues where this one has stopped.

use std::{sync::Arc, time::Duration};

use super::{ControllerServer, active_controller::ActiveController, controllers};
use crate::{
    controller::switch::Preparation,
    metadata::{
        ApplyResult, Command,
        switch::{Switch, SwitchStep},
    },
};

/// Each poll opens a connection to each voter. The metadata can change meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prepares each switch until this future is dropped.
pub(super) async fn run(server: &ControllerServer, controller: &ActiveController) {
    let mut applied = server.node.applied();
    loop {
        applied.borrow_and_update();
        if let Some(switch) = preparing(server) {
            prepare(server, controller, &switch).await;
            controller.switch_waits_for.lock().clear();
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}

fn preparing(server: &ControllerServer) -> Option<Arc<Switch>> {
    server.node.image().switch.clone().filter(|switch| switch.step == SwitchStep::Preparing)
}

/// Returns when the switch has changed in the image. A proposal that fails is decided again from new reports.
async fn prepare(server: &ControllerServer, controller: &ActiveController, switch: &Switch) {
    let clock = &server.node.runtime.clock;
    let started = clock.now();
    while preparing(server).as_deref() == Some(switch) {
        let preparation = poll(server, controller, switch).await;
        *controller.switch_waits_for.lock() = preparation.waiting_for().to_vec();
        if let Some(command) = preparation.command(switch, clock.now().since(started)) {
            let (backend, generation) = (&switch.target.backend, switch.target.number);
            match (server.log.propose(controller.epoch, command.to_entry()).await, &command) {
                (Ok((_, ApplyResult::Applied(_))), Command::CancelSwitch(cancel)) => {
                    tracing::warn!(%backend, generation, reason = %cancel.reason, "switch cancelled");
                }
                (Ok((_, ApplyResult::Applied(_))), _) => {
                    tracing::info!(%backend, generation, "switch prepared")
                }
                (result, _) => tracing::debug!(?result, command = command.name(), "switch not advanced"),
            }
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

async fn poll(server: &ControllerServer, controller: &ActiveController, switch: &Switch) -> Preparation {
    let reports = controllers::reports(server, &switch.target.voters).await;
    let preparation = Preparation::of(switch, &controllers::source_voters(server, controller), &reports);
    if !matches!(preparation, Preparation::Ready(_)) {
        return preparation;
    }
    // The reports describe the past: the target may have lost its quorum since the rehearsal.
    let node = &server.node;
    let confirmed =
        node.runtime.clock.timeout(node.config.timings.connect, server.log.confirm_target()).await;
    match confirmed.unwrap_or_else(|_| Err("no response in time".to_owned())) {
        Ok(()) => preparation,
        Err(error) => Preparation::Waiting(vec![format!("a quorum of {}: {error}", switch.target.backend)]),
    }
}
