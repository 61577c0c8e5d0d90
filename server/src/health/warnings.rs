//! Warnings about conditions in which a node is ready, but less safe than its configuration suggests.

use std::sync::Arc;

use quorate_client::status::{Runbook, Warning};
use quorate_consensus::ids::NodeId;
use quorate_core::{
    broker::{Broker, BrokerState},
    metadata::{
        Image, balancer,
        configs::{ConfigScope, broker_keys, broker_setting},
        settings,
        tally::Tally,
    },
};

const LOGGER: &str = "quorate::warnings";

/// Logs the values of the config file that differ from those of the cluster, also the role of a voter, once the metadata image is current.
pub(crate) async fn log_ineffective_configs(broker: Arc<Broker>) {
    let mut state = broker.state();
    tokio::select! { biased;
        () = broker.runtime.tasks.stopping() => return,
        _ = state.wait_for(|state| *state == BrokerState::Running) => {}
    }
    if let Some(warning) = missing_vote(&broker) {
        tracing::warn!(target: LOGGER, "{warning}");
    }
    let (image, file) = (broker.image_arc(), &broker.config.file);
    for key in broker_keys().filter(|key| key.scope == ConfigScope::ClusterOnly) {
        let (name, effective) =
            (key.name, broker_setting(&image, broker.node(), file, key).value.unwrap_or_default());
        if let Some(value) = file.get(name).filter(|value| **value != effective) {
            tracing::warn!(
                target: LOGGER,
                "{name}={value} has no effect after the bootstrap: the cluster's value is {effective}. Change it with \
                 'quorate config set {name}={value}'"
            );
        }
    }
}

/// Returns a warning for each condition that has a description.
pub(crate) fn with_runbooks(conditions: Vec<(Runbook, Option<String>)>) -> impl Iterator<Item = Warning> {
    conditions.into_iter().filter_map(|(runbook, text)| Some(Warning::new(runbook, text?)))
}

/// Describes the replicas of `node` that have not caught up with their leaders.
pub(crate) fn out_of_sync_replicas(tally: &Tally, node: NodeId) -> Option<String> {
    if let Some(own) = balancer::demoted(tally.image()).find(|broker| broker.node == node.0) {
        return Some(own.describe());
    }
    let count = tally.broker(node).out_of_sync;
    (count > 0)
        .then(|| format!("{count} replica(s) of this node are not in the ISR: do not stop another broker"))
}

/// Describes the pause of retention and compaction that follows a loss of metadata.
pub(crate) fn paused_cleanup(image: &Image) -> Option<String> {
    settings::is_cleanup_paused(image).then(|| {
        "retention and compaction are paused, as after a loss of metadata: adopt lost topics with 'quorate topic adopt --all', \
         check the configs of the topics, then run 'quorate consensus resume-cleanup'"
            .to_owned()
    })
}

/// Describes the partitions that a recovery has left with fewer replicas than `min.insync.replicas`.
pub(crate) fn lowered_min_isr(image: &Image) -> Option<String> {
    let mut partitions = settings::with_lowered_min_isr(image);
    let first = partitions.next()?;
    Some(format!(
        "{} partition(s) acknowledge records below min.insync.replicas since a recovery, among them {first}: start or replace \
         the absent brokers, or reassign their replicas",
        partitions.count() + 1
    ))
}

/// Names the first replicas that are out of service.
pub(crate) fn out_of_service_replicas(broker: &Broker) -> Option<String> {
    const NAMES_MAX: usize = 5;
    let replicas = broker.partitions.out_of_service();
    let names = replicas.iter().map(|replica| format!("{}-{}", replica.topic, replica.partition.index));
    let names: Vec<String> = names.take(NAMES_MAX).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{} replica(s) of this node are out of service, among them {}: the node's log has the cause and the remedy",
            replicas.len(), names.join(", "))
    })
}

/// Describes the failed log directories.
pub(crate) fn offline_directories(broker: &Broker) -> Option<String> {
    let offline = Vec::from_iter(
        broker.offline_directories().map(|(dir, failure)| format!("{} ({failure})", dir.display())),
    );
    (!offline.is_empty()).then(|| {
        format!(
            "log directories are offline: {}; repair or replace their disks, and start this node again",
            offline.join(", ")
        )
    })
}

/// Describes the risk of a node that is configured as the only voter of a cluster that has grown.
pub(crate) fn unlisted_voters(broker: &Broker) -> Option<String> {
    let is_sole = broker.config.voters.keys().eq([&broker.node()]);
    (is_sole && broker.consensus()?.status().voters.keys().any(|voter| *voter != broker.node())).then(|| {
        "controller.quorum.voters lists only this node, which would bootstrap a second cluster after the loss of its \
         disk: add the other voters"
            .to_owned()
    })
}

/// Describes a node with the controller role that is not a voter, as after an interrupted replacement.
pub(crate) fn missing_vote(broker: &Broker) -> Option<String> {
    let node = broker.node();
    let status = broker.consensus().filter(|_| broker.config.roles.controller)?.status();
    let only_reads = status.is_observer || status.learners.contains_key(&node);
    let endpoint = broker.config.voters.get(&node).map_or("HOST:PORT", String::as_str);
    (only_reads && !status.voters.is_empty() && !status.voters.contains_key(&node)).then(|| {
        format!(
            "this node has the controller role and is not a voter, so the quorum may tolerate fewer failures than intended: \
             run 'quorate consensus add-voter {node} {endpoint}', or remove the role"
        )
    })
}
