//! Computes the target assignment of a group.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};

use super::GroupUpdate;
use crate::group::{
    assignor::{Assignor, Subscriber, Topics},
    member_sessions::assignment_delay,
    record::{ConsumerGroupTargetAssignmentMember, ConsumerGroupTargetAssignmentMetadata, ConsumerRecord},
    request::MemberId,
};

const LOGGER: &str = "quorate_core::coordinator::group::consumer::target";

impl GroupUpdate<'_, '_> {
    pub(super) fn assignor(&self) -> Assignor {
        self.group.assignor(self.scope.config.consumer.default_assignor())
    }

    /// Computes a new target assignment if the group has changed since the last one. Several changes within
    /// `consumer.assignment.interval.ms` lead to one assignment.
    pub(in crate::group) fn update_target(&mut self) {
        let (epoch, target) = (self.group.epoch(), self.group.target());
        if target.epoch >= epoch {
            return;
        }
        let interval = self.scope.config.consumer.assignment_interval.of(self.configs());
        let delay = assignment_delay(interval, target.time_ms, self.scope.context.wall_ms);
        if let Some(delay) = delay.filter(|_| self.group.size() > 1) {
            return self.sessions.schedule_assignment(self.id, delay, self.scope);
        }
        for (id, partitions) in self.compute_target() {
            let value = ConsumerGroupTargetAssignmentMember { partitions };
            self.write(ConsumerRecord::TargetAssignmentMember(id, Some(value)));
        }
        let metadata = ConsumerGroupTargetAssignmentMetadata { epoch, time_ms: self.scope.context.wall_ms };
        self.write(ConsumerRecord::TargetAssignmentMetadata(Some(metadata)));
    }

    /// Returns the members whose assignment changes.
    fn compute_target(&self) -> Vec<(MemberId, BTreeSet<PartitionId>)> {
        let image = self.scope.context.image;
        let mut members: Vec<_> = self.group.members().collect();
        // A static member keeps its place when it returns with another id.
        members.sort_by_key(|(id, metadata, _)| metadata.instance.as_ref().unwrap_or(id));
        // Most members have the same subscription, which is looked up once.
        let mut subscribed: BTreeMap<_, BTreeSet<TopicId>> = BTreeMap::new();
        for (_, metadata, _) in &members {
            subscribed.entry((&metadata.topics, &metadata.regex)).or_insert_with(|| {
                self.group.subscription(metadata).filter_map(|name| image.names.get(name).copied()).collect()
            });
        }
        let subscribers = members.iter().filter_map(|(_, metadata, member)| {
            let topics = subscribed.get(&(&metadata.topics, &metadata.regex))?;
            Some(Subscriber { topics, assigned: &member.target })
        });
        let subscribers: Vec<Subscriber<'_>> = subscribers.collect();
        let partitions = |topic: &TopicId| {
            let topic = image.topics.get(topic)?;
            Some((topic.id, i32::try_from(topic.partitions.len()).ok()?))
        };
        let topics: Topics = subscribed.values().flatten().filter_map(partitions).collect();
        let assignor = self.assignor();
        let assignments = assignor.assign(&topics, &subscribers);
        tracing::info!(
            target: LOGGER,
            group = &**self.id,
            "assignment of epoch {} by {}: {} members, {} topics",
            self.group.epoch(),
            assignor.name(),
            members.len(),
            topics.len()
        );
        let changed =
            members.into_iter().zip(assignments).filter(|((_, _, member), new)| *member.target != *new);
        changed.map(|((id, ..), partitions)| (id.clone(), partitions)).collect()
    }
}
