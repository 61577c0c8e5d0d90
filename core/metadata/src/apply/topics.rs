//! Commands for topics.

use std::sync::Arc;

use quorate_consensus::ids::{LeaderEpoch, NodeId, PartitionEpoch, PartitionId, TopicId};

use super::{
    mirror_draft,
    outcome::{CommandOutput, Rejection},
    tiered_draft,
};
use crate::{
    after_loss,
    command::{AdoptPartitions, Assignment, ConfigEntry, CreatePartitions, CreateTopic, DeleteTopic, uuid},
    cordon, generation,
    image::{Image, Nodes, Partition, Partitions, Topic},
    restore::EPOCH_GAP,
    settings,
    version::{self, MetadataVersion},
};

/// Creates a topic with its partitions. The first ISR of a partition has the replicas whose brokers are active.
pub(super) fn create(draft: &mut Image, command: CreateTopic) -> Result<CommandOutput, Rejection> {
    let id = TopicId(uuid(command.topic));
    let mut topic = new_topic(draft, id, &command.name, &command.partitions, &command.configs)?;
    for (index, assignment) in (0..).zip(&command.partitions) {
        topic.partitions.push(partition(draft, index, assignment)?);
    }
    draft.names.insert(topic.name.clone(), id);
    draft.topics.insert(id, Arc::new(topic));
    tiered_draft::follow_configs(draft, id)?;
    Ok(CommandOutput::Done)
}

/// Adds partitions that are in the state [after a loss](after_loss), with their topic if that does not exist.
pub(super) fn adopt(draft: &mut Image, command: &AdoptPartitions) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::Adoptions)?;
    let id = TopicId(uuid(command.topic));
    let mut topic = match command.first {
        0 => new_topic(draft, id, &command.name, &command.partitions, &command.configs)?,
        first => to_extend(draft, id, first)?,
    };
    let mut used_epoch = command.leader_epoch;
    if command.first == 0
        && let Some(at_deletion) = tiered_draft::resume(draft, &mut topic)
    {
        // The manifests may have the epochs of a restore, even if the logs are older.
        used_epoch = used_epoch.max(at_deletion.0.saturating_add(EPOCH_GAP));
    }
    let epoch = adopted_epoch(draft, used_epoch).ok_or(Rejection::Exhausted)?;
    let min_isr = settings::min_isr(draft, &topic);
    for (index, assignment) in (command.first..).zip(&command.partitions) {
        let replicas = replicas(draft, index, assignment)?;
        let lost_logs: Nodes =
            replicas.iter().copied().filter(|node| command.absent.contains(&node.0)).collect();
        if lost_logs.len() == replicas.len() {
            return Err(Rejection::NoActiveReplica(index));
        }
        let mut partition = Partition {
            leader: NodeId::NONE,
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            replicas,
            lost_logs,
            log_summaries: Some(Vec::new()),
            is_isr_unknown: true,
            ..Partition::default()
        };
        if let Some(reassignment) = after_loss::add_absent(&mut partition, None, min_isr) {
            draft.reassignments.insert(PartitionId { topic: id, index }, reassignment);
        }
        topic.partitions.push(partition);
        mirror_draft::halt_adopted(draft, PartitionId { topic: id, index });
    }
    draft.names.insert(topic.name.clone(), id);
    draft.topics.insert(id, Arc::new(topic));
    Ok(CommandOutput::Done)
}

/// Leaves a gap above the epoch in the logs. Those that were not read have at most one gap for each earlier loss.
fn adopted_epoch(draft: &Image, in_logs: i32) -> Option<i32> {
    let of_losses = i32::try_from(generation::losses(draft)).ok()?.checked_mul(EPOCH_GAP)?;
    Some(in_logs.max(0).checked_add(EPOCH_GAP)?.max(of_losses))
}

/// Returns a topic without its partitions, if its name and its id are free.
pub(super) fn new_topic(
    draft: &Image,
    id: TopicId,
    name: &str,
    partitions: &[Assignment],
    configs: &[ConfigEntry],
) -> Result<Topic, Rejection> {
    if name.is_empty() || id.0.is_nil() || partitions.is_empty() {
        return Err(Rejection::Malformed("a topic has a name, an id and partitions"));
    }
    if draft.names.contains_key(name) {
        return Err(Rejection::TopicExists(name.to_owned()));
    }
    if version::of(draft) >= MetadataVersion::LastKnownLeader
        && let Some(existing) = draft.colliding_topic(name).cloned()
    {
        return Err(Rejection::TopicCollides { name: name.to_owned(), existing });
    }
    if draft.topics.contains_key(&id) {
        return Err(Rejection::Malformed("the topic id is in use"));
    }
    let configs =
        Arc::new(configs.iter().map(|config| (config.name.clone(), config.value.clone())).collect());
    Ok(Topic { id, name: name.into(), partitions: Partitions::default(), configs, synced_since: None })
}

/// Returns a topic whose next partition has the index `first`.
fn to_extend(draft: &Image, id: TopicId, first: i32) -> Result<Topic, Rejection> {
    let topic = draft.topics.get(&id).ok_or(Rejection::UnknownTopic)?;
    if usize::try_from(first) != Ok(topic.partitions.len()) {
        return Err(Rejection::PartitionCount { topic: topic.name.clone(), count: topic.partitions.len() });
    }
    Ok(Topic::clone(topic))
}

pub(super) fn delete(draft: &mut Image, command: DeleteTopic) -> Result<CommandOutput, Rejection> {
    let id = TopicId(uuid(command.topic));
    mirror_draft::before_deletion(draft, id)?;
    remove(draft, id)
}

/// Deletes a topic, also a copy.
pub(super) fn remove(draft: &mut Image, id: TopicId) -> Result<CommandOutput, Rejection> {
    let topic = draft.topics.remove(&id).ok_or(Rejection::UnknownTopic)?;
    if draft.mirrors.topics.contains_key(&id) {
        Arc::make_mut(&mut draft.mirrors).topics.remove(&id);
    }
    draft.names.remove(&topic.name);
    tiered_draft::retire(draft, &topic);
    for index in (0..).take(topic.partitions.len()) {
        draft.reassignments.remove(&PartitionId { topic: topic.id, index });
    }
    Ok(CommandOutput::Done)
}

/// Adds partitions to a topic, as in [`create`].
pub(super) fn create_partitions(
    draft: &mut Image,
    command: &CreatePartitions,
) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::CreatePartitions)?;
    if let Some(topic) = draft.topics.get(&TopicId(uuid(command.topic))) {
        draft.mirrors.check_new_partitions(topic)?;
    }
    append(draft, command)
}

/// Adds partitions to a topic, also to a copy.
pub(super) fn append(draft: &mut Image, command: &CreatePartitions) -> Result<CommandOutput, Rejection> {
    let id = TopicId(uuid(command.topic));
    let mut topic = to_extend(draft, id, command.first)?;
    for (index, assignment) in (command.first..).zip(&command.partitions) {
        topic.partitions.push(partition(draft, index, assignment)?);
    }
    draft.topics.insert(id, Arc::new(topic));
    Ok(CommandOutput::Done)
}

pub(super) fn partition(draft: &Image, index: i32, assignment: &Assignment) -> Result<Partition, Rejection> {
    let replicas = replicas(draft, index, assignment)?;
    // The command was planned before the cordon: a drain may have missed its replicas.
    if version::of(draft) >= MetadataVersion::Mirrors
        && replicas.iter().any(|node| cordon::is_cordoned(draft, *node))
    {
        return Err(Rejection::InvalidAssignment(index));
    }
    let isr: Nodes = replicas.iter().copied().filter(|node| draft.is_active(*node)).collect();
    let leader = *isr.first().ok_or(Rejection::NoActiveReplica(index))?;
    Ok(Partition { leader, replicas, isr, ..Partition::default() })
}

fn replicas(draft: &Image, index: i32, assignment: &Assignment) -> Result<Nodes, Rejection> {
    let replicas: Nodes = assignment.replicas.iter().map(|node| NodeId(*node)).collect();
    let mut distinct = replicas.clone();
    distinct.sort_unstable();
    distinct.dedup();
    let registered = replicas.iter().all(|node| draft.brokers.contains_key(node));
    if replicas.is_empty() || distinct.len() != replicas.len() || !registered {
        return Err(Rejection::InvalidAssignment(index));
    }
    Ok(replicas)
}
