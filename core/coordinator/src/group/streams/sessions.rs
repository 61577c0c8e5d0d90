//! The state of a streams group that is not replicated.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_consensus::{ids::LogIndex, runtime::Moment};
use quorate_metadata::Image;

use super::{StreamsUpdate, configured::ConfiguredTopology, endpoints::CachedEndpoint};
use crate::group::{
    ids::MemberId,
    member_sessions::{MemberSessions, REVOCATION_TIMEOUT_MIN},
    record::streams::MemberState,
    request::streams::StreamsGroupHeartbeat,
    topics_hash::hash_of_topics,
    topology::{Topology, limits::TASK_OFFSETS_MAX, tasks::TaskOffsets},
};

const LOGGER: &str = "quorate_core::coordinator::group::streams::sessions";

/// Exists on the coordinator while the group has members.
#[derive(Debug, Default)]
pub(in crate::group) struct StreamsSessions {
    pub(super) members: MemberSessions<Option<CachedEndpoint>>,
    /// The offsets and end offsets of each member's tasks.
    pub(super) offsets: BTreeMap<MemberId, [Arc<TaskOffsets>; 2]>,
    /// The end of the initial rebalance delay.
    pub(super) delay_end: Moment,
    /// The first member that has requested the shutdown of the application.
    pub(super) shutdown_requester: Option<MemberId>,
    /// Changes with the endpoints of the members or with their partitions.
    pub(super) endpoint_epoch: i32,
    topics: Option<Topics>,
}

/// A topology with its topics in an image.
#[derive(Clone, Debug)]
pub(super) struct Topics {
    topology: Arc<Topology>,
    image: LogIndex,
    pub(super) hash: i64,
    pub(super) configured: Arc<ConfiguredTopology>,
}

impl StreamsSessions {
    /// Looks the topics up only after a change of the image, and configures the topology only after a change of its topics.
    pub(super) fn topics(&mut self, topology: &Arc<Topology>, image: &Image) -> Topics {
        let cached = self.topics.take().filter(|cached| Arc::ptr_eq(&cached.topology, topology));
        let current = cached.as_ref().filter(|cached| cached.image == image.index);
        let hash =
            current.map_or_else(|| hash_of_topics(topology.required_topics(), image), |cached| cached.hash);
        let configured = cached.filter(|cached| cached.hash == hash).map(|cached| cached.configured);
        let configured = configured.unwrap_or_else(|| Arc::new(ConfiguredTopology::new(topology, image)));
        self.topics
            .insert(Topics { topology: topology.clone(), image: image.index, hash, configured })
            .clone()
    }

    pub(super) fn store_offsets(&mut self, request: &StreamsGroupHeartbeat) {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let [offsets, ends] = self.offsets.remove(&request.member).unwrap_or_default();
        let own = [
            request.task_offsets.clone().unwrap_or(offsets),
            request.task_end_offsets.clone().unwrap_or(ends),
        ];
        let count: usize = self.offsets.values().chain([&own]).flatten().map(|offsets| offsets.len()).sum();
        if count <= TASK_OFFSETS_MAX {
            self.offsets.insert(request.member.clone(), own);
        }
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.members.remove(id);
        self.offsets.remove(id);
    }

    pub(super) fn raise_endpoint_epoch(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or(1);
    }
}

impl StreamsUpdate<'_, '_> {
    /// Begins the sessions of all members.
    pub(in crate::group) fn restore_sessions(&mut self) {
        self.sessions.members.reset(self.scope.context.now, |id| self.group.member(id).is_some());
        self.sessions.offsets.retain(|id, _| self.group.member(id).is_some());
        // A member may have any epoch of an earlier coordinator, and must not take it for the current one.
        self.sessions.endpoint_epoch = i32::from_be_bytes(self.scope.context.rng.bytes()) & i32::MAX;
        for id in self.group.members().map(|(id, ..)| id.clone()).collect::<Vec<_>>() {
            self.renew_session(&id);
            self.limit_revocation(&id);
        }
    }

    pub(super) fn renew_session(&mut self, id: &MemberId) {
        let timeout = self.config.session_timeout.of(self.configs());
        self.sessions.members.renew(self.id, id, timeout, self.scope);
    }

    /// Limits the time for a revocation, after each change of a member's assignment.
    pub(super) fn limit_revocation(&mut self, id: &MemberId) {
        let revoking =
            self.group.member(id).filter(|(_, member)| member.current.state == MemberState::UnrevokedTasks);
        let timeout: Option<Duration> =
            revoking.map(|(metadata, _)| metadata.rebalance_timeout.max(REVOCATION_TIMEOUT_MIN));
        self.sessions.members.limit_step(self.id, id, timeout, self.scope);
    }

    /// Handles the scheduled check of a member.
    pub(in crate::group) fn check_session(&mut self, id: &MemberId) {
        if let Some(reason) = self.sessions.members.check(self.id, id, self.scope) {
            tracing::info!(target: LOGGER, group = &**self.id, "member {id} removed: {reason}");
            self.remove(id);
        }
    }
}
