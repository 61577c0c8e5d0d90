//! Runs the [`Balancer`](crate::controller::balancer::Balancer), and the demotions of slow disks.

use std::{net::Ipv4Addr, time::Duration};

use quorate_consensus::ProposeError;
use quorate_protocol::apis::ApiKey;

use super::{ControllerServer, active_controller::ActiveController};
use crate::{
    broker::node::NodeContext,
    ids::NodeId,
    metadata::{
        ApplyResult, Command, CommandOutput, Image,
        balancer::{self, BalancerStatus, Settings},
    },
    planner::Placer,
    security::{Principal, audit::Event},
};

const TICK_MAX: Duration = Duration::from_millis(500);
const PROPOSE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The user of automatic steps in the audit log.
const USER: &str = "quorate-balancer";

impl ControllerServer {
    /// Returns `None` unless this node is the active controller.
    pub(crate) fn balancer_status(&self) -> Option<BalancerStatus> {
        let (controller, clock) = (self.active.load_full()?, &self.node.runtime.clock);
        Some(controller.balancer.lock().status(&self.node.image(), clock.now(), clock.wall_ms()))
    }

    /// Returns the brokers for new partitions, with their loads.
    pub(super) fn placer(&self, controller: &ActiveController) -> Placer {
        self.node.count(|tally| controller.balancer.lock().placer(tally, self.node.runtime.clock.now()))
    }

    async fn await_tick(&self) {
        let pause = TICK_MAX.min(Settings::of(&self.node.image()).interval / 2);
        self.node.runtime.clock.sleep(pause).await;
    }

    /// Proposes until the result is known, so that no earlier attempt is applied later. Returns `None` if the epoch is lost.
    async fn settle(&self, controller: &ActiveController, command: &Command) -> Option<ApplyResult> {
        loop {
            match self.log.propose(controller.epoch, command.to_entry()).await {
                Ok((_, result)) => return Some(result),
                Err(ProposeError::Unknown | ProposeError::Busy) => {
                    self.node.runtime.clock.sleep(PROPOSE_RETRY_INTERVAL).await;
                }
                Err(error) => {
                    tracing::debug!(%error, command = command.name(), "a step of the balancer is not proposed");
                    return None;
                }
            }
        }
    }
}

impl NodeContext {
    /// Writes a step of the balancer to the log and to the audit log.
    pub(in crate::broker) fn record_balancer_step(&self, api: ApiKey, description: &str) {
        tracing::info!("{description}");
        let event = Event::Change { principal: &Principal::user(USER), api, description };
        self.security.audit(Ipv4Addr::LOCALHOST.into(), event);
    }
}

/// Runs until this future is dropped.
pub(super) async fn move_replicas(server: &ControllerServer, controller: &ActiveController) {
    let (node, clock) = (&server.node, &server.node.runtime.clock);
    let mut logged = Vec::new();
    loop {
        server.await_tick().await;
        let ended = balancer::remove_ended(&node.image());
        if let Some(command) = ended {
            server.settle(controller, &command).await;
        }
        let planning =
            node.count(|tally| controller.balancer.lock().observe(tally, clock.now(), clock.wall_ms()));
        if let Some(planning) = planning
            && let Some(mut planned) = node.runtime.tasks.run_blocking(|| planning.run()).await
        {
            let updates = std::mem::take(&mut planned.updates);
            controller.balancer.lock().accept(planned, clock.now());
            for command in updates {
                server.settle(controller, &command).await;
            }
            // The brokers may have changed meanwhile.
            continue;
        }
        let (blockers, has_queued_moves) = {
            let balancer = controller.balancer.lock();
            (Vec::from_iter(balancer.blockers()), balancer.has_queued_moves())
        };
        blockers.iter().filter(|one| !logged.contains(*one)).for_each(|one| tracing::warn!("{}", one.text));
        logged = blockers;
        if has_queued_moves {
            start_moves(server, controller).await;
        }
    }
}

async fn start_moves(server: &ControllerServer, controller: &ActiveController) -> Option<()> {
    let (node, _turn) = (&server.node, controller.reassigning.write().await);
    let mut batch = controller.balancer.lock().take_due(&node.image(), node.runtime.clock.now());
    if batch.is_empty() {
        return None;
    }
    // After these entries, the image has every earlier request of an operator, also one that has timed out.
    let marks = batch.marks(&node.image());
    for command in marks {
        server.settle(controller, &command).await?;
    }
    let image = node.image_arc();
    let command = batch.reassignments(&image);
    if batch.is_empty() || !controller.balancer.lock().is_plan_valid(&image, node.runtime.clock.wall_ms()) {
        return None;
    }
    let ApplyResult::Applied(CommandOutput::Reassigned(results)) =
        server.settle(controller, &command).await?
    else {
        return None;
    };
    for (one, _) in batch.moves().zip(results).filter(|(_, result)| result.is_ok()) {
        let [from, to] =
            [&one.from, &one.to].map(|nodes| Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(","));
        let (topic, index, reason, bytes) =
            (&one.topic, one.index, one.reason.name(), one.bytes().unwrap_or(0));
        let description =
            format!("the balancer moves {topic}-{index} from {from} to {to}: {reason}, {bytes} bytes");
        server.node.record_balancer_step(ApiKey::ALTER_PARTITION_REASSIGNMENTS, &description);
    }
    Some(())
}

/// Runs until this future is dropped.
pub(super) async fn demote_slow_disks(server: &ControllerServer, controller: &ActiveController) {
    loop {
        server.await_tick().await;
        let (image, clock) = (server.node.image_arc(), &server.node.runtime.clock);
        let is_enabled = may_demote(&image, controller, clock.wall_ms());
        let changes = controller.slow_disks.lock().decide(&image, is_enabled, clock.now());
        if changes.is_empty()
            || server.settle(controller, &balancer::set_demotions(&image, &changes)).await.is_none()
        {
            continue;
        }
        for (node, time) in changes {
            let description = match time {
                Some(time) => {
                    format!("the balancer demotes broker {node}: its syncs take {} ms", time.as_millis())
                }
                None => format!("the balancer ends the demotion of broker {node}"),
            };
            server.node.record_balancer_step(ApiKey::ELECT_LEADERS, &description);
        }
    }
}

/// A broker that waits for a safe shutdown needs the demoted one in its ISRs.
fn may_demote(image: &Image, controller: &ActiveController, wall_ms: i64) -> bool {
    balancer::is_enabled(image, wall_ms) && !controller.deferred_shutdowns.lock().is_any_waiting(image)
}
