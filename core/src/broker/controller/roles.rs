//! Turns the leader events of the backend into the role of this node, and publishes the location of the active controller.

use std::sync::Arc;

use quorate_consensus::activation::{LeaderKnown, Role, RoleChanges};

use super::{ControllerServer, driver};
use crate::broker::node::ControllerLocation;

/// Performs each role of this node until the next one begins.
pub(crate) async fn follow(server: Arc<ControllerServer>) {
    let mut roles = RoleChanges::new(server.log.consensus.leader_events(), server.node.applied());
    let mut next = roles.next().await;
    while let Some(role) = next {
        let stopping = server.node.runtime.tasks.clone();
        let work = perform(&server, role);
        next = tokio::select! { biased;
            () = stopping.stopping() => None,
            role = roles.next() => role,
            () = work => None,
        };
    }
    server.node.controller_location.send_replace(ControllerLocation::Unknown);
}

/// Never returns: the next role ends this one.
async fn perform(server: &Arc<ControllerServer>, role: Role) {
    match role {
        Role::Leading(leading) => {
            let epoch = leading.epoch();
            server.node.has_caught_up.send_replace(true);
            driver::lead(server, leading).await;
            // Without an active controller in this epoch, another epoch must begin.
            server.log.consensus.resign(epoch).await;
        }
        Role::Following(known) => {
            server.node.controller_location.send_replace(remote_controller(server, &known));
            if !server.node.config.roles.broker {
                catch_up(server).await;
            }
        }
        Role::Leaderless => {
            server.node.controller_location.send_replace(ControllerLocation::Unknown);
        }
    }
    std::future::pending::<()>().await;
}

/// Lets a standby controller verify passwords and authorize requests once it has applied the entries that it knows to be committed.
async fn catch_up(server: &ControllerServer) {
    let (committed, mut applied) = (server.log.consensus.status().committed, server.node.applied());
    if applied.wait_for(|applied| applied.index >= committed).await.is_ok() {
        server.node.has_caught_up.send_replace(true);
    }
}

fn remote_controller(server: &ControllerServer, known: &LeaderKnown) -> ControllerLocation {
    let image = server.node.image();
    let registered = image.controller.as_ref().filter(|controller| controller.epoch == known.epoch());
    match registered {
        Some(controller) => ControllerLocation::Remote {
            epoch: controller.epoch,
            node: controller.node,
            endpoint: format!("{}:{}", controller.host, controller.port),
        },
        // The image has reached a later epoch, whose leader event follows.
        None => ControllerLocation::Unknown,
    }
}
