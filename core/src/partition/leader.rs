//! Decisions of a partition leader: the high watermark, and which followers join or leave the ISR.
//!
//! All functions are pure: the caller passes time and offsets. Decisions use the ack end offset, see [`super`].

#[path = "demoted_followers.rs"]
mod demoted_followers;

use std::time::Duration;

use smallvec::SmallVec;

use crate::{
    ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset},
    metadata::image::{Nodes, Partition},
    runtime::Moment,
};

use super::{
    isr::{AlterPartition, AlterPartitionResult, FollowUp, InSync},
    last_request::LastRequest,
    removed_tombstones::TombstoneFollowers,
    unknown_producers::UnknownProducers,
};

/// State of a partition leader in one leader epoch.
#[derive(Clone, Debug)]
pub struct LeaderState {
    node: NodeId,
    broker_epoch: BrokerEpoch,
    epoch: LeaderEpoch,
    epoch_start: Offset,
    replicas: Nodes,
    /// Constant in a leader epoch.
    replication_factor: usize,
    followers: SmallVec<[Follower; 2]>,
    tombstone_followers: TombstoneFollowers,
    unknown_producers: UnknownProducers,
    in_sync: InSync,
    /// The process whose fetch has caused the last request to join the ISR. Its successor may lack those records, so that a
    /// repeated request must not have a newer epoch.
    joining_epoch: BrokerEpoch,
    limits: LeaderLimits,
    position_checks: u32,
    /// The leader serves nothing and does not end its recovery, because the bucket may have records that it lacks.
    is_held: bool,
}

/// Configs of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLimits {
    /// `min.insync.replicas`, at least 1.
    pub min_isr: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
}

/// The leader's state of a follower. It starts empty in each leader epoch, so that a follower is in sync only after it
/// has fetched in this epoch.
#[derive(Clone, Debug)]
struct Follower {
    node: NodeId,
    /// Ack end offset; `None` before the first fetch in this epoch.
    end: Option<Offset>,
    /// Log start offset at the last fetch.
    log_start: Offset,
    /// Local log start offset at the last fetch of a tiered partition.
    local_start: Offset,
    /// The leader's ack end offset at an earlier fetch, and the time of that fetch.
    leader_end: (Offset, Moment),
    fetched_at: Moment,
    /// The fetch session that covers this partition.
    last_request: Option<LastRequest>,
    /// Time at which the follower last had all records.
    caught_up_at: Option<Moment>,
    /// Broker epoch of the connection.
    broker_epoch: BrokerEpoch,
    /// Broker epoch in the metadata; `None` while the broker is fenced or shutting down.
    active: Option<BrokerEpoch>,
    is_demoted: bool,
}

/// A Fetch request of a follower.
#[derive(Clone, Debug)]
pub struct FollowerFetch {
    pub node: NodeId,
    /// Broker epoch of the connection.
    pub broker_epoch: BrokerEpoch,
    /// Ack end offset of the follower.
    pub end: Offset,
    /// Log start offset of the follower.
    pub log_start: Offset,
    /// The follower cannot append records.
    pub is_disk_full: bool,
    /// The follower's fetch session.
    pub last_request: LastRequest,
}

/// The sender of a Fetch request is not a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerError {
    /// The metadata of this node has no such replica.
    UnknownReplica,
    /// A newer process has registered.
    StaleBrokerEpoch,
}

impl LeaderState {
    /// Starts a leader epoch. `active` returns the epoch of a broker that is neither fenced nor shutting down.
    #[must_use]
    pub fn begin(
        node: NodeId,
        state: &Partition,
        epoch_start: Offset,
        limits: LeaderLimits,
        now: Moment,
        active: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) -> Self {
        let mut leadership = Self {
            node,
            broker_epoch: active(node).unwrap_or(BrokerEpoch::NONE),
            epoch: state.leader_epoch,
            epoch_start,
            replicas: Nodes::new(),
            replication_factor: state.replication_factor(),
            followers: SmallVec::new(),
            tombstone_followers: TombstoneFollowers::default(),
            unknown_producers: UnknownProducers::default(),
            in_sync: InSync::of(state),
            joining_epoch: BrokerEpoch::NONE,
            limits,
            position_checks: 0,
            is_held: false,
        };
        leadership.assign(state, now, active);
        leadership.in_sync.recover();
        leadership
    }

    /// Applies newer metadata of the same leader epoch.
    pub fn apply_partition_state(
        &mut self,
        state: &Partition,
        now: Moment,
        active: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) {
        if self.in_sync.apply_partition_state(state) {
            self.assign(state, now, &active);
            if !self.is_held {
                self.in_sync.recover();
            }
        }
        self.brokers_changed(active);
    }

    /// Follows [`Self::begin`] if the leader must wait for [`Self::release`].
    pub(crate) fn hold(&mut self) {
        self.is_held = true;
        self.in_sync.cancel_unsent();
    }

    /// Lets a held leader serve, or request the end of its recovery.
    pub(crate) fn release(&mut self) {
        if std::mem::take(&mut self.is_held) {
            self.in_sync.recover();
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.is_held
    }

    /// Returns whether the leader serves nothing yet.
    pub(crate) fn is_recovering(&self) -> bool {
        self.is_held || self.in_sync.is_recovering()
    }

    /// Moves the start of the epoch after the log was emptied.
    pub(crate) fn restart_at(&mut self, epoch_start: Offset) {
        self.epoch_start = epoch_start;
    }

    /// Records the offset below which a follower cannot serve consumers.
    pub(crate) fn record_local_start(&mut self, node: NodeId, local_start: Offset) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.node == node) {
            follower.local_start = local_start;
        }
    }

    /// Returns whether a follower has fetched in this epoch. It has got all later records from this leader or the bucket.
    pub(crate) fn has_fetched(&self, node: NodeId) -> bool {
        self.follower(node).is_some_and(|follower| follower.end.is_some())
    }

    /// The local start of each follower; `None` for one that is not in sync, or has not fetched from this leader.
    pub(crate) fn local_starts(&self) -> impl Iterator<Item = (NodeId, Option<Offset>)> {
        let is_known =
            |follower: &Follower| follower.end.is_some() && self.in_sync.current().contains(&follower.node);
        self.followers
            .iter()
            .map(move |follower| (follower.node, is_known(follower).then_some(follower.local_start)))
    }

    /// Updates the brokers that may be in an ISR.
    pub fn brokers_changed(&mut self, active: impl Fn(NodeId) -> Option<BrokerEpoch>) {
        for follower in &mut self.followers {
            follower.active = active(follower.node);
        }
        self.broker_epoch = active(self.node).unwrap_or(self.broker_epoch);
    }

    pub fn reconfigure(&mut self, limits: LeaderLimits) {
        self.limits = limits;
    }

    fn assign(&mut self, state: &Partition, now: Moment, active: impl Fn(NodeId) -> Option<BrokerEpoch>) {
        self.replicas = state.replicas.clone();
        self.followers.retain(|follower| state.has_replica(follower.node));
        for node in state.replicas.iter().copied().filter(|node| *node != self.node) {
            if self.follower(node).is_some() {
                continue;
            }
            self.followers.push(Follower {
                node,
                end: None,
                log_start: Offset(0),
                local_start: Offset(0),
                leader_end: (Offset(0), Moment::default()),
                fetched_at: Moment::default(),
                last_request: None,
                // A member of the ISR has `replica.lag.time.max.ms` for its first fetch.
                caught_up_at: state.isr.contains(&node).then_some(now),
                broker_epoch: BrokerEpoch::NONE,
                active: active(node),
                is_demoted: false,
            });
        }
    }

    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Returns the log end offset at the start of the epoch.
    #[must_use]
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    #[must_use]
    pub fn in_sync(&self) -> &InSync {
        &self.in_sync
    }

    #[must_use]
    pub fn tombstone_followers(&self) -> &TombstoneFollowers {
        &self.tombstone_followers
    }

    pub fn tombstone_followers_mut(&mut self) -> &mut TombstoneFollowers {
        &mut self.tombstone_followers
    }

    pub fn unknown_producers_mut(&mut self) -> &mut UnknownProducers {
        &mut self.unknown_producers
    }

    /// Returns all replicas, the preferred leader first.
    #[must_use]
    pub fn replicas(&self) -> &[NodeId] {
        &self.replicas
    }

    /// Returns whether the ISR is large enough to advance the high watermark (KIP-966).
    #[must_use]
    pub fn has_min_isr(&self) -> bool {
        self.in_sync.current().len() >= self.min_isr()
    }

    /// Returns whether the ISR is large enough for acks=all without the members that a pending change removes. While no
    /// controller is available, the ISR keeps them, and a producer would wait for replicas that have failed.
    #[must_use]
    pub fn can_acknowledge(&self) -> bool {
        self.in_sync.staying() >= self.min_isr()
    }

    fn min_isr(&self) -> usize {
        self.limits.min_isr.min(self.replication_factor)
    }

    /// Returns whether the high watermark has reached the log end of the election. Before that, the previous leader's
    /// high watermark may be higher, and ListOffsets must not return a lower one (KIP-207).
    #[must_use]
    pub fn is_high_watermark_known(&self, high_watermark: Offset) -> bool {
        high_watermark >= self.epoch_start
    }

    /// Returns the smallest log start offset of the live replicas (KIP-107). A replica that is down, or has not stored it, may
    /// have a lower one. `log_start` is the log start offset of this node.
    #[must_use]
    pub fn low_watermark(&self, log_start: Offset) -> Offset {
        let live = self.followers.iter().filter(|follower| follower.active.is_some());
        live.map(|follower| follower.log_start).fold(log_start, Offset::min)
    }

    /// Returns the high watermark that follows `current`: the smallest ack end offset of the maximal ISR and of the
    /// replicas that are about to join. It never decreases, and advances only if the ISR has its minimum size.
    /// `ack_end` is the ack end offset of this node.
    ///
    /// The leader waits for replicas that are about to join. Otherwise a follower that is always one batch behind could
    /// never join the ISR of a single leader.
    #[must_use]
    pub fn high_watermark(&self, current: Offset, ack_end: Offset, now: Moment) -> Offset {
        if !self.has_min_isr() || self.is_recovering() {
            return current;
        }
        let counts = |follower: &&Follower| self.counts(follower, ack_end, now);
        let smallest =
            self.followers.iter().filter(counts).map(|follower| follower.end.unwrap_or(Offset(0))).min();
        let reached = smallest.map_or(ack_end, |end| end.min(ack_end));
        reached.max(current)
    }

    /// Returns whether the high watermark waits for this follower.
    #[must_use]
    pub fn waits_for(&self, node: NodeId, ack_end: Offset, now: Moment) -> bool {
        self.follower(node).is_some_and(|follower| self.counts(follower, ack_end, now))
    }

    fn counts(&self, follower: &Follower, ack_end: Offset, now: Moment) -> bool {
        self.in_sync.may_contain(follower.node)
            || (self.is_wanted(follower) && follower.is_caught_up(ack_end, now, self.limits.lag_max))
    }

    /// Updates followers after an append up to `end`. A member of the ISR that had all records before was caught up at
    /// the last request of its fetch session, which lists no idle partitions. Members that were caught up longer than
    /// `replica.lag.time.max.ms` ago are removed at once, so that the write does not wait for followers that lost their
    /// connection while the partition was idle.
    ///
    /// The session does not count for followers outside of the ISR, because the high watermark would wait for them.
    pub fn appended(&mut self, end_before: Offset, end: Offset, now: Moment) {
        for follower in &mut self.followers {
            if self.in_sync.may_contain(follower.node) && follower.end.is_some_and(|end| end >= end_before) {
                let last_request = follower.last_request.as_ref().map(LastRequest::arrived_at);
                follower.caught_up_at = follower.caught_up_at.max(last_request);
            }
        }
        self.shrink(end, now);
    }

    /// Precedes [`Self::appended`] for the first records of the log. A dormant member of the ISR has not fetched the partition,
    /// and was caught up at the `last_contact` of its broker.
    pub fn first_records_appended(&mut self, last_contact: impl Fn(NodeId) -> Moment) {
        for follower in self.followers.iter_mut().filter(|follower| self.in_sync.may_contain(follower.node)) {
            follower.caught_up_at = Some(last_contact(follower.node));
        }
    }

    /// Called when a fetch session does not cover this partition any more: later requests of the session do not count.
    pub fn left_session(&mut self, session: &LastRequest) {
        let is_in_it = |follower: &&mut Follower| {
            follower.last_request.as_ref().is_some_and(|own| own.is_shared_with(session))
        };
        if let Some(follower) = self.followers.iter_mut().find(is_in_it) {
            follower.last_request = Some(LastRequest::new(session.arrived_at()));
        }
    }

    /// Records a follower's Fetch, and requests to add the follower to the ISR if it is in sync. `ack_end` is the ack
    /// end offset of this node.
    ///
    /// # Errors
    /// [`FollowerError`] if the sender is not a follower.
    pub fn fetched(
        &mut self,
        fetch: FollowerFetch,
        ack_end: Offset,
        high_watermark: Offset,
        now: Moment,
    ) -> Result<(), FollowerError> {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.node == fetch.node) else {
            return Err(FollowerError::UnknownReplica);
        };
        if follower.active.is_some_and(|active| active > fetch.broker_epoch) {
            return Err(FollowerError::StaleBrokerEpoch);
        }
        let (earlier_end, earlier) = follower.leader_end;
        if fetch.end >= ack_end {
            follower.caught_up_at = Some(now);
        } else if follower.end.is_some() && fetch.end >= earlier_end {
            // The follower has the records that existed at an earlier fetch. On a busy partition it never has all of
            // them.
            follower.caught_up_at = follower.caught_up_at.max(Some(earlier));
        }
        follower.end = Some(fetch.end);
        follower.log_start = fetch.log_start;
        // A member may take several fetches to reach that offset: pipelined requests keep the leader ahead.
        if fetch.end >= earlier_end || !self.in_sync.may_contain(fetch.node) {
            follower.leader_end = (ack_end.max(earlier_end), now);
        }
        follower.fetched_at = now;
        follower.last_request = Some(fetch.last_request);
        follower.broker_epoch = fetch.broker_epoch;
        if fetch.is_disk_full && fetch.end < ack_end {
            // The follower will not catch up, so that producers need not wait for `replica.lag.time.max.ms`.
            follower.caught_up_at = None;
            self.shrink(ack_end, now);
        } else if self.could_join(fetch.node, high_watermark)
            && self.in_sync.expand(fetch.node)
            && let Some(follower) = self.followers.iter_mut().find(|follower| follower.node == fetch.node)
        {
            // With its old lag, the next append would remove it again.
            follower.caught_up_at = Some(now);
            self.joining_epoch = fetch.broker_epoch;
        }
        Ok(())
    }

    /// Requests the current position of followers that could join the ISR according to their last fetch. That fetch may
    /// be old: a follower without a connection would join, block the high watermark for `replica.lag.time.max.ms`,
    /// leave, and join again. Only a live fetch session answers the request, by [`Self::fetched`]. Without it, no fetch
    /// would list an idle partition.
    pub fn check_positions(&mut self, high_watermark: Offset) {
        self.check_positions_of(high_watermark, |_| true);
    }

    fn check_positions_of(&mut self, high_watermark: Offset, of: impl Fn(&Follower) -> bool) {
        let candidates = self.followers.iter().filter(|follower| of(follower));
        let candidates = candidates
            .map(|follower| follower.node)
            .filter(|node| !self.in_sync.may_contain(*node) && self.could_join(*node, high_watermark));
        let candidates: Nodes = candidates.collect();
        if !candidates.is_empty() {
            self.request_positions();
        }
    }

    /// Makes the live fetch sessions of all followers report their positions again.
    pub fn request_positions(&mut self) {
        self.position_checks = self.position_checks.wrapping_add(1);
    }

    /// Returns a counter of the calls of [`Self::request_positions`].
    #[must_use]
    pub fn position_checks(&self) -> u32 {
        self.position_checks
    }

    /// Returns whether a follower is in sync: its fetches in this epoch have reached the high watermark and the start
    /// of the epoch. The latter, because the previous leader's high watermark may lie between the two. As in Kafka, the
    /// follower need not wait until the high watermark has reached the start of the epoch: with an ISR below its
    /// minimum, it never would.
    fn could_join(&self, node: NodeId, high_watermark: Offset) -> bool {
        let Some(follower) = self.follower(node) else { return false };
        let in_sync = follower.end.is_some_and(|end| end >= high_watermark && end >= self.epoch_start);
        in_sync && self.is_wanted(follower)
    }

    /// Requests to remove members of the ISR that have not caught up for longer than `replica.lag.time.max.ms`.
    pub fn shrink(&mut self, ack_end: Offset, now: Moment) -> bool {
        let behind = |node: &NodeId| {
            let follower = self.follower(*node);
            *node != self.node
                && !follower.is_some_and(|follower| follower.is_caught_up(ack_end, now, self.limits.lag_max))
        };
        let mut leaving: Nodes = self.in_sync.current().iter().copied().filter(behind).collect();
        self.add_demoted(&mut leaving, ack_end);
        self.in_sync.shrink(&leaving)
    }

    /// Returns whether an AlterPartition request must be sent.
    #[must_use]
    pub fn has_alter_partition(&self) -> bool {
        self.in_sync.has_alter_partition()
    }

    /// Returns the pending AlterPartition request once.
    pub fn take_alter_partition(&mut self) -> Option<AlterPartition> {
        let epoch_of = |follower: &Follower| match self.in_sync.current().contains(&follower.node) {
            true => follower.broker_epoch,
            false => self.joining_epoch,
        };
        let seen: SmallVec<[(NodeId, BrokerEpoch); 4]> =
            self.followers.iter().map(|follower| (follower.node, epoch_of(follower))).collect();
        let (node, own) = (self.node, self.broker_epoch);
        self.in_sync.take(self.epoch, |member| {
            if member == node {
                return own;
            }
            seen.iter().find(|(other, _)| *other == member).map_or(BrokerEpoch::NONE, |(_, epoch)| *epoch)
        })
    }

    /// Handles the result of an AlterPartition request.
    pub fn complete_alter_partition(
        &mut self,
        request: &AlterPartition,
        result: &AlterPartitionResult,
        high_watermark: Offset,
    ) -> FollowUp {
        if request.leader_epoch != self.epoch {
            return FollowUp::Done;
        }
        let follow_up = self.in_sync.complete_alter_partition(request, result);
        // After a rejection, the same process must fetch again or wait for the next tick, so that the request is not
        // repeated in a loop. A new process of the replica may have fetched before the response arrived, and sends no
        // further fetch for an idle partition.
        if follow_up == FollowUp::Done {
            let rejected = !matches!(result, AlterPartitionResult::Accepted { .. });
            let requested =
                |follower: &Follower| request.isr.contains(&(follower.node, follower.broker_epoch));
            self.check_positions_of(high_watermark, |follower| !(rejected && requested(follower)));
        }
        follow_up
    }

    /// Returns the time since which each follower in the ISR has sent a fetch to this leader; `None` without followers.
    #[must_use]
    pub fn last_isr_contact(&self) -> Option<Moment> {
        let members =
            self.followers.iter().filter(|follower| self.in_sync.current().contains(&follower.node));
        members.map(Follower::last_contact).min()
    }

    /// Returns the most advanced follower in the ISR that has offset `from`, among those that `is_candidate` accepts with the
    /// time of their last request (KIP-392).
    #[must_use]
    pub fn read_replica(
        &self,
        from: Offset,
        is_candidate: impl Fn(NodeId, Moment) -> bool,
    ) -> Option<NodeId> {
        let candidates = self.followers.iter().filter(|follower| {
            self.in_sync.current().contains(&follower.node)
                && follower.is_eligible()
                && follower.end.is_some_and(|end| (follower.log_start..=end).contains(&from))
                && follower.local_start <= from
                && is_candidate(follower.node, follower.last_contact())
        });
        candidates.max_by_key(|follower| follower.end).map(|follower| follower.node)
    }

    /// Returns the ack end offset of a follower; `None` if it has not fetched in this epoch.
    #[must_use]
    pub fn follower_end(&self, node: NodeId) -> Option<Offset> {
        self.follower(node)?.end
    }

    fn follower(&self, node: NodeId) -> Option<&Follower> {
        self.followers.iter().find(|follower| follower.node == node)
    }
}

impl Follower {
    fn last_contact(&self) -> Moment {
        self.last_request.as_ref().map_or(self.fetched_at, LastRequest::arrived_at)
    }

    /// Returns whether the follower may be in an ISR: its broker is active, and its process is the registered one
    /// (KIP-841, KIP-903).
    fn is_eligible(&self) -> bool {
        self.active.is_some_and(|active| active == self.broker_epoch)
    }

    fn is_caught_up(&self, leader_end: Offset, now: Moment, lag_max: Duration) -> bool {
        self.end.is_some_and(|end| end >= leader_end)
            || self.caught_up_at.is_some_and(|at| now.since(at) <= lag_max)
    }
}

#[cfg(test)]
#[path = "leader_test.rs"]
mod tests;
