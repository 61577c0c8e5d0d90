//! Configs that change the result of `apply`. They are read from the image alone: the topic's value, else the
//! cluster's, else the default. A broker's config file is not read, because every node must compute the same image.

use super::{
    configs::{
        Key, Values,
        keys::{
            QUORATE_DURABILITY, QUORATE_LOG_CLEANUP_PAUSED,
            topic::{FLUSH_MESSAGES, MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE},
        },
    },
    generation,
    image::{Configs, DurabilityLevel, Image, Topic},
};

pub const MIN_ISR: &str = MIN_INSYNC_REPLICAS.key.name;

/// Returns `min.insync.replicas` of a topic, which is at least 1. If it is larger than the number of replicas, all
/// replicas are meant.
#[must_use]
pub fn min_isr(image: &Image, topic: &Topic) -> usize {
    values(image, topic, MIN_INSYNC_REPLICAS).get(MIN_INSYNC_REPLICAS).max(1)
}

/// Returns `unclean.leader.election.enable` of a topic: a replica that may lack acknowledged records leads if no other
/// can.
#[must_use]
pub fn unclean_election(image: &Image, topic: &Topic) -> bool {
    values(image, topic, UNCLEAN_LEADER_ELECTION_ENABLE).is(UNCLEAN_LEADER_ELECTION_ENABLE, true)
}

/// Returns the durability of a topic: its `flush.messages`, of which the largest value means [`Replicated`] and any
/// other [`Synced`]; else that of the cluster.
///
/// [`Replicated`]: DurabilityLevel::Replicated
/// [`Synced`]: DurabilityLevel::Synced
#[must_use]
pub fn durability(image: &Image, topic: &Topic) -> DurabilityLevel {
    own_durability(&topic.configs).unwrap_or_else(|| cluster_durability(image))
}

/// Returns whether a topic acknowledges records before they are synced.
pub(crate) fn is_replicated(image: &Image, topic: &Topic) -> bool {
    durability(image, topic) == DurabilityLevel::Replicated
}

/// Returns the durability of topics that do not set one: the dynamic config, else the level of the bootstrap.
#[must_use]
pub fn cluster_durability(image: &Image) -> DurabilityLevel {
    cluster_durability_with(image, &image.cluster_configs)
}

/// As [`cluster_durability`], with other cluster-wide configs than those of the image.
pub fn cluster_durability_with(image: &Image, configs: &Configs) -> DurabilityLevel {
    let initial = image.bootstrap.map_or(DurabilityLevel::Synced, |bootstrap| bootstrap.durability);
    own_durability(configs).unwrap_or(initial)
}

/// Returns the durability that the configs of a topic or of brokers set.
pub fn own_durability(configs: &Configs) -> Option<DurabilityLevel> {
    if let Some(text) = configs.get(FLUSH_MESSAGES.name) {
        let unlimited = text.parse::<i64>().is_ok_and(|messages| messages == i64::MAX);
        return Some(if unlimited { DurabilityLevel::Replicated } else { DurabilityLevel::Synced });
    }
    match configs.get(QUORATE_DURABILITY.name)?.as_str() {
        "replicated" => Some(DurabilityLevel::Replicated),
        "synced" => Some(DurabilityLevel::Synced),
        _ => None,
    }
}

/// Returns whether the cluster deletes and compacts nothing by itself. Every loss of metadata begins this pause.
#[must_use]
pub fn is_cleanup_paused(image: &Image) -> bool {
    Values::of(&image.cluster_configs).is(QUORATE_LOG_CLEANUP_PAUSED, true)
}

/// Returns the partitions, as `topic-index`, that acknowledge records below `min.insync.replicas` after a loss of metadata: their
/// minimum is the number of replicas that were present, until the others are added again.
pub fn with_lowered_min_isr(image: &Image) -> impl Iterator<Item = String> {
    let reassignments = image.reassignments.iter().filter(|_| generation::losses(image) > 0);
    reassignments.filter_map(|(id, reassignment)| {
        let topic = image.topics.get(&id.topic)?;
        let is_lowered = reassignment.original.len() < min_isr(image, topic).min(reassignment.target.len());
        is_lowered.then(|| format!("{}-{}", topic.name, id.index))
    })
}

/// Returns whether this config of the cluster affects leaders or the ELR.
pub(super) fn affects_elections(name: &str) -> bool {
    name == MIN_ISR || name == UNCLEAN_LEADER_ELECTION_ENABLE.name
}

/// Returns the topic's configs if they set `key`, else the cluster's, in which it has the same name.
fn values<'a>(image: &'a Image, topic: &'a Topic, key: &Key) -> Values<'a> {
    Values::of(if topic.configs.contains_key(key.name) { &topic.configs } else { &image.cluster_configs })
}
