//! The state of a shard.
//!
//! The logged groups and the offsets are replicated: only [`crate::Shard::apply`] changes them. Sessions, waiting requests and
//! timers exist only on the leader.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{ids::Offset, runtime::Moment};
use quorate_metadata::configs::Values;
use quorate_protocol::errors::ErrorCode;

use super::{
    classic::ClassicGroup,
    config::GroupConfig,
    consumer::ConsumerSessions,
    groups::Groups,
    offsets::Offsets,
    request::{FetchOffsets, GroupId, Response},
    restores::Restores,
    scope::{GroupScope, Timeout},
    share::{ShareConfig, ShareSessions},
    streams::{StreamsConfig, StreamsSessions},
};
use crate::{Context, Output, RequestId, timers::Timers};

/// The groups and committed offsets of one partition.
#[derive(Debug)]
pub struct GroupShard {
    pub(super) config: GroupConfig,
    pub(super) share_config: ShareConfig,
    pub(super) streams_config: StreamsConfig,
    pub(super) groups: Groups,
    pub(super) offsets: Offsets,
    pub(super) restores: Restores,
    pub(super) consumer_sessions: BTreeMap<GroupId, ConsumerSessions>,
    pub(super) share_sessions: BTreeMap<GroupId, ShareSessions>,
    pub(super) streams_sessions: BTreeMap<GroupId, StreamsSessions>,
    /// The share groups that may have requests for share coordinators.
    pub(super) changing_share_groups: BTreeSet<GroupId>,
    /// Whether an update of the groups' topics is scheduled.
    pub(super) is_topics_update_due: bool,
    /// The groups that wait for this update.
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
    /// Returns a shard whose share and streams groups have the default settings.
    #[must_use]
    pub fn new(config: GroupConfig) -> Self {
        Self { config, ..Self::read(Values::DEFAULTS) }
    }

    /// Returns a shard with the configs of a broker.
    #[must_use]
    pub fn read(values: Values<'_>) -> Self {
        Self {
            config: GroupConfig::read(values),
            share_config: ShareConfig::read(values),
            streams_config: StreamsConfig::read(values),
            groups: Groups::default(),
            offsets: Offsets::default(),
            restores: Restores::default(),
            consumer_sessions: BTreeMap::new(),
            share_sessions: BTreeMap::new(),
            streams_sessions: BTreeMap::new(),
            changing_share_groups: BTreeSet::new(),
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
        decision(&mut self.groups.active_classic, &mut scope);
        output
    }

    /// Drops the classic group whose id another type has taken over. Its waiting members join again.
    pub(super) fn abandon_classic_group(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        if let Some(mut replaced) = self.groups.active_classic.remove(id) {
            let mut scope = GroupScope { context, config: &self.config, timers: &mut self.timers, output };
            replaced.abandon(ErrorCode::REBALANCE_IN_PROGRESS, &mut scope);
        }
    }
}
