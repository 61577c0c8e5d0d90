//! Handles the events of a shard: records, changes of the leader and of the metadata, requests and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    ids::{Offset, PartitionId, ProducerId},
    runtime::Moment,
};
use quorate_metadata::{Image, configs::Values, settings::is_cleanup_paused};
use quorate_protocol::{errors::ErrorCode, transaction::TransactionResult};

use super::{
    classic::ClassicGroup,
    group_updates::TOPICS_UPDATE_DELAY,
    groups::Group,
    record::GroupRecord,
    request::{GroupId, Request, Response},
    scope::{GroupScope, Timeout},
    shard::GroupShard,
    share::ShareConfig,
    streams::StreamsConfig,
};
use crate::{Context, InvalidRecord, Output, Record, RequestId, Shard, ShareStateChanges, timers::Timers};

impl Shard for GroupShard {
    type Request = Request;
    type Response = Response;

    fn apply(&mut self, offset: Offset, record: &Record) -> Result<(), InvalidRecord> {
        match GroupRecord::decode(record).map_err(|error| InvalidRecord(error.to_string()))? {
            GroupRecord::OffsetCommit(key, value) => self.offsets.apply(offset, key, value),
            decoded => {
                let id = decoded.group().clone();
                self.groups.apply(decoded, record.value.is_none());
                self.uncommitted.insert(id, offset.plus(1));
            }
        }
        Ok(())
    }

    fn apply_transactional(&mut self, producer: ProducerId, record: &Record) -> Result<(), InvalidRecord> {
        let record = GroupRecord::decode(record).map_err(|error| InvalidRecord(error.to_string()))?;
        let GroupRecord::OffsetCommit(key, Some(value)) = record else {
            return Err(InvalidRecord("only offsets may be part of a transaction".to_owned()));
        };
        self.offsets.pending.insert(producer, key, value);
        Ok(())
    }

    fn apply_marker(&mut self, offset: Offset, producer: ProducerId, result: TransactionResult) {
        self.offsets.apply_marker(offset, producer, result);
        self.wake_held_fetches();
    }

    fn count_skipped(&mut self, records: u64) {
        self.skipped_records += records;
    }

    fn commit(&mut self, high_watermark: Offset) {
        self.offsets.commit(high_watermark);
        self.uncommitted.retain(|_, end| *end > high_watermark);
    }

    fn configure(&mut self, values: Values<'_>) {
        (self.share_config, self.streams_config) = (ShareConfig::read(values), StreamsConfig::read(values));
    }

    fn become_leader(&mut self, context: &Context<'_>) -> Output<Response> {
        self.leader_since = context.now;
        let mut output = Output::default();
        let mut scope =
            GroupScope { context, config: &self.config, timers: &mut self.timers, output: &mut output };
        self.groups.active_classic = self
            .groups
            .logged
            .keys()
            .filter_map(|id| Some((id, self.groups.logged_classic(id)?)))
            .map(|(id, logged)| (id.clone(), ClassicGroup::restore(id.clone(), logged, &mut scope)))
            .collect();
        let next = context.now.plus(self.config.offsets_retention_check_interval);
        self.timers.schedule(next, Timeout::OffsetsRetention);
        let mut output = Output { may_split: true, ..Output::default() };
        self.restore_groups(context, &mut output);
        output.records.extend(self.lower_offsets(context.image));
        output
    }

    fn resign(&mut self) {
        self.groups.active_classic = BTreeMap::new();
        self.consumer_sessions = BTreeMap::new();
        self.share_sessions = BTreeMap::new();
        self.streams_sessions = BTreeMap::new();
        self.changing_share_groups = BTreeSet::new();
        self.held_fetches = BTreeMap::new();
        self.restores.removed.clear();
        self.timers = Timers::default();
        self.is_topics_update_due = false;
        self.is_lowering_due = false;
        self.outdated_groups = BTreeSet::new();
    }

    fn handle(&mut self, id: RequestId, request: Request, context: &Context<'_>) -> Output<Response> {
        let group = request.group().cloned();
        let mut output = self.handle_request(id, request, context);
        if output.records.is_empty()
            && let Some(group) = group
        {
            let group_end = self.uncommitted.get(&group).copied().unwrap_or_default();
            output.depends_on = output.depends_on.max(Some(group_end));
        }
        output
    }

    fn handle_transactional(
        &mut self,
        id: RequestId,
        request: Request,
        context: &Context<'_>,
    ) -> Output<Response> {
        let refused = |error| Output { reads: vec![(id, Err(error))], ..Output::default() };
        match request {
            _ if self.restores.delays(&request, context.image) => {
                refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            Request::CommitOffsets(request) => self.commit_transactional_offsets(id, request, context),
            _ => refused(ErrorCode::INVALID_REQUEST),
        }
    }

    fn is_independent(request: &Request) -> bool {
        matches!(request, Request::CommitOffsets(_))
    }

    fn cancel(&mut self, id: RequestId, context: &Context<'_>) -> Output<Response> {
        self.held_fetches.remove(&id);
        self.share_sessions.values_mut().for_each(|sessions| sessions.cancel(id));
        self.decide(context, |groups, scope| {
            // Few groups are in a rebalance.
            let mut rebalancing = groups.values_mut().filter(|group| group.is_rebalancing());
            rebalancing.any(|group| group.cancel(id, scope));
        })
    }

    /// Groups whose state was not logged continue with the state in the log, as after an election.
    fn append_failed(&mut self, records: &[Record], context: &Context<'_>) -> Output<Response> {
        self.lower_offsets_later(context);
        let mut output = Output::default();
        let mut seen = BTreeSet::new();
        for record in records.iter().filter_map(|record| GroupRecord::decode(record).ok()) {
            let id = record.group().clone();
            match record {
                GroupRecord::OffsetCommit(..) => continue,
                GroupRecord::GroupMetadata(..) => {
                    self.restore_classic(&id, context, &mut output);
                    continue;
                }
                _ if !seen.insert(id.clone()) => continue,
                GroupRecord::Consumer(..) => {
                    self.update_consumer(&id, context, &mut output, |group| group.restore_sessions());
                }
                GroupRecord::Share(..) => {
                    self.changing_share_groups.remove(&id);
                    self.update_share(&id, context, &mut output, |group| group.append_failed());
                }
                GroupRecord::Streams(..) => self.restore_streams_sessions(&id, context, &mut output),
            }
            // The records may have been a new assignment, whose timeout has passed.
            if self.outdated_groups.insert(id.clone()) {
                self.timers.schedule(context.now.plus(TOPICS_UPDATE_DELAY), Timeout::GroupTopicsUpdate(id));
            }
        }
        // The records may have made way for a classic group.
        for id in seen {
            if !matches!(self.groups.get(&id), Some(Group::Classic(_))) {
                self.abandon_classic_group(&id, context, &mut output);
            }
        }
        output
    }

    fn image_changed(&mut self, before: &Image, context: &Context<'_>) -> Output<Response> {
        self.schedule_topics_update(before, context);
        if before.tiered != context.image.tiered {
            self.restores.prune(context.image);
        }
        if before.mirrors.topics.ptr_eq(&context.image.mirrors.topics) {
            return Output::default();
        }
        Output { records: self.lower_offsets(context.image), may_split: true, ..Output::default() }
    }

    fn remove_deleted_topics(&mut self, context: &Context<'_>) -> Output<Response> {
        // The topics may be lost ones, which are adopted later. No request returns their offsets meanwhile.
        if is_cleanup_paused(context.image) {
            return Output::default();
        }
        self.keep_restorable_offsets(context.image);
        let mut output = self.remove_offsets_of_deleted_topics(context.image);
        self.remove_deleted_share_topics(context, &mut output);
        output
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.timers.next()
    }

    fn expire(&mut self, context: &Context<'_>) -> Output<Response> {
        let mut output = Output::default();
        match self.timers.pop(context.now) {
            None => {}
            Some((_, Timeout::OffsetsRetention)) => {
                let next = context.now.plus(self.config.offsets_retention_check_interval);
                self.timers.schedule(next, Timeout::OffsetsRetention);
                if !is_cleanup_paused(context.image) {
                    return self.expire_offsets(context);
                }
            }
            Some((_, Timeout::HeldFetch(id))) => return self.repeat_held_fetch(id, context),
            Some((_, Timeout::LowerOffsets)) => {
                self.is_lowering_due = false;
                (output.records, output.may_split) = (self.lower_offsets(context.image), true);
            }
            Some((_, Timeout::Rebalance(id))) => {
                return self.decide(context, |groups, scope| {
                    if let Some(group) = groups.get_mut(&id) {
                        group.check_deadline(scope);
                    }
                });
            }
            Some((_, Timeout::Session(id, member))) => {
                return self.decide(context, |groups, scope| {
                    if let Some(group) = groups.get_mut(&id) {
                        group.check_session(&member, scope);
                    }
                });
            }
            Some((_, Timeout::MemberSession(id, member))) => {
                self.check_session(&id, &member, context, &mut output)
            }
            Some((_, Timeout::Assignment(id))) => self.update_target(&id, context, &mut output),
            Some((_, Timeout::TopicsUpdate)) => self.begin_topics_update(context),
            Some((_, Timeout::GroupTopicsUpdate(id))) => {
                self.outdated_groups.remove(&id);
                self.update_topics(&id, context, &mut output);
            }
            Some((_, Timeout::ShareRetry(id))) => self.update_topics(&id, context, &mut output),
            Some((_, Timeout::ShareRequest(id, request))) => {
                self.update_share(&id, context, &mut output, |group| group.time_out(request));
            }
        }
        output
    }

    fn take_share_state_changes(&mut self, image: &Image) -> Vec<ShareStateChanges> {
        let ids = std::mem::take(&mut self.changing_share_groups);
        ids.iter().filter_map(|id| self.begin_share_state_changes(id, image)).collect()
    }

    fn share_states_changed(
        &mut self,
        changes: &ShareStateChanges,
        errors: &BTreeMap<PartitionId, ErrorCode>,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output::default();
        self.update_share(&changes.group, context, &mut output, |group| {
            group.states_changed(changes, errors)
        });
        output
    }
}

impl GroupShard {
    /// Replaces a classic group by the one in the log.
    fn restore_classic(&mut self, id: &GroupId, context: &Context<'_>, output: &mut Output<Response>) {
        let mut scope = GroupScope { context, config: &self.config, timers: &mut self.timers, output };
        let generation = self.groups.active_classic.remove(id).map(|mut group| {
            group.abandon(ErrorCode::COORDINATOR_NOT_AVAILABLE, &mut scope);
            group.generation()
        });
        let mut group = match self.groups.logged_classic(id) {
            Some(logged) => ClassicGroup::restore(id.clone(), logged, &mut scope),
            None if generation.is_some() => ClassicGroup::new(id.clone(), context.wall_ms),
            None => return,
        };
        if let Some(generation) = generation {
            group.continue_after(generation, &mut scope);
        }
        self.groups.active_classic.insert(id.clone(), group);
    }
}
