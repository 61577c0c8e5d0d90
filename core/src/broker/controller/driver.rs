//! Runs the active controller: performs the decisions of [`crate::controller`] while this node leads the metadata log. It
//! requires a [`Leading`] token and ends with the leadership.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use futures_util::future::join_all;
use quorate_consensus::{
    ProposeError,
    activation::{ApplyProgress, Leading},
};

use super::{
    ControllerServer, active_controller::ActiveController, balancer, expired_tokens, first_users, mirrors,
    offline_partitions, switch_driver, tiering, upgrade,
};
use crate::{
    broker::node::{ControllerLocation, NodeContext},
    controller::{self, Decision, Demotions, Liveness, balancer::Balancer},
    ids::{BrokerEpoch, Epoch, LogIndex, NodeId},
    metadata::{
        ApplyResult, Command, Image,
        balancer::NEW_CLUSTER,
        command::{BootstrapCluster, ConfigEntry, FeatureLevel},
        configs::{self, keys},
        version::{self, MetadataVersion},
    },
    runtime::{Moment, watch},
};

/// Pause before a proposal that found a full queue, or whose result is unknown, is repeated.
const PROPOSE_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Pause before each connection attempt of a probe, in ms: the listener of a process that exits may outlive its connections
/// for a moment.
const PROBE_DELAYS_MS: [u64; 5] = [0, 10, 20, 40, 80];

/// Kafka's `metadata.version` of 4.1, the newest whose schemas are implemented. Clients derive the cluster's features
/// from it.
const METADATA_VERSION: u32 = 27;
/// Kafka's `kraft.version` is 1 where voters can be changed (KIP-853); here the backend decides about that.
const KRAFT_VERSION: u32 = 0;

/// Ends the controller role of this node when dropped.
struct ControllerRole<'a>(&'a ControllerServer);

impl Drop for ControllerRole<'_> {
    fn drop(&mut self) {
        self.0.active.store(None);
        self.0.node.controller_location.send_replace(ControllerLocation::Unknown);
    }
}

/// Leads until the epoch is lost or this future is dropped: registers the active controller, bootstraps a new cluster, then
/// serves requests and decides.
pub(crate) async fn lead(server: &Arc<ControllerServer>, leading: Leading) {
    let node = &server.node;
    let epoch = leading.epoch();
    let (host, port) = server.listener.clone();
    let opening = controller::controller_up(&leading, node.id(), node.incarnation, &host, port);
    let is_open = |image: &Image| image.controller.as_ref().is_some_and(|active| active.epoch == epoch);
    if !propose_until_applied(server, epoch, &opening, is_open).await {
        return;
    }
    if !node.is_image_loaded() && !node.value(keys::QUORATE_CLUSTER_CREATE_ENABLE) {
        tracing::error!("{}", node.founding_problem().unwrap_or_default());
        return std::future::pending().await;
    }
    let is_bootstrapped = |image: &Image| image.bootstrap.is_some();
    if !is_bootstrapped(&node.image())
        && !propose_until_applied(server, epoch, &bootstrap(&server.node), is_bootstrapped).await
    {
        return;
    }
    // Brokers may log in to each other as these users, so no broker registers or is unfenced before.
    first_users::create(server, epoch).await;
    tracing::info!(controller_epoch = %epoch, "this node is the active controller");
    let liveness = Liveness::new(node.runtime.clock.now(), node.config.timings.session);
    let balancer = Balancer::new(liveness.since, node.value(keys::AUTO_LEADER_REBALANCE_ENABLE));
    let controller = Arc::new(ActiveController::new(epoch, liveness, balancer));
    let _role = ControllerRole(server);
    server.active.store(Some(controller.clone()));
    node.controller_location.send_replace(ControllerLocation::Local { epoch });
    tokio::select! { biased;
        () = decide_until_lost(server, &controller) => {}
        () = upgrade::run(server, epoch) => {}
        () = switch_driver::run(server, &controller) => {}
        () = expired_tokens::remove(server, epoch) => {}
        () = mirrors::run(server, &controller) => {}
        () = tiering::run(server, epoch) => {}
        () = balancer::move_replicas(server, &controller) => {}
        () = balancer::demote_slow_disks(server, &controller) => {}
        () = offline_partitions::log_changes(server) => {}
    }
}

/// Proposes a command until `is_applied` holds for the image. False if the epoch is lost.
async fn propose_until_applied(
    server: &Arc<ControllerServer>,
    epoch: Epoch,
    command: &Command,
    is_applied: impl Fn(&Image) -> bool,
) -> bool {
    loop {
        match server.log.propose(epoch, command.to_entry()).await {
            Ok((index, outcome)) => {
                if is_applied(&server.node.image()) {
                    return true;
                }
                let command = command.name();
                tracing::error!(
                    controller_epoch = %epoch,
                    %index,
                    ?outcome,
                    command,
                    "controller start-up failed"
                );
                return false;
            }
            Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => return false,
            Err(ProposeError::TooLarge) => {
                let command = command.name();
                tracing::error!(command, "controller start-up failed: command too large for the backend");
                return false;
            }
            Err(ProposeError::Unknown | ProposeError::Busy) => {
                if is_applied(&server.node.image()) {
                    return true;
                }
                server.node.runtime.clock.sleep(PROPOSE_RETRY_INTERVAL).await;
            }
        }
    }
}

/// The command that bootstraps a new cluster.
fn bootstrap(node: &NodeContext) -> Command {
    let config = &node.config.bootstrap;
    let features = [
        ("metadata.version", METADATA_VERSION),
        ("kraft.version", KRAFT_VERSION),
        version::GROUP_VERSION,
        version::MIRROR_VERSION,
        version::SHARE_VERSION,
        version::STREAMS_VERSION,
        version::TRANSACTION_VERSION,
        (version::FEATURE, MetadataVersion::LATEST.level()),
    ];
    let feature = |(name, level): (&str, u32)| FeatureLevel { name: name.to_owned(), level };
    let entry = |(name, value): (&String, &String)| ConfigEntry { name: name.clone(), value: value.clone() };
    // The log of the first generation has the cluster's id.
    let cluster = uuid::Uuid::from_bytes(node.image().log_id.0);
    let is_known = |(name, _): &(&String, &String)| configs::broker_key(name).is_ok();
    let new_cluster = ConfigEntry { name: NEW_CLUSTER.to_owned(), value: String::new() };
    Command::BootstrapCluster(BootstrapCluster {
        cluster: Some(cluster.into()),
        generation: 1,
        durability: config.durability.into(),
        features: features.into_iter().map(feature).collect(),
        defaults: config.defaults.iter().filter(is_known).map(entry).chain([new_cluster]).collect(),
    })
}

async fn decide_until_lost(server: &Arc<ControllerServer>, controller: &Arc<ActiveController>) {
    let node = &server.node;
    let clock = &node.runtime.clock;
    let mut applied = node.applied();
    let mut rebalance_at = clock.now().plus(node.config.timings.rebalance);
    let rebalances = node.value(keys::AUTO_LEADER_REBALANCE_ENABLE);
    let mut settled = None;
    loop {
        applied.borrow_and_update();
        let now = clock.now();
        let rebalance = rebalances && now >= rebalance_at;
        let image = node.image_arc();
        let mut decision = controller::decide_sessions(&image, &controller.liveness.lock(), now);
        decision.commands.extend(elections(node, controller, rebalance, &mut settled));
        if now >= rebalance_at && !decision.has_more_elections() {
            rebalance_at = now.plus(node.config.timings.rebalance);
        }
        probe_all(server, controller, &image, &decision.probe);
        if decision.step_down {
            tracing::warn!(
                controller_epoch = %controller.epoch,
                "too few brokers send heartbeats to this controller: it resigns once"
            );
            server.log.consensus.resign(controller.epoch).await;
            return;
        }
        if !decision.commands.is_empty() {
            if !perform(server, controller.epoch, &decision).await {
                return;
            }
            continue;
        }
        wait(&server.node, controller, &mut applied, decision.next.unwrap_or(rebalance_at).min(rebalance_at))
            .await;
    }
}

/// Returns the elections that are due. `settled` has the inputs of the last search that has found none.
fn elections(
    node: &NodeContext,
    controller: &ActiveController,
    rebalance: bool,
    settled: &mut Option<(LogIndex, u64, Demotions)>,
) -> Vec<Command> {
    let image = node.image_arc();
    let demotions = Demotions::of(&image, &controller.liveness.lock());
    if !node.count(|tally| demotions.may_elect(tally, rebalance)) {
        return Vec::new();
    }
    let full = controller.full_disks.lock();
    let inputs = (image.index, full.version, demotions);
    if !rebalance && settled.as_ref() == Some(&inputs) {
        return Vec::new();
    }
    let commands = inputs.2.elect(&image, &full.replicas, rebalance);
    *settled = commands.is_empty().then_some(inputs);
    commands
}

/// Proposes the commands of a decision at once and in order. False if the epoch is lost.
async fn perform(server: &Arc<ControllerServer>, epoch: Epoch, decision: &Decision) -> bool {
    let commands = decision.commands.iter();
    let proposals = commands.map(|command| server.log.propose(epoch, command.to_entry()));
    let mut is_incomplete = false;
    for (command, result) in decision.commands.iter().zip(join_all(proposals).await) {
        match result {
            Ok((index, ApplyResult::Rejected(rejection))) => {
                tracing::debug!(%index, %rejection, command = command.name(), "controller command rejected");
            }
            Ok((index, _)) => match command {
                Command::ElectLeaders(elected) => {
                    let (partitions, demoted) = (elected.partitions.len(), &elected.demoted);
                    tracing::info!(%index, partitions, ?demoted, "preferred leaders elected");
                }
                _ => tracing::info!(%index, ?command, "controller command applied"),
            },
            Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => return false,
            Err(error) => {
                tracing::debug!(%error, command = command.name(), "controller command not proposed: retrying");
                is_incomplete = true;
            }
        }
    }
    if is_incomplete {
        server.node.runtime.clock.sleep(PROPOSE_RETRY_INTERVAL).await;
    }
    true
}

async fn wait(
    node: &NodeContext,
    controller: &ActiveController,
    applied: &mut watch::Receiver<ApplyProgress>,
    until: Moment,
) {
    tokio::select! { biased;
        () = controller.wake.notified() => {}
        _ = applied.changed() => {}
        () = node.runtime.clock.sleep_until(until) => {}
    }
}

/// Connects to each of the brokers. A refused connection proves that the broker does not serve: its process has exited, or
/// its disk hangs. It is then fenced before its session times out; any other result proves nothing.
fn probe_all(
    server: &Arc<ControllerServer>,
    controller: &Arc<ActiveController>,
    image: &Image,
    nodes: &[NodeId],
) {
    for node in nodes {
        let Some(target) = image.brokers.get(node) else { continue };
        controller.liveness.lock().probed.insert(*node, server.node.runtime.clock.now());
        if let Some(endpoint) =
            target.endpoint(&server.node.config.inter_broker_listener).or(target.endpoints.first())
        {
            let address = format!("{}:{}", endpoint.host, endpoint.port);
            probe(server, controller, *node, target.epoch, address);
        }
    }
}

/// Probes a broker whose connection to this controller was closed.
pub(super) fn probe_disconnected(server: &Arc<ControllerServer>, node: NodeId) {
    if let Some(controller) = server.active.load_full()
        && node != server.node.id()
    {
        probe_all(server, &controller, &server.node.image_arc(), &[node]);
    }
}

fn probe(
    server: &Arc<ControllerServer>,
    controller: &Arc<ActiveController>,
    node: NodeId,
    epoch: BrokerEpoch,
    address: String,
) {
    let (server, controller) = (server.clone(), controller.clone());
    let tasks = server.node.runtime.tasks.clone();
    tasks.spawn(async move {
        let (clock, timeout) = (&server.node.runtime.clock, server.node.config.timings.connect);
        for delay in PROBE_DELAYS_MS {
            clock.sleep(Duration::from_millis(delay)).await;
            let Ok(connected) = server.node.runtime.connect(&address, timeout).await else { return };
            if connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
                tracing::info!(%node, %address, "connection refused: the broker has exited, or its disk hangs");
                controller.liveness.lock().connection_refused(node, epoch);
                controller.wake.notify_one();
                return;
            }
        }
    });
}
