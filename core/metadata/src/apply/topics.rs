//! Commands for topics.

use std::sync::Arc;

use quorate_consensus::ids::{NodeId, PartitionId, TopicId};

use super::outcome::{CommandOutput, Rejection};
use crate::{
    command::{Assignment, CreatePartitions, CreateTopic, DeleteTopic, uuid},
    image::{Image, Nodes, Partition, Partitions, Topic},
    version::{self, MetadataVersion},
};

/// Creates a topic with its partitions. The first ISR of a partition has the replicas whose brokers are active.
pub(super) fn create(draft: &mut Image, command: CreateTopic) -> Result<CommandOutput, Rejection> {
    let id = TopicId(uuid(command.topic));
    if command.name.is_empty() || id.0.is_nil() || command.partitions.is_empty() {
        return Err(Rejection::Malformed("a topic has a name, an id and partitions"));
    }
    if draft.names.contains_key(command.name.as_str()) {
        return Err(Rejection::TopicExists(command.name));
    }
    if version::of(draft) >= MetadataVersion::LastKnownLeader
        && let Some(existing) = draft.colliding_topic(&command.name).cloned()
    {
        return Err(Rejection::TopicCollides { name: command.name, existing });
    }
    if draft.topics.contains_key(&id) {
        return Err(Rejection::Malformed("the topic id is in use"));
    }
    let mut partitions = Partitions::default();
    for (index, assignment) in (0..).zip(&command.partitions) {
        partitions.push(partition(draft, index, assignment)?);
    }
    let name: Arc<str> = command.name.into();
    let configs = command.configs.into_iter().map(|config| (config.name, config.value)).collect();
    draft.names.insert(name.clone(), id);
    draft
        .topics
        .insert(id, Arc::new(Topic { id, name, partitions, configs: Arc::new(configs), synced_since: None }));
    Ok(CommandOutput::Done)
}

pub(super) fn delete(draft: &mut Image, command: DeleteTopic) -> Result<CommandOutput, Rejection> {
    let topic = draft.topics.remove(&TopicId(uuid(command.topic))).ok_or(Rejection::UnknownTopic)?;
    draft.names.remove(&topic.name);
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
    let id = TopicId(uuid(command.topic));
    let topic = draft.topics.get(&id).ok_or(Rejection::UnknownTopic)?;
    if usize::try_from(command.first) != Ok(topic.partitions.len()) {
        return Err(Rejection::PartitionCount { topic: topic.name.clone(), count: topic.partitions.len() });
    }
    let mut topic = Topic::clone(topic);
    for (index, assignment) in (command.first..).zip(&command.partitions) {
        topic.partitions.push(partition(draft, index, assignment)?);
    }
    draft.topics.insert(id, Arc::new(topic));
    Ok(CommandOutput::Done)
}

fn partition(draft: &Image, index: i32, assignment: &Assignment) -> Result<Partition, Rejection> {
    let replicas: Nodes = assignment.replicas.iter().map(|node| NodeId(*node)).collect();
    let mut distinct = replicas.clone();
    distinct.sort_unstable();
    distinct.dedup();
    let registered = replicas.iter().all(|node| draft.brokers.contains_key(node));
    if replicas.is_empty() || distinct.len() != replicas.len() || !registered {
        return Err(Rejection::InvalidAssignment(index));
    }
    let isr: Nodes = replicas.iter().copied().filter(|node| draft.is_active(*node)).collect();
    let leader = *isr.first().ok_or(Rejection::NoActiveReplica(index))?;
    Ok(Partition { leader, replicas, isr, ..Partition::default() })
}
