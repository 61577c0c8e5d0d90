//! The state of a shard.
//!
//! [`GroupShard::logged_classic_groups`], [`GroupShard::consumer_groups`] and the offsets are replicated: only
//! [`crate::Shard::apply`] changes them. [`GroupShard::active_classic_groups`] and [`GroupShard::sessions`] exist only on the leader.
//!
//! Classic groups are in two maps, because the log has only their members, generations and assignments. New members, sessions
//! and waiting requests are in the active group alone. If an append fails, the active group is restored from the logged one.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{ids::Offset, runtime::Moment};

use super::{
    classic::ClassicGroup,
    config::GroupConfig,
    consumer::{ConsumerGroup, MemberSessions},
    offsets::Offsets,
    record::GroupMetadata,
    request::{FetchOffsets, GroupId, Response},
    scope::{GroupScope, Timeout},
};
use crate::{Context, Output, RequestId, timers::Timers};

/// The groups and committed offsets of one partition.
#[derive(Debug)]
pub struct GroupShard {
    pub(super) config: GroupConfig,
    /// The classic groups in the log.
    pub(super) logged_classic_groups: BTreeMap<GroupId, GroupMetadata>,
    /// The consumer groups in the log (KIP-848).
    pub(super) consumer_groups: BTreeMap<GroupId, ConsumerGroup>,
    pub(super) offsets: Offsets,
    /// The classic groups with their joining members, sessions and waiting requests. Empty on a follower.
    pub(super) active_classic_groups: BTreeMap<GroupId, ClassicGroup>,
    /// The sessions of the consumer groups' members. Empty on a follower.
    pub(super) sessions: BTreeMap<GroupId, MemberSessions>,
    /// Whether an update of the consumer groups' topics is scheduled.
    pub(super) is_topics_update_due: bool,
    /// The consumer groups that wait for this update.
    pub(super) outdated_groups: BTreeSet<GroupId>,
    /// Whether [`Timeout::LowerOffsets`] is scheduled.
    pub(super) is_lowering_due: bool,
    /// The fetches that wait for the end of a transaction, with their deadlines. Empty on a follower.
    pub(super) held_fetches: BTreeMap<RequestId, (Moment, FetchOffsets)>,
    pub(super) timers: Timers<Timeout>,
    /// The time at which this node last became the coordinator.
    pub(super) leader_since: Moment,
    /// The ends of the groups' records above the high watermark, offsets excluded.
    pub(super) uncommitted: BTreeMap<GroupId, Offset>,
    /// Records that could not be read, for metrics.
    pub(super) skipped_records: u64,
    /// Target assignments since the metrics were last read.
    pub(super) new_assignments: u64,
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
            is_lowering_due: false,
            held_fetches: BTreeMap::new(),
            timers: Timers::default(),
            leader_since: Moment::default(),
            uncommitted: BTreeMap::new(),
            skipped_records: 0,
            new_assignments: 0,
        }
    }

    /// Runs a decision about classic groups, with everything that it needs beside them.
    pub(super) fn decide(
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
