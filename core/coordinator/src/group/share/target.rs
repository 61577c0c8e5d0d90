//! Computes the target assignment of a share group.

use std::collections::BTreeSet;

use quorate_consensus::ids::TopicId;

use super::{ShareUpdate, assignor};
use crate::group::{
    assignor::Subscriber,
    member_sessions::assignment_delay,
    record::{ConsumerGroupTargetAssignmentMember, ConsumerGroupTargetAssignmentMetadata, ShareRecord},
};

const LOGGER: &str = "quorate_core::coordinator::group::share::target";

impl ShareUpdate<'_, '_> {
    /// Adapts the group to the present topics, and computes a target assignment if one is due.
    pub(in crate::group) fn topics_changed(&mut self) {
        if self.group.has_other_partitions(self.scope.context.image) {
            self.begin_epoch();
        }
        self.initialize_subscribed_partitions();
        self.update_target();
    }

    /// Computes a new target assignment if the group has changed since the last one. Several changes within
    /// `share.assignment.interval.ms` lead to one assignment.
    pub(super) fn update_target(&mut self) {
        let target = self.group.target();
        if target.epoch >= self.group.epoch() {
            return;
        }
        let interval = self.config.assignment_interval.of(self.scope.configs(self.id));
        let delay = assignment_delay(interval, target.time_ms, self.scope.context.wall_ms);
        match delay.filter(|_| self.group.members().len() > 1) {
            Some(delay) => self.sessions.members.schedule_assignment(self.id, delay, self.scope),
            None => self.assign(),
        }
    }

    /// Computes the target assignment of the group epoch.
    pub(super) fn assign(&mut self) {
        let (group, image) = (self.group.clone(), self.scope.context.image);
        let members = group.members().iter().map(|(id, member)| {
            let topics = member.topics.iter().filter_map(|name| image.names.get(name).copied());
            let topics: BTreeSet<TopicId> =
                topics.filter(|id| !image.tiered.restores.contains_key(id)).collect();
            (id, topics, group.target_of(id))
        });
        let members: Vec<_> = members.collect();
        let subscribers: Vec<_> =
            members.iter().map(|(_, topics, assigned)| Subscriber { topics, assigned }).collect();
        let assignments = assignor::assign(&subscribers, |topic| group.initialized(topic));
        for ((id, _, before), partitions) in members.iter().zip(assignments) {
            if **before != partitions {
                let target = ConsumerGroupTargetAssignmentMember { partitions };
                self.write(ShareRecord::TargetAssignmentMember((*id).clone(), Some(target)));
            }
        }
        let (epoch, time_ms) = (group.epoch(), self.scope.context.wall_ms);
        let metadata = ConsumerGroupTargetAssignmentMetadata { epoch, time_ms };
        self.write(ShareRecord::TargetAssignmentMetadata(Some(metadata)));
        if !members.is_empty() {
            tracing::info!(target: LOGGER, group = &**self.id, "assignment of epoch {epoch}: {} members", members.len());
        }
    }
}
