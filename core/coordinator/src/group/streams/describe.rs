//! StreamsGroupDescribe: the topology of a group, and its members with their tasks.

use std::sync::Arc;

use quorate_metadata::Image;
use quorate_protocol::bodies::{StrBytes, streams_group_describe_response as wire, text};

use super::{
    assignor::STICKY, configured::ConfiguredTopology, group::StreamsGroup, sessions::StreamsSessions,
};
use crate::group::{
    request::streams::{DescribedStreamsGroup, Endpoint},
    topology::{
        InternalTopic, KeyValues, Topology,
        tasks::{Task, TaskOffsets, task_ids},
    },
};

impl StreamsGroup {
    pub(in crate::group) fn describe(
        &self,
        id: &str,
        sessions: Option<&StreamsSessions>,
        image: &Image,
    ) -> DescribedStreamsGroup {
        let members = self.members().map(|(id, metadata, member)| {
            let offsets = sessions.and_then(|sessions| sessions.offsets.get(id)).cloned();
            let [offsets, end_offsets] = offsets.unwrap_or_default();
            wire::Member::default()
                .with_member_id(text(&**id))
                .with_member_epoch(member.current.epoch)
                .with_instance_id(metadata.instance.as_deref().map(text))
                .with_rack_id(metadata.rack.as_deref().map(text))
                .with_client_id(text(&*metadata.client_id))
                .with_client_host(text(&*metadata.client_host))
                .with_topology_epoch(metadata.topology_epoch)
                .with_process_id(text(&*metadata.process))
                .with_user_endpoint(metadata.endpoint.as_ref().map(Endpoint::to_message))
                .with_client_tags(key_values(&metadata.client_tags))
                .with_task_offsets(task_offsets(&offsets))
                .with_task_end_offsets(task_offsets(&end_offsets))
                .with_assignment(assignment(member.current.assigned.keys()))
                .with_target_assignment(assignment(member.target.iter()))
        });
        let described = wire::DescribedGroup::default()
            .with_group_id(text(id))
            .with_group_state(text(self.state_name()))
            .with_group_epoch(self.epoch())
            .with_assignment_epoch(self.target().epoch)
            .with_assignor_name(Some(text(STICKY)))
            .with_topology(self.topology().map(|stored| topology(stored, image)))
            .with_members(members.collect());
        DescribedStreamsGroup(Box::new(described))
    }
}

/// The internal topics have their decided numbers of partitions only if the topology is ready.
fn topology(stored: &Topology, image: &Image) -> wire::Topology {
    let counts = ConfiguredTopology::new(stored, image).counts;
    let internal = |topics: &[InternalTopic]| {
        let mut topics: Vec<&InternalTopic> = topics.iter().collect();
        topics.sort_by_key(|topic| &topic.name);
        let described = topics.into_iter().map(|topic| {
            wire::TopicInfo::default()
                .with_name(text(&*topic.name))
                .with_partitions(counts.get(&topic.name).copied().unwrap_or(topic.partitions))
                .with_replication_factor(topic.replication_factor)
                .with_topic_configs(key_values(&topic.configs))
        });
        described.collect()
    };
    let subtopologies = stored.subtopologies.iter().map(|subtopology| {
        wire::Subtopology::default()
            .with_subtopology_id(text(&*subtopology.id))
            .with_source_topics(sorted(&subtopology.source_topics))
            .with_repartition_sink_topics(sorted(&subtopology.repartition_sink_topics))
            .with_state_changelog_topics(internal(&subtopology.changelog_topics))
            .with_repartition_source_topics(internal(&subtopology.repartition_source_topics))
    });
    wire::Topology::default().with_epoch(stored.epoch).with_subtopologies(Some(subtopologies.collect()))
}

fn sorted(names: &[Arc<str>]) -> Vec<StrBytes> {
    let mut names: Vec<&str> = names.iter().map(|name| &**name).collect();
    names.sort_unstable();
    names.into_iter().map(text).collect()
}

fn key_values(entries: &KeyValues) -> Vec<wire::KeyValue> {
    let entries = entries.iter();
    entries
        .map(|(key, value)| wire::KeyValue::default().with_key(text(&**key)).with_value(text(&**value)))
        .collect()
}

fn task_offsets(offsets: &TaskOffsets) -> Vec<wire::TaskOffset> {
    let described = offsets.iter().map(|((subtopology, partition), offset)| {
        let task = wire::TaskOffset::default().with_subtopology_id(text(&**subtopology));
        task.with_partition(*partition).with_offset(*offset)
    });
    described.collect()
}

fn assignment<'a>(tasks: impl Iterator<Item = &'a Task> + Clone) -> wire::Assignment {
    let [active, standby, warmup] = task_ids(tasks);
    wire::Assignment::default()
        .with_active_tasks(active)
        .with_standby_tasks(standby)
        .with_warmup_tasks(warmup)
}
