//! Commands for the whole cluster: active controller, bootstrap, configs and producer ids.

use std::sync::Arc;

use imbl::OrdMap;
use quorate_consensus::{
    LogId,
    ids::{Epoch, NodeId, TopicId},
};

use super::{
    draft::current_broker,
    outcome::{CommandOutput, Rejection},
    partitions::{change_all, change_in, unchanged},
    tiered_draft,
};
use crate::{
    command::{
        AllocateProducerIds, BootstrapCluster, ConfigChange, ConfigOperation, ConfigTarget,
        ControllerIsolated, ControllerUp, FeatureLevel, SetConfigs, UpdateFeatures, uuid,
    },
    image::{BootstrapMetadata, BrokerRegistration, Configs, Controller, Image, IsolatedController},
    settings::{self, is_replicated},
    version::{self, MetadataVersion},
};

/// Sets the active controller of the entry's epoch.
pub(super) fn controller_up(draft: &mut Image, command: ControllerUp) -> Result<CommandOutput, Rejection> {
    let incarnation = uuid(command.incarnation);
    let port = u16::try_from(command.port).map_err(|_| Rejection::Malformed("a port is below 65536"))?;
    if command.node < 0 || incarnation.is_nil() || Epoch(command.epoch) != draft.epoch {
        return Err(Rejection::Malformed(
            "a controller has a node id, an incarnation, and the epoch of the entry",
        ));
    }
    let controller =
        Controller { epoch: draft.epoch, node: NodeId(command.node), incarnation, host: command.host, port };
    let known = draft.controller.as_ref().filter(|known| known.epoch == draft.epoch);
    if known.is_some_and(|known| known.node != controller.node || known.incarnation != incarnation) {
        return Err(Rejection::NoController(draft.epoch));
    }
    // Heartbeats of the previous controller are kept for the next epoch alone.
    let before = draft.controller.as_ref().map(|before| before.epoch);
    let is_recent =
        |isolated: &IsolatedController| Some(isolated.epoch) == before || isolated.epoch == draft.epoch;
    draft.isolated_controller = draft.isolated_controller.take().filter(is_recent);
    draft.controller = Some(controller);
    Ok(CommandOutput::Done)
}

/// Records the brokers whose heartbeats an isolated controller receives.
pub(super) fn controller_isolated(
    draft: &mut Image,
    command: &ControllerIsolated,
) -> Result<CommandOutput, Rejection> {
    let reachable: Vec<NodeId> = command.reachable.iter().copied().map(NodeId).collect();
    if !reachable.is_sorted() {
        return Err(Rejection::Malformed("brokers are in order of their ids"));
    }
    draft.isolated_controller = Some(IsolatedController { epoch: draft.epoch, reachable });
    Ok(CommandOutput::Done)
}

/// Creates the cluster, once.
pub(super) fn bootstrap(draft: &mut Image, command: BootstrapCluster) -> Result<CommandOutput, Rejection> {
    if draft.bootstrap.is_some() {
        return Err(Rejection::AlreadyBootstrapped);
    }
    let cluster = uuid(command.cluster);
    let durability = command
        .durability
        .try_into()
        .map_err(|_| Rejection::Malformed("durability is synced or replicated"))?;
    if cluster.is_nil() || LogId::of(cluster, command.generation) != draft.log_id {
        return Err(Rejection::Malformed("the log belongs to another cluster or generation"));
    }
    draft.bootstrap = Some(BootstrapMetadata { cluster, generation: command.generation, durability });
    draft.features =
        command.features.into_iter().filter(|f| f.level > 0).map(|f| (Arc::from(f.name), f.level)).collect();
    let defaults: Configs = command.defaults.into_iter().map(|config| (config.name, config.value)).collect();
    draft.cluster_configs = Arc::new(defaults);
    Ok(CommandOutput::Done)
}

/// Raises feature levels that every registered broker supports. A broker that may have been removed for good does not count: if
/// it returns, its registration is rejected.
pub(super) fn update_features(
    draft: &mut Image,
    command: UpdateFeatures,
) -> Result<CommandOutput, Rejection> {
    for FeatureLevel { name: feature, level } in command.features {
        let finalized = draft.features.get(feature.as_str()).copied().unwrap_or(0);
        if level < finalized {
            return Err(Rejection::FeatureLowered { feature, finalized });
        }
        let supports = |broker: &BrokerRegistration| {
            broker.features.get(&feature).is_some_and(|(min, max)| (*min..=*max).contains(&level))
        };
        if let Some(broker) =
            draft.brokers.values().find(|broker| !supports(broker) && !draft.may_be_removed(broker))
        {
            return Err(Rejection::UnsupportedFeature { node: broker.node, feature, level });
        }
        draft.features.insert(Arc::from(feature), level);
    }
    Ok(CommandOutput::Done)
}

/// Changes the configs of one resource, and updates ISRs and leaders that depend on them.
pub(super) fn set_configs(draft: &mut Image, command: SetConfigs) -> Result<CommandOutput, Rejection> {
    match command.target {
        Some(ConfigTarget::Topic(id)) => {
            let id = TopicId(id.into());
            let topic = draft.topics.get(&id).ok_or(Rejection::UnknownTopic)?;
            let replicated = is_replicated(draft, topic).then_some(id);
            let configs = changed(&topic.configs, &command.changes)?;
            if let Some(topic) = draft.topics.get_mut(&id) {
                Arc::make_mut(topic).configs = Arc::new(configs);
            }
            record_synced(draft, replicated);
            tiered_draft::follow_configs(draft, id)?;
            change_in(draft, id..=id, |_, _, _, partition| Some(unchanged(partition)))?;
        }
        Some(ConfigTarget::Broker(node)) => {
            change_resource(&mut draft.broker_configs, NodeId(node), &command.changes)?;
        }
        Some(ConfigTarget::Group(group)) => {
            if group.is_empty() {
                return Err(Rejection::Malformed("a group has a name"));
            }
            version::require(draft, MetadataVersion::GroupConfigs)?;
            change_resource(&mut draft.group_configs, Arc::from(group), &command.changes)?;
        }
        Some(ConfigTarget::ClientMetrics(name)) => change_subscription(draft, &name, &command.changes)?,
        Some(ConfigTarget::Cluster(_)) => {
            let replicated = draft.topics.values().filter(|topic| is_replicated(draft, topic));
            let replicated: Vec<_> = replicated.map(|topic| topic.id).collect();
            draft.cluster_configs = Arc::new(changed(&draft.cluster_configs, &command.changes)?);
            record_synced(draft, replicated);
            if command.changes.iter().any(|change| settings::affects_elections(&change.name)) {
                change_all(draft, |_, _, partition| Some(unchanged(partition)))?;
            }
        }
        None => {
            return Err(Rejection::Malformed("configs belong to a topic, a group, a broker or all brokers"));
        }
    }
    Ok(CommandOutput::Done)
}

/// Sets `synced_since` of the topics that were `replicated` before this entry, and are `synced` now.
fn record_synced(draft: &mut Image, replicated: impl IntoIterator<Item = TopicId>) {
    if version::of(draft) < MetadataVersion::DurabilityChanges {
        return;
    }
    for id in replicated {
        if draft.topics.get(&id).is_some_and(|topic| !is_replicated(draft, topic))
            && let Some(topic) = draft.topics.get_mut(&id)
        {
            Arc::make_mut(topic).synced_since = Some(draft.index);
        }
    }
}

fn change_subscription(draft: &mut Image, name: &str, changes: &[ConfigChange]) -> Result<(), Rejection> {
    /// Brokers match each telemetry request against all subscriptions.
    const SUBSCRIPTIONS_MAX: usize = 100;
    version::require(draft, MetadataVersion::ClientMetrics)?;
    change_resource(&mut draft.client_metrics_configs, Arc::from(name), changes)?;
    if draft.client_metrics_configs.len() > SUBSCRIPTIONS_MAX {
        return Err(Rejection::Malformed(
            "a cluster has at most 100 client metrics subscriptions: delete one",
        ));
    }
    Ok(())
}

/// Allocates a block of producer ids.
pub(super) fn allocate_producer_ids(
    draft: &mut Image,
    command: AllocateProducerIds,
) -> Result<CommandOutput, Rejection> {
    current_broker(draft, NodeId(command.node), command.broker_epoch)?;
    if command.count <= 0 {
        return Err(Rejection::Malformed("a block of producer ids is not empty"));
    }
    let first = draft.next_producer_id;
    draft.next_producer_id = first.checked_add(i64::from(command.count)).ok_or(Rejection::Exhausted)?;
    Ok(CommandOutput::ProducerIds(first))
}

/// Changes the configs of a resource, which has no entry if it has no configs.
fn change_resource<K: Ord + Clone>(
    resources: &mut OrdMap<K, Arc<Configs>>,
    resource: K,
    changes: &[ConfigChange],
) -> Result<(), Rejection> {
    let present = resources.get(&resource).cloned().unwrap_or_default();
    let configs = changed(&present, changes)?;
    if configs.is_empty() {
        resources.remove(&resource);
    } else {
        resources.insert(resource, Arc::new(configs));
    }
    Ok(())
}

fn changed(present: &Configs, changes: &[ConfigChange]) -> Result<Configs, Rejection> {
    let mut configs = present.clone();
    for change in changes {
        let operation = ConfigOperation::try_from(change.operation)
            .map_err(|_| Rejection::Malformed("unknown config operation"))?;
        if change.name.is_empty() {
            return Err(Rejection::Malformed("a config has a name"));
        }
        let items = |text: &str| -> Vec<String> {
            text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let mut list = configs.get(&change.name).map(|value| items(value)).unwrap_or_default();
        let named = items(&change.value);
        match operation {
            ConfigOperation::Set => {
                configs.insert(change.name.clone(), change.value.clone());
                continue;
            }
            ConfigOperation::Delete => {
                configs.remove(&change.name);
                continue;
            }
            ConfigOperation::Append => {
                for item in named {
                    if !list.contains(&item) {
                        list.push(item);
                    }
                }
            }
            ConfigOperation::Subtract => list.retain(|item| !named.contains(item)),
        }
        configs.insert(change.name.clone(), list.join(","));
    }
    Ok(configs)
}
