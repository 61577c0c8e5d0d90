//! Registration, fencing, unfencing and controlled shutdown of brokers. The same entry changes the leaders and ISRs of
//! their partitions.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::{BrokerEpoch, DirectoryId, NodeId, PartitionId, TopicId};

use super::{
    draft::current_broker,
    outcome::{CommandOutput, Rejection},
    partitions::{Wanted, change_all, change_each, elect_offline_partitions},
};
use crate::{
    command::{BrokerShuttingDown, FenceBroker, ListenerEndpoint, RegisterBroker, UnfenceBroker, uuid},
    election::Loss,
    image::{BrokerRegistration, Endpoint, Image, Partition, ProcessRoles, Topic},
    settings,
    version::{self, MetadataVersion},
};

/// Registers a broker, fenced. The same process again keeps its registration; another process in the same log
/// directories replaces it at once; one in other directories must wait until the registered one is fenced.
pub(super) fn register(draft: &mut Image, command: RegisterBroker) -> Result<CommandOutput, Rejection> {
    let mut broker = read(draft, &command)?;
    let node = broker.node;
    let level = version::of(draft).level();
    if version::supported_level(&broker.features) < level {
        return Err(Rejection::UnsupportedFeature { node, feature: version::FEATURE.to_owned(), level });
    }
    for owner in draft.brokers.values().filter(|owner| owner.node != node) {
        if let Some(&directory) = owner.directories.iter().find(|d| broker.directories.contains(d)) {
            return Err(Rejection::DirectoryInUse { directory, owner: owner.node });
        }
    }
    let Some(prior) = draft.brokers.get(&node).cloned() else {
        let epoch = broker.epoch;
        draft.brokers.insert(node, Arc::new(broker));
        return Ok(CommandOutput::Registered(epoch));
    };
    broker.unfenced_epoch = prior.unfenced_epoch;
    if prior.incarnation == broker.incarnation {
        let epoch = prior.epoch;
        (broker.epoch, broker.fenced, broker.shutting_down) = (epoch, prior.fenced, prior.shutting_down);
        draft.brokers.insert(node, Arc::new(broker));
        return Ok(CommandOutput::Registered(epoch));
    }
    let same_place = prior.directories.iter().any(|directory| broker.directories.contains(directory));
    if !same_place && !prior.fenced {
        return Err(Rejection::DuplicateBroker(node));
    }
    let missing = prior.directories.iter().find(|directory| !broker.directories.contains(directory)).copied();
    if let Some(directory) = missing.filter(|_| command.directories_may_return)
        && let Some((_, partition)) = draft.dependent_on(node).next()
    {
        return Err(Rejection::DirectoryMissing { node, directory, partition });
    }
    let epoch = broker.epoch;
    draft.brokers.insert(node, Arc::new(broker));
    let intact = intact_replicas(draft, &command)?;
    let is_outdated = prior.has_served_after(command.previous_epoch.map(BrokerEpoch));
    let up_to_date = match command.up_to_date.as_ref().filter(|_| is_outdated) {
        Some(bitmap) => bitmap.replicas(draft, node).ok_or(Rejection::AssignmentChanged(node))?,
        None => BTreeSet::new(),
    };
    change_each(draft, |image, topic, index, partition| {
        let key = i32::try_from(index).map(|index| PartitionId { topic: topic.id, index });
        let is_among = |replicas: &BTreeSet<PartitionId>| key.is_ok_and(|key| replicas.contains(&key));
        let loss = match missing.is_some() && !is_among(&intact) {
            // The rule of the initial version: an unclean election prefers the replica although it is empty.
            true if version::of(image) == MetadataVersion::Initial => Some(Loss::Tail(node)),
            true => Some(Loss::Log(node)),
            false if is_outdated && !is_among(&up_to_date) => Some(Loss::Outdated(node)),
            false if command.sync_failed && version::of(image) >= MetadataVersion::LongestLog => {
                Some(Loss::Damage(node))
            }
            false => {
                (command.sync_failed || has_lost_unsynced(image, topic, &command)).then_some(Loss::Tail(node))
            }
        };
        leaves(partition, node, loss)
    })?;
    Ok(CommandOutput::Registered(epoch))
}

/// Returns whether the broker has lost records of the topic with its page cache. It may have lost power before it has learned
/// that the topic has become `synced`.
fn has_lost_unsynced(image: &Image, topic: &Topic, command: &RegisterBroker) -> bool {
    let has_missed_change =
        topic.synced_since.is_some_and(|index| index.0 > command.synced_durability_change);
    command.page_cache_lost && (settings::is_replicated(image, topic) || has_missed_change)
}

/// Removes a registration. The remaining replicas of the broker count as lost logs, because the log directories of the next
/// process with its id cannot be compared with the registered ones.
pub(super) fn unregister(draft: &mut Image, node: NodeId) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::Reassignments)?;
    if !draft.brokers.remove(&node).ok_or(Rejection::UnknownBroker(node))?.fenced {
        return Err(Rejection::BrokerRunning(node));
    }
    if let Some((_, partition)) = draft.dependent_on(node).next() {
        return Err(Rejection::BrokerNeeded { node, partition });
    }
    draft.broker_configs.remove(&node);
    change_all(draft, |_, _, partition| leaves(partition, node, Some(Loss::Log(node))))?;
    Ok(CommandOutput::Done)
}

/// Fences a broker: removes it from every ISR, and elects new leaders for the partitions that it leads.
pub(super) fn fence(draft: &mut Image, command: FenceBroker) -> Result<CommandOutput, Rejection> {
    let node = NodeId(command.node);
    let broker = current_broker(draft, node, command.broker_epoch)?;
    if broker.fenced {
        return Ok(CommandOutput::Done);
    }
    draft.brokers.insert(node, Arc::new(BrokerRegistration { fenced: true, ..broker }));
    change_all(draft, |_, _, partition| leaves(partition, node, None))?;
    Ok(CommandOutput::Done)
}

/// Unfences a broker. It can lead partitions without a leader in whose ISR or ELR it is.
pub(super) fn unfence(draft: &mut Image, command: UnfenceBroker) -> Result<CommandOutput, Rejection> {
    let node = NodeId(command.node);
    let broker = current_broker(draft, node, command.broker_epoch)?;
    if !broker.fenced {
        return Ok(CommandOutput::Done);
    }
    if broker.shutting_down {
        return Err(Rejection::Malformed("a broker that shuts down stays fenced until it registers again"));
    }
    let unfenced_epoch = (version::of(draft) >= MetadataVersion::LostLogs).then_some(broker.epoch);
    draft.brokers.insert(node, Arc::new(BrokerRegistration { fenced: false, unfenced_epoch, ..broker }));
    elect_offline_partitions(draft, |_, partition| partition.has_replica(node))?;
    Ok(CommandOutput::Done)
}

/// Begins a controlled shutdown: other brokers lead the broker's partitions, while it still serves requests.
pub(super) fn shutting_down(
    draft: &mut Image,
    command: BrokerShuttingDown,
) -> Result<CommandOutput, Rejection> {
    let node = NodeId(command.node);
    let broker = current_broker(draft, node, command.broker_epoch)?;
    if broker.shutting_down {
        return Ok(CommandOutput::Done);
    }
    draft.brokers.insert(node, Arc::new(BrokerRegistration { shutting_down: true, ..broker }));
    change_all(draft, |_, _, partition| leaves(partition, node, None))?;
    Ok(CommandOutput::Done)
}

/// Returns the partition's ISR without this broker, if that changes the partition.
fn leaves(partition: &Partition, node: NodeId, loss: Option<Loss>) -> Option<Wanted> {
    let is_recorded = match loss {
        Some(Loss::Outdated(_) | Loss::Log(_)) => partition.has_replica(node),
        Some(Loss::Damage(_)) => partition.elr.contains(&node) || partition.last_leader == Some(node),
        Some(Loss::Tail(_)) => partition.elr.contains(&node),
        None => false,
    };
    let is_awaited = partition.log_summaries.is_some() && partition.has_replica(node);
    let is_changed = partition.leader == node || partition.isr.contains(&node) || is_recorded || is_awaited;
    is_changed.then(|| Wanted {
        isr: partition.isr.iter().copied().filter(|member| *member != node).collect(),
        loss,
        leaving: Some(node),
    })
}

/// Returns the replicas in the log directories that the broker has not lost.
fn intact_replicas(draft: &Image, command: &RegisterBroker) -> Result<BTreeSet<PartitionId>, Rejection> {
    let node = NodeId(command.node);
    if let Some(bitmap) = &command.intact_bitmap
        && version::of(draft) >= MetadataVersion::LostLogs
    {
        return bitmap.replicas(draft, node).ok_or(Rejection::AssignmentChanged(node));
    }
    let keys = command.intact.iter();
    Ok(keys.map(|key| PartitionId { topic: TopicId(uuid(key.topic)), index: key.partition }).collect())
}

fn read(draft: &Image, command: &RegisterBroker) -> Result<BrokerRegistration, Rejection> {
    let incarnation = uuid(command.incarnation);
    let roles = ProcessRoles::from_bits(command.roles);
    if command.node < 0 || incarnation.is_nil() || !roles.broker {
        return Err(Rejection::Malformed("a broker has a node id, an incarnation and the role of a broker"));
    }
    let mut directories: Vec<DirectoryId> =
        command.directories.iter().map(|id| DirectoryId((*id).into())).collect();
    directories.sort_unstable();
    let count = directories.len();
    directories.dedup();
    if directories.is_empty() || directories.len() != count || directories.iter().any(|d| d.0.is_nil()) {
        return Err(Rejection::Malformed("a broker has log directories, each with an id of its own"));
    }
    let endpoints: Option<Vec<Endpoint>> = command.endpoints.iter().map(endpoint).collect();
    Ok(BrokerRegistration {
        node: NodeId(command.node),
        epoch: BrokerEpoch(i64::try_from(draft.index.0).map_err(|_| Rejection::Exhausted)?),
        incarnation,
        directories,
        endpoints: endpoints.ok_or(Rejection::Malformed("a listener has a port and a known protocol"))?,
        rack: command.rack.clone(),
        roles,
        features: command.features.iter().map(|f| (f.name.clone(), (f.min, f.max))).collect(),
        fenced: true,
        shutting_down: false,
        unfenced_epoch: None,
    })
}

fn endpoint(endpoint: &ListenerEndpoint) -> Option<Endpoint> {
    Some(Endpoint {
        listener: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: u16::try_from(endpoint.port).ok()?,
        protocol: endpoint.protocol.try_into().ok()?,
    })
}
