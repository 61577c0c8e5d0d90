//! Checks and copies the topology of a heartbeat.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::bodies::{StrBytes, streams_group_heartbeat_request as wire};

use super::error::StreamsError;
use crate::group::topology::{
    CopartitionGroup, InternalTopic, KeyValues, Subtopology, Topology,
    limits::{SUBTOPOLOGY_ID_BYTES_MAX, TOPOLOGY_BYTES_MAX, TOPOLOGY_ENTRIES_MAX},
    partition_counts,
};

/// Returns each topic of a topology once, in the order of the request.
///
/// # Errors
/// If the topology exceeds a limit.
pub fn topics_of_topology(topology: &wire::Topology) -> Result<Vec<&str>, StreamsError> {
    check_size(topology)?;
    let mut seen = BTreeSet::new();
    Ok(topology.subtopologies.iter().flat_map(topics).filter(|name| seen.insert(*name)).collect())
}

fn topics(subtopology: &wire::Subtopology) -> impl Iterator<Item = &str> {
    let plain = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
    plain.chain(internal_topics(subtopology).map(|topic| &topic.name)).map(StrBytes::as_str)
}

fn internal_topics(subtopology: &wire::Subtopology) -> impl Iterator<Item = &wire::TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

fn check_size(topology: &wire::Topology) -> Result<(), StreamsError> {
    let entry_sizes = topology.subtopologies.iter().flat_map(|subtopology| {
        let configs = internal_topics(subtopology).flat_map(|topic| &topic.topic_configs);
        let groups = subtopology.copartition_groups.iter().flat_map(|group| {
            std::iter::repeat_n(0, 1 + group.source_topics.len() + group.repartition_source_topics.len())
        });
        let names = topics(subtopology).chain([subtopology.subtopology_id.as_str()]).map(str::len);
        names.chain(configs.map(|config| config.key.len() + config.value.len())).chain(groups)
    });
    let mut bytes = 0;
    for (index, size) in entry_sizes.enumerate() {
        bytes += size;
        if index >= TOPOLOGY_ENTRIES_MAX || bytes > TOPOLOGY_BYTES_MAX {
            return Err(StreamsError::invalid_topology(format!(
                "The topology is too large: the limits are {TOPOLOGY_ENTRIES_MAX} subtopologies, topics and topic configs, and {TOPOLOGY_BYTES_MAX} bytes."
            )));
        }
    }
    Ok(())
}

/// Copies a topology, and refuses one that no topics of the cluster could make valid.
pub(super) fn read(requested: &wire::Topology) -> Result<Topology, StreamsError> {
    check_size(requested)?;
    let topology = Topology::new(requested.epoch, requested.subtopologies.iter().map(subtopology).collect());
    validate(&topology).map_err(StreamsError::invalid_topology)?;
    Ok(topology)
}

fn validate(topology: &Topology) -> Result<(), String> {
    let mut changelogs = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.changelog_topics);
    if let Some(InternalTopic { name, partitions, .. }) = changelogs.find(|topic| topic.partitions != 0) {
        return Err(format!(
            "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
        ));
    }
    if topology.epoch < 0 {
        return Err("Topology epoch must be non-negative.".to_owned());
    }
    partition_counts::of_repartition_topics(topology, &|_| Some(1))?;
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = &subtopology.id;
        if id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
            return Err(format!("A subtopology id is longer than {SUBTOPOLOGY_ID_BYTES_MAX} bytes."));
        }
        if !ids.insert(id) {
            return Err(format!("Subtopology {id} occurs twice."));
        }
        if subtopology.input_topics().next().is_none() {
            return Err(format!("No source topics found for subtopology {id}"));
        }
        if let Some(topic) = subtopology.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
            return Err(format!("Repartition topic {} has a negative partition count.", topic.name));
        }
        let groups = subtopology.copartition_groups.iter();
        if groups.flat_map(|group| subtopology.topics_of(group)).any(|topic| topic.is_none()) {
            return Err(format!("A copartition group of subtopology {id} has an index without a topic."));
        }
    }
    Ok(())
}

fn subtopology(requested: &wire::Subtopology) -> Subtopology {
    let names = |names: &[StrBytes]| names.iter().map(shared).collect();
    let topic = |topic: &wire::TopicInfo| InternalTopic {
        name: shared(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: key_values(&topic.topic_configs),
    };
    let groups = requested.copartition_groups.iter().map(|group| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    });
    Subtopology {
        id: shared(&requested.subtopology_id),
        source_topics: names(&requested.source_topics),
        changelog_topics: requested.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&requested.repartition_sink_topics),
        repartition_source_topics: requested.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: groups.collect(),
    }
}

pub(super) fn shared(text: &StrBytes) -> Arc<str> {
    text.as_str().into()
}

pub(super) fn key_values(entries: &[wire::KeyValue]) -> KeyValues {
    entries.iter().map(|entry| (shared(&entry.key), shared(&entry.value))).collect()
}
