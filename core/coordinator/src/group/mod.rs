//! The group coordinator's state machine: the groups and committed offsets of one partition of `__consumer_offsets`.
//!
//! [`GroupShard::logged_classic_groups`], [`GroupShard::consumer_groups`] and the offsets are replicated: only
//! [`Shard::apply`] changes them. [`GroupShard::active_classic_groups`] and [`GroupShard::sessions`] exist only on the leader.
//!
//! Classic groups are in two maps, because the log has only their members, generations and assignments. New members, sessions
//! and waiting requests are in the active group alone. If an append fails, the active group is restored from the logged one.

mod assignor;
mod classic;
mod config;
mod consumer;
mod consumer_protocol;
mod consumer_requests;
mod dispatch;
pub mod metrics;
mod offset_requests;
pub mod offsets;
mod record;
mod regex;
pub mod request;
mod topic_offsets;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use assignor::{Assignor, Subscriber, Topics};
pub use config::{ConsumerGroupConfig, GroupConfig, GroupTime, MigrationPolicy};
pub use consumer::{LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH};
use quorate_consensus::{
    ids::{Offset, PartitionId},
    runtime::Moment,
};
use quorate_metadata::{Image, internal_topics::CONSUMER_OFFSETS};
use quorate_protocol::errors::ErrorCode;

use self::{
    classic::ClassicGroup,
    consumer::{ConsumerGroup, MemberSessions},
    consumer_requests::TOPICS_UPDATE_DELAY,
    offsets::Offsets,
    record::{GroupMetadata, GroupRecord},
    request::{GroupId, MemberId, Request, Response},
};
use super::{Context, InvalidRecord, Output, Record, RequestId, Shard, timers::Timers};

/// The partition of `__consumer_offsets` that a group belongs to; `None` before the creation of the topic.
#[must_use]
pub fn partition_of_group(image: &Image, group: &str) -> Option<PartitionId> {
    let topic = image.topic(CONSUMER_OFFSETS)?;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Some(PartitionId { topic: topic.id, index: partition_for(group, partitions) })
}

/// The index of a group's partition: Java's hash of the id.
fn partition_for(group: &str, partitions: i32) -> i32 {
    let hash =
        group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // As in Kafka, the absolute value of the smallest number is 0.
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

/// The name that occurs most often, the first in their order if there are several.
fn most_preferred<'a>(names: impl Iterator<Item = &'a Arc<str>>) -> Option<&'a Arc<str>> {
    let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
    names.for_each(|name| *votes.entry(name).or_default() += 1);
    votes.into_iter().rev().max_by_key(|(_, count)| *count).map(|(name, _)| name)
}

/// The groups and committed offsets of one partition.
#[derive(Debug)]
pub struct GroupShard {
    config: GroupConfig,
    /// The classic groups in the log.
    logged_classic_groups: BTreeMap<GroupId, GroupMetadata>,
    /// The consumer groups in the log (KIP-848).
    consumer_groups: BTreeMap<GroupId, ConsumerGroup>,
    offsets: Offsets,
    /// The classic groups with their joining members, sessions and waiting requests. Empty on a follower.
    active_classic_groups: BTreeMap<GroupId, ClassicGroup>,
    /// The sessions of the consumer groups' members. Empty on a follower.
    sessions: BTreeMap<GroupId, MemberSessions>,
    /// Whether an update of the consumer groups' topics is scheduled.
    is_topics_update_due: bool,
    /// The consumer groups that wait for this update.
    outdated_groups: BTreeSet<GroupId>,
    timers: Timers<Timeout>,
    /// The time at which this node last became the coordinator.
    leader_since: Moment,
    /// The ends of the groups' records above the high watermark, offsets excluded.
    uncommitted: BTreeMap<GroupId, Offset>,
    /// Records that could not be read, for metrics.
    skipped_records: u64,
    /// Target assignments since the metrics were last read.
    new_assignments: u64,
}

/// A timeout, which may have been replaced by a later one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timeout {
    /// The join or sync phase of a classic group.
    Rebalance(GroupId),
    /// The session of a member of a classic group.
    Session(GroupId, MemberId),
    /// The session or revocation of a member of a consumer group.
    ConsumerSession(GroupId, MemberId),
    /// The next target assignment of a consumer group.
    Assignment(GroupId),
    /// The update of all consumer groups after changes of topics.
    TopicsUpdate,
    /// The same for one group.
    GroupTopicsUpdate(GroupId),
    /// The next removal of expired offsets.
    OffsetsRetention,
}

/// The environment of a decision about one group.
struct GroupScope<'a> {
    context: &'a Context<'a>,
    config: &'a GroupConfig,
    timers: &'a mut Timers<Timeout>,
    output: &'a mut Output<Response>,
}

impl GroupShard {
    #[must_use]
    pub fn new(config: GroupConfig) -> Self {
        Self {
            config,
            logged_classic_groups: BTreeMap::new(),
            consumer_groups: BTreeMap::new(),
            offsets: Offsets::default(),
            active_classic_groups: BTreeMap::new(),
            sessions: BTreeMap::new(),
            is_topics_update_due: false,
            outdated_groups: BTreeSet::new(),
            timers: Timers::default(),
            leader_since: Moment::default(),
            uncommitted: BTreeMap::new(),
            skipped_records: 0,
            new_assignments: 0,
        }
    }

    /// Runs a decision about classic groups, with everything that it needs beside them.
    fn decide(
        &mut self,
        context: &Context<'_>,
        decision: impl FnOnce(&mut BTreeMap<GroupId, ClassicGroup>, &mut GroupScope<'_>),
    ) -> Output<Response> {
        let mut output = Output::default();
        let mut scope =
            GroupScope { context, config: &self.config, timers: &mut self.timers, output: &mut output };
        decision(&mut self.active_classic_groups, &mut scope);
        output
    }
}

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
        output
    }

    fn resign(&mut self) {
        self.active_classic_groups = BTreeMap::new();
        self.sessions = BTreeMap::new();
        self.timers = Timers::default();
        self.is_topics_update_due = false;
        self.outdated_groups = BTreeSet::new();
    }

    fn handle(&mut self, id: RequestId, request: Request, context: &Context<'_>) -> Output<Response> {
        let group = request.group().cloned();
        let mut output = self.handle_request(id, request, context);
        if output.records.is_empty()
            && let Some(group) = group
        {
            output.depends_on = Some(self.uncommitted.get(&group).copied().unwrap_or_default());
        }
        output
    }

    fn is_independent(request: &Request) -> bool {
        matches!(request, Request::CommitOffsets(_))
    }

    fn cancel(&mut self, id: RequestId, context: &Context<'_>) -> Output<Response> {
        self.decide(context, |groups, scope| {
            // Few groups are in a rebalance.
            let mut rebalancing = groups.values_mut().filter(|group| group.is_rebalancing());
            rebalancing.any(|group| group.cancel(id, scope));
        })
    }

    /// Groups whose state was not logged continue with the state in the log, as after an election.
    fn append_failed(&mut self, records: &[Record], context: &Context<'_>) -> Output<Response> {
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
        Output::default()
    }

    fn remove_deleted_topics(&mut self, context: &Context<'_>) -> Output<Response> {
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
                self.expire_offsets(context)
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

#[cfg(test)]
mod scenarios;

#[cfg(test)]
mod tests {
    use super::partition_for;

    #[test]
    fn a_group_belongs_to_the_partition_that_kafka_chooses() {
        let groups = [("my-group", 12), ("grüppe", 12), ("🦀", 2), ("polygenelubricants", 0)];
        for (group, partition) in groups {
            assert_eq!(partition_for(group, 50), partition, "{group}");
        }
    }
}
