//! A topology with the topics of the cluster: its tasks, or the reason why it has none.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_metadata::Image;
use quorate_protocol::bodies::streams_group_heartbeat_response::Status;

use crate::group::{
    request::streams::{StatusCode, StreamsError},
    topology::{
        InternalTopic, Topology,
        limits::INPUT_PARTITIONS_MAX,
        partition_counts::{self, Counts, Existing, count_of},
        tasks::Tasks,
    },
};

/// The number of topics that a status names.
const NAMED_TOPICS_MAX: usize = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ConfiguredTopology {
    /// By id. Empty if there is a problem.
    pub(super) subtopologies: BTreeMap<Arc<str>, ConfiguredSubtopology>,
    /// The counts of the internal topics. Empty if there is a problem.
    pub(super) counts: Counts,
    /// The internal topics to create, with their counts.
    pub(super) missing: Arc<[InternalTopic]>,
    /// The reason why no task is assigned.
    pub(super) problem: Option<Status>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ConfiguredSubtopology {
    pub(super) tasks: i32,
    /// Only tasks with a changelog have standbys.
    pub(super) is_stateful: bool,
    pub(super) inputs: Counts,
}

impl ConfiguredTopology {
    pub(super) fn new(topology: &Topology, image: &Image) -> Self {
        Self::with_topics(topology, &|name| i32::try_from(image.topic(name)?.partitions.len()).ok())
    }

    pub(super) fn with_topics(topology: &Topology, existing: Existing<'_>) -> Self {
        let sources = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&Arc<str>> = sources.filter(|topic| existing(topic).is_none()).collect();
        let problem = if missing.is_empty() {
            match Self::with_sources(topology, existing) {
                Ok(configured) => return configured,
                Err(reason) => StatusCode::IncorrectlyPartitionedTopics.with(reason),
            }
        } else {
            let names = summary(missing.into_iter());
            StatusCode::MissingSourceTopics.with(format!("Source topics {names} are missing."))
        };
        Self { problem: Some(problem), ..Self::default() }
    }

    fn with_sources(topology: &Topology, existing: Existing<'_>) -> Result<Self, String> {
        let counts = partition_counts::of_internal_topics(topology, existing)?;
        let (mut subtopologies, mut missing) = (BTreeMap::new(), BTreeMap::new());
        for subtopology in &topology.subtopologies {
            for topic in subtopology.internal_topics() {
                let (name, partitions) = (&topic.name, counts.get(&topic.name).copied().unwrap_or_default());
                match existing(name) {
                    Some(found) if found == partitions => {}
                    Some(found) => {
                        return Err(format!(
                            "Existing topic {name} has different number of partitions: expected {partitions}, found {found}"
                        ));
                    }
                    None => drop(missing.insert(name, InternalTopic { partitions, ..topic.clone() })),
                }
            }
            let inputs = subtopology.input_topics();
            let inputs: Counts =
                inputs.map(|name| (name.clone(), count_of(name, existing, &counts))).collect();
            let tasks = inputs.values().copied().max().unwrap_or_default();
            let is_stateful = !subtopology.changelog_topics.is_empty();
            subtopologies
                .insert(subtopology.id.clone(), ConfiguredSubtopology { tasks, is_stateful, inputs });
        }
        let inputs = subtopologies.values().flat_map(|subtopology| subtopology.inputs.values());
        let partitions: u64 = inputs.map(|count| u64::from(count.unsigned_abs())).sum();
        if partitions > INPUT_PARTITIONS_MAX as u64 {
            return Err(format!(
                "The topology reads {partitions} partitions, and the limit is {INPUT_PARTITIONS_MAX}."
            ));
        }
        if missing.is_empty() {
            return Ok(Self { subtopologies, counts, ..Self::default() });
        }
        let detail = format!("Internal topics are missing: {}", summary(missing.keys().copied()));
        let problem = Some(StatusCode::MissingInternalTopics.with(detail));
        Ok(Self { missing: missing.into_values().collect(), problem, ..Self::default() })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    /// Checks the tasks that a member reports.
    pub(super) fn validate(&self, owned: &Tasks) -> Result<(), StreamsError> {
        for task in owned.iter().filter(|_| self.is_ready()) {
            let (id, partition) = (&task.subtopology, task.partition);
            let message = match self.subtopologies.get(id).map(|subtopology| subtopology.tasks) {
                Some(tasks) if (0..tasks).contains(&partition) => continue,
                Some(tasks) => format!(
                    "Task {partition} for subtopology {id} is invalid. Number of tasks for this subtopology: {tasks}"
                ),
                None => format!("Subtopology {id} does not exist in the topology."),
            };
            return Err(StreamsError::invalid_request(message));
        }
        Ok(())
    }
}

fn summary<'a>(topics: impl ExactSizeIterator<Item = &'a Arc<str>>) -> String {
    let further = topics.len().saturating_sub(NAMED_TOPICS_MAX);
    let named = topics.take(NAMED_TOPICS_MAX).map(|name| &**name).collect::<Vec<_>>().join(", ");
    if further == 0 { named } else { format!("{named} and {further} additional topics") }
}
