//! Handles the events of a shard: records, changes of the leader and of the metadata, requests and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    ids::{Offset, ProducerId},
    runtime::Moment,
};
use quorate_metadata::{Image, settings::is_cleanup_paused};
use quorate_protocol::{errors::ErrorCode, transaction::TransactionResult};

use super::{
    classic::ClassicGroup,
    consumer_requests::TOPICS_UPDATE_DELAY,
    record::GroupRecord,
    request::{Request, Response},
    scope::{GroupScope, Timeout},
    shard::GroupShard,
};
use crate::{Context, InvalidRecord, Output, Record, RequestId, Shard, timers::Timers};

impl Shard for GroupShard {
    type Request = Request;
    type Response = Response;

    fn apply(&mut self, offset: Offset, record: &Record) -> Result<(), InvalidRecord> {
        match GroupRecord::decode(record).map_err(|error| InvalidRecord(error.to_string()))? {
            GroupRecord::OffsetCommit(key, value) => self.offsets.apply(offset, key, value),
            GroupRecord::GroupMetadata(group, metadata) => {
                self.uncommitted.insert(group.clone(), offset.plus(1));
                match metadata {
                    Some(metadata) => self.logged_classic_groups.insert(group, metadata),
                    None => self.logged_classic_groups.remove(&group),
                };
            }
            GroupRecord::Consumer(id, record) => {
                self.uncommitted.insert(id.clone(), offset.plus(1));
                let group = self.consumer_groups.entry(id.clone()).or_default();
                group.apply(record);
                if group.is_deleted() {
                    self.consumer_groups.remove(&id);
                }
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

    fn become_leader(&mut self, context: &Context<'_>) -> Output<Response> {
        self.leader_since = context.now;
        let groups = &self.logged_classic_groups;
        let mut output = Output::default();
        let mut scope =
            GroupScope { context, config: &self.config, timers: &mut self.timers, output: &mut output };
        self.active_classic_groups = groups
            .iter()
            .map(|(id, logged)| (id.clone(), ClassicGroup::restore(id.clone(), logged, &mut scope)))
            .collect();
        let next = context.now.plus(self.config.offsets_retention_check_interval);
        self.timers.schedule(next, Timeout::OffsetsRetention);
        let mut output = Output { may_split: true, ..Output::default() };
        self.restore_consumers(context, &mut output);
        output.records.extend(self.lower_offsets(context.image));
        output
    }

    fn resign(&mut self) {
        self.active_classic_groups = BTreeMap::new();
        self.sessions = BTreeMap::new();
        self.held_fetches = BTreeMap::new();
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
        match request {
            Request::CommitOffsets(request) => self.commit_transactional_offsets(id, request, context),
            _ => Output { reads: vec![(id, Err(ErrorCode::INVALID_REQUEST))], ..Output::default() },
        }
    }

    fn is_independent(request: &Request) -> bool {
        matches!(request, Request::CommitOffsets(_))
    }

    fn cancel(&mut self, id: RequestId, context: &Context<'_>) -> Output<Response> {
        self.held_fetches.remove(&id);
        self.decide(context, |groups, scope| {
            // Few groups are in a rebalance.
            let mut rebalancing = groups.values_mut().filter(|group| group.is_rebalancing());
            rebalancing.any(|group| group.cancel(id, scope));
        })
    }

    /// Groups whose state was not logged continue with the state in the log, as after an election.
    fn append_failed(&mut self, records: &[Record], context: &Context<'_>) -> Output<Response> {
        self.lower_offsets_later(context);
        let logged = &self.logged_classic_groups;
        let mut output = Output::default();
        let mut scope =
            GroupScope { context, config: &self.config, timers: &mut self.timers, output: &mut output };
        let mut consumer_groups = BTreeSet::new();
        for record in records {
            let id = match GroupRecord::decode(record) {
                Ok(GroupRecord::GroupMetadata(id, _)) => id,
                Ok(GroupRecord::Consumer(id, _)) => {
                    consumer_groups.insert(id);
                    continue;
                }
                _ => continue,
            };
            let generation = self.active_classic_groups.remove(&id).map(|mut group| {
                group.abandon(ErrorCode::COORDINATOR_NOT_AVAILABLE, &mut scope);
                group.generation()
            });
            let mut group = match logged.get(&id) {
                Some(logged) => ClassicGroup::restore(id.clone(), logged, &mut scope),
                None if generation.is_some() => ClassicGroup::new(id.clone(), context.wall_ms),
                None => continue,
            };
            if let Some(generation) = generation {
                group.continue_after(generation, &mut scope);
            }
            self.active_classic_groups.insert(id, group);
        }
        for id in consumer_groups {
            self.update_consumer(&id, context, &mut output, |group| group.restore_sessions());
            // The records may have been a new assignment, whose timeout has passed.
            self.timers.schedule(context.now.plus(TOPICS_UPDATE_DELAY), Timeout::GroupTopicsUpdate(id));
        }
        output
    }

    fn image_changed(&mut self, before: &Image, context: &Context<'_>) -> Output<Response> {
        self.schedule_topics_update(before, context);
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
        self.remove_offsets_of_deleted_topics(context.image)
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.timers.next()
    }

    fn expire(&mut self, context: &Context<'_>) -> Output<Response> {
        match self.timers.pop(context.now) {
            None => Output::default(),
            Some((_, Timeout::OffsetsRetention)) => {
                let next = context.now.plus(self.config.offsets_retention_check_interval);
                self.timers.schedule(next, Timeout::OffsetsRetention);
                if is_cleanup_paused(context.image) {
                    Output::default()
                } else {
                    self.expire_offsets(context)
                }
            }
            Some((_, Timeout::HeldFetch(id))) => self.repeat_held_fetch(id, context),
            Some((_, Timeout::LowerOffsets)) => {
                self.is_lowering_due = false;
                Output { records: self.lower_offsets(context.image), may_split: true, ..Output::default() }
            }
            Some((_, Timeout::Rebalance(id))) => self.decide(context, |groups, scope| {
                if let Some(group) = groups.get_mut(&id) {
                    group.check_deadline(scope);
                }
            }),
            Some((_, Timeout::Session(id, member))) => self.decide(context, |groups, scope| {
                if let Some(group) = groups.get_mut(&id) {
                    group.check_session(&member, scope);
                }
            }),
            Some((_, Timeout::ConsumerSession(id, member))) => {
                let mut output = Output::default();
                self.update_consumer(&id, context, &mut output, |group| group.check_session(&member));
                output
            }
            Some((_, Timeout::Assignment(id))) => {
                let mut output = Output::default();
                self.update_consumer(&id, context, &mut output, |group| group.update_target());
                output
            }
            Some((_, Timeout::TopicsUpdate)) => {
                self.begin_topics_update(context);
                Output::default()
            }
            Some((_, Timeout::GroupTopicsUpdate(id))) => {
                self.outdated_groups.remove(&id);
                let mut output = Output::default();
                self.update_consumer(&id, context, &mut output, |group| {
                    group.topics_changed();
                    group.update_target();
                });
                output
            }
        }
    }
}
