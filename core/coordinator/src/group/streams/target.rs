//! Begins group epochs, and computes their target assignments.

use std::{sync::Arc, time::Duration};

use super::{
    StreamsUpdate,
    assignor::{self, Candidate},
    configured::ConfiguredTopology,
    sessions::Topics,
};
use crate::group::{
    member_sessions::assignment_delay,
    record::{
        ConsumerGroupTargetAssignmentMetadata as TargetMetadata,
        streams::{StreamsGroupMetadata, StreamsRecord},
    },
    topology::tasks::TaskOffsets,
};

const LOGGER: &str = "quorate_core::coordinator::group::streams::target";

/// The wait for the next target assignment.
pub(super) struct Delay {
    pub(super) rest: Duration,
    /// The config that causes it, in the words of the status.
    pub(super) reason: &'static str,
}

impl StreamsUpdate<'_, '_> {
    /// Computes a new target assignment if the topics or the configs have changed.
    pub(in crate::group) fn refresh(&mut self) {
        if !self.group.is_empty() {
            self.update_target(false);
        }
    }

    /// Begins a group epoch after any change, and computes its target assignment unless that must wait.
    pub(super) fn update_target(&mut self, have_members_changed: bool) -> Option<Delay> {
        let topology = self.group.topology()?.clone();
        let topics = self.sessions.topics(&topology, self.scope.context.image);
        self.update_epoch(&topics, topology.epoch, have_members_changed);
        let epoch = self.group.epoch();
        if self.group.target().epoch >= epoch {
            return None;
        }
        if let Some(delay) = self.delay().filter(|_| !self.group.is_empty()) {
            self.sessions.members.schedule_assignment(self.id, delay.rest, self.scope);
            return Some(delay);
        }
        self.assign(&topics.configured);
        let metadata = TargetMetadata { epoch, time_ms: self.scope.context.wall_ms };
        self.write(StreamsRecord::TargetAssignmentMetadata(Some(metadata)));
        None
    }

    fn update_epoch(&mut self, topics: &Topics, topology_epoch: i32, have_members_changed: bool) {
        let mut metadata = StreamsGroupMetadata {
            epoch: self.group.epoch(),
            metadata_hash: topics.hash,
            validated_topology_epoch: topics.configured.is_ready().then_some(topology_epoch),
            assignment_configs: self.config.assignment_configs(self.configs()),
        };
        let before = self.group.metadata();
        if !have_members_changed && before == Some(&metadata) {
            return;
        }
        if before.is_none_or(|before| before.metadata_hash != topics.hash) {
            if let Some(problem) = &topics.configured.problem {
                let detail = problem.status_detail.as_str();
                tracing::info!(target: LOGGER, group = &**self.id, "no tasks are assigned: {detail}");
            }
            // A task can get another partition without a change of any assignment.
            if self.group.is_ready() {
                self.sessions.raise_endpoint_epoch();
            }
        }
        metadata.epoch = metadata.epoch.saturating_add(1);
        self.write(StreamsRecord::Metadata(Some(metadata)));
    }

    fn delay(&self) -> Option<Delay> {
        let context = self.scope.context;
        if self.sessions.delay_end > context.now {
            return Some(Delay {
                rest: self.sessions.delay_end.since(context.now),
                reason: "initial rebalance delay",
            });
        }
        let interval = self.config.assignment_interval.of(self.configs());
        let rest = assignment_delay(interval, self.group.target().time_ms, context.wall_ms)?;
        (self.group.size() > 1).then_some(Delay { rest, reason: "assignment interval" })
    }

    fn assign(&mut self, configured: &ConfiguredTopology) {
        let (group, no_offsets) = (self.group.clone(), TaskOffsets::new());
        let members = group.members().map(|(id, metadata, member)| Candidate {
            process: &metadata.process,
            assigned: &member.current.assigned,
            offsets: self.sessions.offsets.get(id).map_or(&no_offsets, |[offsets, _]| offsets),
        });
        let standbys = self.config.standbys(self.configs());
        let assignments = assignor::assign(&configured.subtopologies, &members.collect::<Vec<_>>(), standbys);
        tracing::info!(
            target: LOGGER,
            group = &**self.id,
            "assignment of epoch {}: {} members, {} tasks with their standbys",
            group.epoch(),
            group.size(),
            assignments.iter().map(|tasks| tasks.len()).sum::<usize>()
        );
        for ((id, _, member), tasks) in group.members().zip(assignments) {
            if *member.target != tasks {
                self.write(StreamsRecord::TargetAssignmentMember(id.clone(), Some(Arc::new(tasks))));
            }
        }
    }
}
