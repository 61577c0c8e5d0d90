//! StreamsGroupHeartbeat: a member joins, moves to its assignment, and gets the status of the group.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::{StreamsGroupHeartbeatResponse, streams_group_heartbeat_response::Status, text},
    errors::ErrorCode,
};

use super::{StreamsUpdate, configured::ConfiguredTopology, reconciliation::Target, target::Delay};
use crate::group::{
    ids::MemberId,
    member_sessions::heartbeat_interval,
    record::{
        fields::milliseconds,
        streams::{CurrentAssignment, MemberMetadata, StreamsRecord},
    },
    request::streams::{Endpoint, StatusCode, StreamsError, StreamsGroupHeartbeat, StreamsHeartbeatResult},
    topology::{
        Topology,
        tasks::{Tasks, task_ids},
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::streams::heartbeat";

/// The first version of the API with [`StatusCode::MissingClientTags`].
const MISSING_CLIENT_TAGS: i16 = 1;

impl StreamsUpdate<'_, '_> {
    /// Handles a heartbeat. After an error, nothing has changed.
    pub(in crate::group) fn heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeat,
    ) -> Result<StreamsHeartbeatResult, StreamsError> {
        if request.epoch < 0 {
            return self.leave(request);
        }
        let (id, context) = (&request.member, self.scope.context);
        let replaced = self.admit(request)?;
        let topology = self.topology_for(request)?;
        let configured = self.sessions.topics(&topology, context.image).configured;
        request.owned.iter().try_for_each(|owned| configured.validate(owned))?;

        let is_new_group = self.group.topology().is_none();
        if is_new_group {
            self.write(StreamsRecord::Topology(Some(topology)));
        }
        if self.group.is_empty() {
            self.sessions.delay_end =
                context.now.plus(self.config.initial_rebalance_delay.of(self.configs()));
        }
        if let Some(replaced) = replaced {
            self.replace_static_member(&replaced, id);
        }
        let (endpoint_before, before) = self.endpoint_and_assignment(id);
        let has_member_changed = self.update_member(request);
        self.renew_session(id);
        self.sessions.store_offsets(request);
        self.record_shutdown(request);
        let delay = self.update_target(has_member_changed);
        self.reconcile(id, request.owned.as_ref());

        let (endpoint, current) = self.endpoint_and_assignment(id);
        let have_tasks_changed = !Arc::ptr_eq(&current, &before) && current.assigned != before.assigned;
        if !is_new_group && (endpoint != endpoint_before || (have_tasks_changed && endpoint.is_some())) {
            self.sessions.raise_endpoint_epoch();
        }
        let mut result = self.result(request, &configured, delay.as_ref());
        // After a lost response, the client repeats its older epoch, and reports its tasks.
        let is_behind = request.epoch != before.epoch
            || request.owned.as_ref().is_some_and(|owned| !owned.iter().eq(current.assigned.keys()));
        if request.epoch == 0 || have_tasks_changed || is_behind {
            let response = &mut result.response;
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] =
                task_ids(current.assigned.keys()).map(Some);
        }
        // The epoch begins again when the group has been empty, so that of a joining member proves nothing.
        if request.endpoint_epoch != self.sessions.endpoint_epoch
            || (request.epoch == 0 && endpoint.is_some())
        {
            result.endpoints = Some(self.endpoints(id, &configured));
        }
        Ok(result)
    }

    /// The topology of the group, or that of its first member.
    fn topology_for(&self, request: &StreamsGroupHeartbeat) -> Result<Arc<Topology>, StreamsError> {
        match (self.group.topology(), &request.topology) {
            (Some(stored), Some(sent)) if stored.epoch <= sent.epoch && stored != sent => {
                Err(StreamsError::invalid_request("Topology updates are not supported yet."))
            }
            (Some(topology), _) | (None, Some(topology)) => Ok(topology.clone()),
            // Its record was unreadable. The member joins again, and sends it.
            (None, None) => Err(ErrorCode::FENCED_MEMBER_EPOCH.into()),
        }
    }

    fn endpoint_and_assignment(&self, id: &MemberId) -> (Option<Endpoint>, Arc<CurrentAssignment>) {
        let member = self.group.member(id);
        member
            .map(|(metadata, member)| (metadata.endpoint.clone(), member.current.clone()))
            .unwrap_or_default()
    }

    /// Moves a member towards its target assignment.
    fn reconcile(&mut self, id: &MemberId, owned: Option<&Tasks>) {
        let epoch = self.group.target().epoch;
        let Some((_, member)) = self.group.member(id).filter(|(_, member)| !member.is_reconciled(epoch))
        else {
            return;
        };
        let target = Target {
            epoch,
            tasks: &member.target,
            is_unreleased: &|task| self.group.is_unreleased(task, id),
        };
        let next = member.current.reconcile(&target, owned);
        if next != *member.current {
            tracing::debug!(
                target: LOGGER,
                group = &**self.id,
                "member {id} moves from epoch {} to {}, {:?} with {} tasks",
                member.current.epoch,
                next.epoch,
                next.state,
                next.assigned.len()
            );
            self.write(StreamsRecord::CurrentMemberAssignment(id.clone(), Some(Arc::new(next))));
            self.limit_revocation(id);
        }
    }

    /// The response without tasks and endpoints.
    fn result(
        &self,
        request: &StreamsGroupHeartbeat,
        configured: &ConfiguredTopology,
        delay: Option<&Delay>,
    ) -> StreamsHeartbeatResult {
        let (configs, member) = (self.configs(), self.group.member(&request.member));
        let is_reconciled = member.is_some_and(|(_, member)| member.is_reconciled(self.group.epoch()));
        let statuses =
            member.map(|(metadata, _)| self.statuses(request.version, metadata, configured, delay));
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(text(&*request.member))
            .with_member_epoch(member.map_or(0, |(_, member)| member.current.epoch))
            .with_heartbeat_interval_ms(milliseconds(self.interval(configured, delay, is_reconciled)))
            .with_task_offset_interval_ms(milliseconds(self.config.task_offset_interval.of(configs)))
            .with_acceptable_recovery_lag(self.config.acceptable_recovery_lag(configs))
            .with_endpoint_information_epoch(self.sessions.endpoint_epoch)
            .with_status(statuses);
        StreamsHeartbeatResult {
            response: Box::new(response),
            endpoints: None,
            missing_topics: configured.missing.clone(),
            configured_interval: self.config.heartbeat_interval.of(configs),
        }
    }

    /// The time until the member's next heartbeat.
    fn interval(
        &self,
        configured: &ConfiguredTopology,
        delay: Option<&Delay>,
        is_reconciled: bool,
    ) -> Duration {
        let (interval, configs) = (self.config.heartbeat_interval, self.configs());
        // Kafka Streams fails when source topics are missing for two intervals.
        if !configured.is_ready() && configured.missing.is_empty() {
            return interval.of(configs);
        }
        let shortest =
            heartbeat_interval(interval, configs, self.group.size(), is_reconciled && configured.is_ready());
        // Nothing changes before the end of a delay, and the client logs a warning for each response with a status.
        delay.map_or(shortest, |delay| delay.rest.max(shortest).min(interval.of(configs)))
    }

    fn statuses(
        &self,
        version: i16,
        member: &MemberMetadata,
        configured: &ConfiguredTopology,
        delay: Option<&Delay>,
    ) -> Vec<Status> {
        let (own, epoch) =
            (member.topology_epoch, self.group.topology().map_or(0, |topology| topology.epoch));
        let stale = (own < epoch).then(|| {
            StatusCode::StaleTopology.with(format!(
                "The member's topology epoch {own} is behind the group's topology epoch {epoch}."
            ))
        });
        let delayed = delay.map(|Delay { reason, .. }| {
            StatusCode::AssignmentDelayed.with(format!("Assignment delayed due to the configured {reason}."))
        });
        let shutdown = self.sessions.shutdown_requester.as_ref().map(|id| {
            StatusCode::ShutdownApplication.with(format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for the entire application."
            ))
        });
        let mut missing = self.config.required_tags(self.configs());
        missing.retain(|tag| version >= MISSING_CLIENT_TAGS && !member.client_tags.contains_key(*tag));
        let tags = (!missing.is_empty()).then(|| {
            StatusCode::MissingClientTags.with(format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            ))
        });
        [stale, delayed, configured.problem.clone(), shutdown, tags].into_iter().flatten().collect()
    }
}
