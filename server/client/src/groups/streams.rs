//! The topology and the tasks of a streams group (KIP-1071).

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{StrBytes, streams_group_describe_response as described},
    consumer_protocol::TopicPartitions,
};

use crate::cluster::endpoint;

/// The parts of a streams group that other groups lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsDetails {
    pub subtopologies: Vec<Subtopology>,
    /// By member id.
    pub members: BTreeMap<String, StreamsMember>,
    /// The topics of the topology that do not exist. No task is assigned while there is one.
    pub missing_topics: Vec<String>,
}

/// The topics of a part of the topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtopology {
    pub id: String,
    /// The source topics, and the repartition topics that it reads.
    pub sources: Vec<String>,
    pub repartition_sinks: Vec<String>,
    pub changelogs: Vec<String>,
}

/// The process and the tasks of a member. Tasks are partitions by subtopology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsMember {
    pub process_id: String,
    /// `application.server`, for interactive queries.
    pub endpoint: Option<String>,
    pub active: BTreeMap<String, Vec<i32>>,
    pub standby: BTreeMap<String, Vec<i32>>,
    pub warmup: BTreeMap<String, Vec<i32>>,
}

impl StreamsDetails {
    pub(super) fn new(group: &described::DescribedGroup) -> Self {
        let subtopologies =
            group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        let members =
            group.members.iter().map(|member| (member.member_id.to_string(), StreamsMember::new(member)));
        Self {
            subtopologies: subtopologies.map(Subtopology::new).collect(),
            members: members.collect(),
            missing_topics: Vec::new(),
        }
    }

    /// The topics that must exist before tasks are assigned.
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.subtopologies.iter().flat_map(|part| part.sources.iter().chain(&part.changelogs))
    }

    /// The partitions that the active tasks of a member read.
    pub(super) fn assignment(&self, member: &str) -> TopicPartitions {
        let mut assignment = TopicPartitions::new();
        for part in &self.subtopologies {
            let Some(indexes) = self.members.get(member).and_then(|member| member.active.get(&part.id))
            else {
                continue;
            };
            assignment.extend(part.sources.iter().map(|topic| (topic.clone(), indexes.clone())));
        }
        assignment
    }
}

impl Subtopology {
    fn new(part: &described::Subtopology) -> Self {
        let name = |topic: &described::TopicInfo| topic.name.to_string();
        let sources = part.source_topics.iter().map(StrBytes::to_string);
        Self {
            id: part.subtopology_id.to_string(),
            sources: sources.chain(part.repartition_source_topics.iter().map(name)).collect(),
            repartition_sinks: part.repartition_sink_topics.iter().map(StrBytes::to_string).collect(),
            changelogs: part.state_changelog_topics.iter().map(name).collect(),
        }
    }
}

impl StreamsMember {
    fn new(member: &described::Member) -> Self {
        let tasks = |tasks: &[described::TaskIds]| {
            tasks.iter().map(|own| (own.subtopology_id.to_string(), own.partitions.clone())).collect()
        };
        Self {
            process_id: member.process_id.to_string(),
            endpoint: member.user_endpoint.as_ref().map(|own| endpoint(&own.host, own.port.into())),
            active: tasks(&member.assignment.active_tasks),
            standby: tasks(&member.assignment.standby_tasks),
            warmup: tasks(&member.assignment.warmup_tasks),
        }
    }
}
