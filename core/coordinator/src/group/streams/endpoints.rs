//! The partitions of each member's endpoint, by which a process finds the one that can serve an interactive query.

use std::sync::Arc;

use quorate_protocol::bodies::{
    streams_group_heartbeat_response::{EndpointToPartitions, TopicPartition},
    text,
};

use super::{StreamsUpdate, configured::ConfiguredTopology};
use crate::group::{
    ids::MemberId,
    record::streams::CurrentAssignment,
    request::streams::Endpoint,
    topology::tasks::{Role, by_subtopology},
};

/// The entry of a member, and its inputs. Each change sends all entries to all members.
#[derive(Debug)]
pub(super) struct CachedEndpoint {
    endpoint: Endpoint,
    current: Arc<CurrentAssignment>,
    configured: Arc<ConfiguredTopology>,
    entry: Arc<EndpointToPartitions>,
}

impl StreamsUpdate<'_, '_> {
    /// An entry for each member with an endpoint. As in Kafka, that of the requester is the last one.
    pub(super) fn endpoints(
        &mut self,
        requester: &MemberId,
        configured: &Arc<ConfiguredTopology>,
    ) -> Vec<Arc<EndpointToPartitions>> {
        let mut members: Vec<_> = self.group.members().collect();
        members.sort_by_key(|(id, ..)| *id == requester);
        let entries = members.into_iter().filter_map(|(id, metadata, member)| {
            let (endpoint, cache) = (metadata.endpoint.as_ref()?, self.sessions.members.get_mut(id)?);
            cache.take_if(|cached| {
                cached.endpoint != *endpoint
                    || !Arc::ptr_eq(&cached.current, &member.current)
                    || !Arc::ptr_eq(&cached.configured, configured)
            });
            let cached = cache.get_or_insert_with(|| CachedEndpoint {
                endpoint: endpoint.clone(),
                current: member.current.clone(),
                configured: configured.clone(),
                entry: Arc::new(entry(endpoint, &member.current, configured)),
            });
            Some(cached.entry.clone())
        });
        entries.collect()
    }
}

fn entry(
    endpoint: &Endpoint,
    current: &CurrentAssignment,
    configured: &ConfiguredTopology,
) -> EndpointToPartitions {
    let partitions = |role| {
        let mut topics = Vec::new();
        for (id, tasks) in by_subtopology(current.assigned.keys(), role) {
            for (topic, count) in configured.subtopologies.get(id).into_iter().flat_map(|found| &found.inputs)
            {
                // A smaller topic has no partitions for the last tasks.
                let partitions: Vec<i32> = tasks.iter().copied().take_while(|index| index < count).collect();
                if !partitions.is_empty() {
                    topics.push(
                        TopicPartition::default().with_topic(text(&**topic)).with_partitions(partitions),
                    );
                }
            }
        }
        topics
    };
    EndpointToPartitions::default()
        .with_user_endpoint(endpoint.to_message())
        .with_active_partitions(partitions(Role::Active))
        .with_standby_partitions(partitions(Role::Standby))
}
