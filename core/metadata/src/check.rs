//! Invariants of every image. Debug builds check them after each entry; tests check them too.

use quorate_consensus::ids::{NodeId, PartitionId, TopicId};

use super::{
    generation::Generation,
    image::{Image, Partition, Topic},
    mirror::{MirrorState, MirroredPartition, MirroredTopic},
    reassignment::Reassignment,
    settings,
    version::{self, MetadataVersion},
};

/// Returns the first violated invariant; `None` if all hold.
#[must_use]
pub fn violation(image: &Image) -> Option<String> {
    if image.names.len() != image.topics.len() {
        return Some("the numbers of topics and of topic names differ".to_owned());
    }
    if image.group_configs.values().any(|configs| configs.is_empty()) {
        return Some("a group without configs has an entry".to_owned());
    }
    if version::of(image) < MetadataVersion::GroupConfigs && !image.group_configs.is_empty() {
        return Some("groups have configs before the metadata version permits it".to_owned());
    }
    if let Some(id) = image.reassignments.keys().find(|id| image.partition(**id).is_none()) {
        return Some(format!("the unknown partition {id} has a reassignment"));
    }
    if let Some(violation) = generation_violation(image) {
        return Some(violation.to_owned());
    }
    if version::of(image) < MetadataVersion::Mirrors && !image.mirrors.mirrors.is_empty() {
        return Some("the cluster has mirrors before the metadata version permits it".to_owned());
    }
    for (id, mirrored) in &image.mirrors.topics {
        if let Some(violation) = mirror_violation(image, *id, mirrored) {
            return Some(format!("mirrored topic {id}: {violation}"));
        }
    }
    if let Some(violation) = tiered_violation(image) {
        return Some(violation.to_owned());
    }
    for topic in image.topics.values() {
        if image.names.get(&topic.name) != Some(&topic.id) {
            return Some(format!("the name of topic '{}' does not map to its id", topic.name));
        }
        for (index, partition) in (0..).zip(&topic.partitions) {
            let reassignment = image.reassignments.get(&PartitionId { topic: topic.id, index });
            if let Some(violation) = partition_violation(image, topic, partition, reassignment) {
                return Some(format!("{}-{index}: {violation}: {partition:?}", topic.name));
            }
        }
    }
    None
}

fn generation_violation(image: &Image) -> Option<&'static str> {
    let current = image.bootstrap.map(|bootstrap| (bootstrap.cluster, bootstrap.generation));
    let is_current =
        |record: &Generation| record.is_decided() && current == Some((record.cluster, record.number));
    let base = image.base();
    let rules = [
        (
            image.generation.as_deref().is_none_or(is_current),
            "the record is not that of the image's generation",
        ),
        (image.index.0 >= base.index && image.epoch.0 >= base.epoch, "the image precedes its generation"),
        (
            image.barrier().is_none_or(Generation::is_decided),
            "the generation after the barrier has no origin",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, violation)| violation)
}

fn tiered_violation(image: &Image) -> Option<&'static str> {
    let tiered = &image.tiered;
    let rules = [
        (
            tiered.topics.keys().chain(tiered.restores.keys()).all(|id| image.topics.contains_key(id)),
            "a tiered or restored topic does not exist",
        ),
        (
            tiered.enabled().all(|key| !tiered.retired.contains_key(&key)),
            "the prefix of a tiered topic is retired",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, violation)| violation)
}

fn mirror_violation(image: &Image, id: TopicId, mirrored: &MirroredTopic) -> Option<&'static str> {
    let (Some(topic), Ok(state)) = (image.topics.get(&id), MirrorState::try_from(mirrored.state)) else {
        return Some("the topic and its state exist");
    };
    let all = |holds: &dyn Fn(&MirroredPartition, &Partition) -> bool| {
        let mut states = mirrored.partitions.iter();
        states.all(|(index, state)| topic.partition(*index).is_some_and(|partition| holds(state, partition)))
    };
    let is_released = mirrored.mirror.is_empty() && state == MirrorState::Promoted;
    let rules = [
        (is_released || image.mirrors.mirrors.contains_key(mirrored.mirror.as_str()), "its mirror exists"),
        (
            all(&|own, _| *own != MirroredPartition::default()),
            "a partition with an entry exists and has a state",
        ),
        (all(&|own, _| own.halt.is_none() || state.is_copy()), "only a copy is halted"),
        (
            all(&|own, partition| own.truncate_to.is_none() || (partition.recovering && state.is_copy())),
            "only a copy in recovery is truncated",
        ),
        (
            all(&|own, partition| {
                own.promotion.is_none_or(|at| !state.is_copy() && at.leader_epoch <= partition.leader_epoch.0)
            }),
            "a promotion is in the past",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, rule)| rule)
}

fn partition_violation(
    image: &Image,
    topic: &Topic,
    partition: &Partition,
    reassignment: Option<&Reassignment>,
) -> Option<&'static str> {
    let Partition { leader, replicas, isr, elr, last_leader, lost_logs, .. } = partition;
    let matches_reassignment =
        reassignment.map_or(partition.added_replicas == 0, |Reassignment { original, target }| {
            replicas.starts_with(target)
                && original.iter().all(|node| replicas.contains(node))
                && original.len() == partition.replication_factor()
        });
    let rules = [
        (matches_reassignment, "the replicas are those of the reassignment"),
        (*leader == NodeId::NONE || isr.contains(leader), "the leader is in the ISR"),
        (*leader != NodeId::NONE || isr.is_empty(), "a partition without a leader has an empty ISR"),
        (isr.iter().all(|node| replicas.contains(node)), "members of the ISR are replicas"),
        (elr.iter().all(|node| replicas.contains(node)), "members of the ELR are replicas"),
        (!isr.iter().any(|node| elr.contains(node)), "ISR and ELR are disjoint"),
        (
            elr.is_empty() || isr.len() < settings::min_isr(image, topic).min(partition.replication_factor()),
            "the ELR is empty unless the ISR is below its minimum",
        ),
        (isr.iter().all(|node| image.is_active(*node)), "members of the ISR are unfenced"),
        (!partition.recovering || isr.len() <= 1, "a leader in recovery is alone in the ISR"),
        (
            last_leader.is_none() || *leader == NodeId::NONE,
            "the last known leader is that of a partition without a leader",
        ),
        (!last_leader.is_some_and(|node| lost_logs.contains(&node)), "the last known leader has its log"),
        (lost_logs.iter().all(|node| replicas.contains(node)), "lost logs are those of replicas"),
        (
            partition.consistent.iter().all(|node| replicas.contains(node) && !lost_logs.contains(node)),
            "consistent replicas have their logs",
        ),
        (
            partition.log_summaries.is_none() || *leader == NodeId::NONE,
            "log summaries are those of a partition without a leader",
        ),
        (
            !lost_logs.iter().any(|node| isr.contains(node) || elr.contains(node)),
            "a replica that has lost its log is in neither ISR nor ELR",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, rule)| rule)
}
