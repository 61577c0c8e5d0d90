//! The follower's side of a fetch session (KIP-227): the fetch positions that the leader has, and those to send next.
//!
//! Two requests may be in flight: one that waits at the leader, and a newer one that makes it return. A response is
//! applied with the positions of its own request.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_protocol::{
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{FetchResponse, FetchedPartition},
    topics::TopicRef,
};

use super::truncation::Truncation;
use crate::{
    broker::settings::FetcherSettings,
    ids::{BrokerEpoch, NodeId, Offset, PartitionId, TopicId},
    partition::replica::{FetchedData, FollowError, Position, Replica, TieredStart},
    runtime::{Backoff, Moment},
};

/// The fetch session with one leader node.
pub(super) struct FetchSessionHandler {
    leader: NodeId,
    backoff: Backoff,
    /// 0 until the leader has opened it.
    id: i32,
    epoch: i32,
    /// Requests whose responses have not arrived.
    in_flight: i32,
    slots: BTreeMap<PartitionId, PartitionState>,
    /// Partitions whose position may have to be sent.
    updated: BTreeSet<PartitionId>,
    /// The partitions with a [`PartitionState::not_before`], by that time. They cost a request nothing until then.
    delayed: BTreeSet<(Moment, PartitionId)>,
    /// Partitions to be removed from the session.
    forgotten: BTreeSet<PartitionId>,
    truncations: Vec<Truncation>,
    tiered_starts: Vec<TieredStart>,
}

struct PartitionState {
    replica: Arc<Replica>,
    /// The position that was sent last; `None` if the partition is not in the session.
    sent: Option<Position>,
    /// The local log start offset that was sent with it.
    sent_local_start: Option<Offset>,
    /// The same for [`FetchPartition::counts_only_synced`].
    sent_only_synced: bool,
    /// The position that the leader had when it sent the response that is being applied.
    response_position: Option<Position>,
    /// The position is sent again without delay, even if it is the same: records were dropped, or `is_throttled` or
    /// `is_disk_full` has changed.
    must_resend: bool,
    /// Records were dropped because of a full disk, which is still full. The leader withholds further ones.
    is_disk_full: bool,
    /// See [`FetchPartition::is_throttled`].
    is_throttled: bool,
    /// Replaces `replica.fetch.max.bytes` if it is larger.
    fetch_size: i32,
    failures: u32,
    /// The position is not sent before this time.
    not_before: Option<Moment>,
}

/// A request and its positions, which are passed to [`FetchSessionHandler::handle_response`].
pub(super) struct SentRequest {
    pub(super) request: FetchRequest,
    pub(super) positions: Vec<(PartitionId, Position)>,
}

/// The session is closed and has to be opened again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SessionLost(pub(super) ErrorCode);

impl FetchSessionHandler {
    pub(super) fn new(leader: NodeId, backoff: Backoff) -> Self {
        Self {
            leader,
            backoff,
            id: 0,
            epoch: 0,
            in_flight: 0,
            slots: BTreeMap::new(),
            updated: BTreeSet::new(),
            delayed: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            truncations: Vec::new(),
            tiered_starts: Vec::new(),
        }
    }

    /// Resets the session for a new connection: the leader has none of its partitions.
    pub(super) fn reset(&mut self) {
        self.close();
        self.in_flight = 0;
        self.delayed.clear();
        for slot in self.slots.values_mut() {
            (slot.not_before, slot.fetch_size) = (None, 0);
        }
    }

    /// Closes the session. The next request opens another one.
    fn close(&mut self) {
        (self.id, self.epoch) = (0, 0);
        self.forgotten.clear();
        self.updated = self.slots.keys().copied().collect();
        for slot in self.slots.values_mut() {
            (slot.sent, slot.response_position) = (None, None);
        }
    }

    /// Adds, updates or removes a replica after its leader or its position has changed.
    pub(super) fn update(&mut self, replica: Arc<Replica>) {
        let partition = replica.partition;
        replica.take_sync_update();
        self.updated.insert(partition);
        match self.slots.get_mut(&partition) {
            // A replica that was removed and created again is another object.
            Some(slot) if Arc::ptr_eq(&slot.replica, &replica) => {}
            Some(slot) => slot.replica = replica,
            None => {
                let slot = PartitionState {
                    replica,
                    sent: None,
                    sent_local_start: None,
                    sent_only_synced: false,
                    response_position: None,
                    must_resend: false,
                    is_disk_full: false,
                    is_throttled: false,
                    fetch_size: 0,
                    failures: 0,
                    not_before: None,
                };
                self.slots.insert(partition, slot);
            }
        }
        self.remove_if_moved(partition);
    }

    /// Schedules the report of a higher synced end.
    pub(super) fn synced(&mut self, partition: PartitionId) {
        if let Some(slot) = self.slots.get(&partition) {
            slot.replica.take_sync_update();
            self.updated.insert(partition);
        }
    }

    /// Sets the bytes to fetch from a partition, from its next position on.
    pub(super) fn set_fetch_size(&mut self, partition: PartitionId, bytes: i32) {
        if let Some(slot) = self.slots.get_mut(&partition) {
            slot.fetch_size = bytes;
        }
    }

    /// Sets the partitions whose records the leader withholds from the next request on.
    pub(super) fn set_throttled(&mut self, is_throttled: impl Fn(PartitionId) -> bool) {
        for (partition, slot) in &mut self.slots {
            if slot.is_throttled != is_throttled(*partition) {
                (slot.is_throttled, slot.must_resend) = (!slot.is_throttled, true);
                self.updated.insert(*partition);
            }
        }
    }

    /// Removes a partition that follows another leader or none.
    fn remove_if_moved(&mut self, partition: PartitionId) {
        let Some(slot) = self.slots.get(&partition) else { return };
        if slot.position(self.leader).is_some() {
            return;
        }
        if slot.sent.is_some() {
            self.forgotten.insert(partition);
        }
        self.set_delay(partition, None);
        self.slots.remove(&partition);
        self.updated.remove(&partition);
    }

    pub(super) fn replica(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.slots.get(&partition).map(|slot| slot.replica.clone())
    }

    fn set_delay(&mut self, partition: PartitionId, not_before: Option<Moment>) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        if let Some(previous) = std::mem::replace(&mut slot.not_before, not_before) {
            self.delayed.remove(&(previous, partition));
        }
        self.delayed.extend(not_before.map(|moment| (moment, partition)));
    }

    /// True if no partition follows this leader.
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// True if no partition waits for a retry or for disk space.
    pub(super) fn is_settled(&self) -> bool {
        self.updated.is_empty() && self.delayed.is_empty()
    }

    /// True if the leader has opened the session, so that a second request may be in flight.
    pub(super) fn is_open(&self) -> bool {
        self.id != 0
    }

    /// True if a new position or a removal has to be sent now.
    pub(super) fn has_updates(&self, now: Moment) -> bool {
        let is_new =
            |partition: &PartitionId| self.slots.get(partition).is_some_and(|slot| slot.is_new(self.leader));
        !self.forgotten.is_empty()
            || self.next_retry().is_some_and(|moment| moment <= now)
            || self.updated.iter().any(is_new)
    }

    /// The time of the first retry of a delayed partition.
    pub(super) fn next_retry(&self) -> Option<Moment> {
        self.delayed.first().map(|(moment, _)| *moment)
    }

    /// Returns the next request: changed partitions, or all of them if it opens the session.
    pub(super) fn next_request(
        &mut self,
        own: (NodeId, BrokerEpoch),
        limits: &FetcherSettings,
        now: Moment,
    ) -> SentRequest {
        let mut requested = SentRequest { request: FetchRequest::default(), positions: Vec::new() };
        while let Some(&(_, partition)) = self.delayed.first().filter(|(moment, _)| *moment <= now) {
            self.set_delay(partition, None);
            self.updated.insert(partition);
        }
        for partition in std::mem::take(&mut self.updated) {
            let Some(slot) = self.slots.get_mut(&partition).filter(|slot| slot.not_before.is_none()) else {
                continue;
            };
            if slot.check_disk_full() {
                // The leader sends nothing that would update this partition.
                self.updated.insert(partition);
            }
            let Some(position) = slot.position(self.leader).filter(|position| !slot.is_sent(position)) else {
                continue;
            };
            (slot.sent, slot.sent_local_start, slot.must_resend) =
                (Some(position), slot.replica.tiering().local_start(), false);
            slot.sent_only_synced = slot.replica.is_topic_synced();
            self.forgotten.remove(&partition);
            requested.positions.push((partition, position));
            requested.request.partitions.push(FetchPartition {
                max_bytes: slot.fetch_size.max(limits.partition_bytes_max),
                local_start: slot.sent_local_start,
                is_disk_full: slot.is_disk_full,
                is_throttled: slot.is_throttled || slot.is_disk_full,
                ..fetch_partition(partition, &position, limits).counting_only_synced(slot.sent_only_synced)
            });
        }
        let request = &mut requested.request;
        (request.replica, request.replica_epoch) = own;
        (request.max_wait_ms, request.min_bytes) = (limits.wait_ms, limits.bytes_min);
        request.max_bytes = limits.bytes_max;
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        request.in_flight = Some(self.in_flight);
        self.in_flight += 1;
        let forgotten = std::mem::take(&mut self.forgotten);
        request.forgotten = forgotten.into_iter().map(|id| (TopicRef::Id(id.topic), id.index)).collect();
        // Epoch 0 opens a session; later epochs wrap to 1.
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        requested
    }

    /// Applies a response.
    ///
    /// # Errors
    /// The leader does not know the session any more.
    pub(super) fn handle_response(
        &mut self,
        positions: Vec<(PartitionId, Position)>,
        response: FetchResponse,
        now: Moment,
    ) -> Result<(), SessionLost> {
        self.in_flight -= 1;
        if !response.error.is_none() {
            return Err(SessionLost(response.error));
        }
        if self.id == 0 && response.session_id == 0 {
            // Every request would have to name every partition. Brokers always open a session for a replica.
            return Err(SessionLost(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        }
        self.id = response.session_id;
        for (partition, position) in positions {
            if let Some(slot) = self.slots.get_mut(&partition) {
                slot.response_position = Some(position);
            }
        }
        for fetched in response.partitions {
            let TopicRef::Id(topic) = fetched.topic else { continue };
            self.apply(PartitionId { topic, index: fetched.index }, &fetched, now);
        }
        if self.id == 0 {
            // A leader of an older release closes a session without partitions.
            self.close();
        }
        Ok(())
    }

    fn apply(&mut self, partition: PartitionId, fetched: &FetchedPartition, now: Moment) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        let Some(requested) = slot.response_position else { return };
        if let Some(start) = slot.replica.tiering().begin_start(&requested, fetched) {
            self.tiered_starts.push(start);
            // The partition leaves the session until the start has ended.
            return self.remove_if_moved(partition);
        }
        if let Some(truncation) = Truncation::of(&slot.replica, requested, fetched) {
            return self.truncations.push(truncation);
        }
        let result = slot.apply(&requested, fetched);
        self.complete(partition, result, now);
    }

    /// Returns the truncations of the last response, which must be completed before the next one is applied.
    pub(super) fn take_truncations(&mut self) -> Vec<Truncation> {
        std::mem::take(&mut self.truncations)
    }

    pub(super) fn take_tiered_starts(&mut self) -> Vec<TieredStart> {
        std::mem::take(&mut self.tiered_starts)
    }

    pub(super) fn complete_truncation(
        &mut self,
        partition: PartitionId,
        result: Result<(), FollowError>,
        now: Moment,
    ) {
        if let Some(slot) = self.slots.get_mut(&partition) {
            slot.is_disk_full |= matches!(result, Err(FollowError::DiskFull));
        }
        let result = match result {
            Ok(()) | Err(FollowError::StalePosition) => Ok(()),
            Err(error) => Err(error.to_string()),
        };
        self.complete(partition, result, now);
    }

    /// Schedules the next fetch of a partition: after a backoff if the last one has failed.
    fn complete(&mut self, partition: PartitionId, result: Result<(), String>, now: Moment) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        self.updated.insert(partition);
        match result {
            Ok(()) => slot.failures = 0,
            Err(reason) => {
                let replica = &slot.replica;
                let (topic, index) = (&replica.topic, partition.index);
                tracing::debug!("{topic}-{index}: fetch from node {} delayed: {reason}", self.leader);
                // One failure is normal while the leader and the follower apply a new leader epoch at different
                // times. Without the partition, the lines of a topic are equal and are logged once.
                if slot.failures > 0 {
                    tracing::info!("topic {topic}: fetch from node {} delayed: {reason}", self.leader);
                }
                let pause = self.backoff.after(slot.failures);
                slot.failures = slot.failures.saturating_add(1);
                if slot.sent.take().is_some() {
                    self.forgotten.insert(partition);
                }
                self.set_delay(partition, Some(now.plus(pause)));
            }
        }
        self.remove_if_moved(partition);
    }
}

impl PartitionState {
    /// The replica's position if it follows this leader.
    fn position(&self, leader: NodeId) -> Option<Position> {
        self.replica.position().filter(|position| position.leader == leader)
    }

    fn is_new(&self, leader: NodeId) -> bool {
        self.not_before.is_none() && self.position(leader).is_some_and(|position| !self.is_sent(&position))
    }

    /// True if the leader has this position. The high watermark alone is not sent, because it comes from the leader.
    fn is_sent(&self, position: &Position) -> bool {
        let Position { high_watermark, committed_end, .. } = *position;
        let same = |sent: Position| Position { high_watermark, committed_end, ..sent } == *position;
        !self.must_resend
            && self.sent.is_some_and(same)
            && self.sent_local_start == self.replica.tiering().local_start()
            && self.sent_only_synced == self.replica.is_topic_synced()
    }

    /// Updates and returns `is_disk_full`.
    fn check_disk_full(&mut self) -> bool {
        if self.is_disk_full && !self.replica.is_disk_full() {
            (self.is_disk_full, self.must_resend) = (false, true);
        }
        self.is_disk_full
    }

    fn apply(&mut self, requested: &Position, fetched: &FetchedPartition) -> Result<(), String> {
        if !fetched.error.is_none() {
            self.replica.fetch_failed(requested, fetched.error);
            return Err(fetched.error.to_string());
        }
        let done = self.follow(requested, fetched);
        self.is_disk_full |= matches!(done, Err(FollowError::DiskFull));
        match done {
            Ok(()) => Ok(()),
            // A newer position has been sent, or will be.
            Err(FollowError::StalePosition) => {
                self.must_resend |= !fetched.records.is_empty();
                Ok(())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    fn follow(&self, requested: &Position, fetched: &FetchedPartition) -> Result<(), FollowError> {
        // Records from a connection are in memory.
        let records = fetched.records.to_bytes().unwrap_or_default();
        self.replica.append_with_tiers(requested, &FetchedData::of(fetched, &records), fetched.tiers)
    }
}

fn fetch_partition(partition: PartitionId, position: &Position, limits: &FetcherSettings) -> FetchPartition {
    let topic = TopicRef::Id(TopicId(partition.topic.0));
    FetchPartition {
        leader_epoch: position.leader_epoch,
        last_epoch: position.last_epoch,
        log_start: position.log_start,
        high_watermark: Some(position.high_watermark),
        synced_end: Some(position.synced_end),
        cleaned_end: position.cleaned_end,
        committed_end: position.committed_end,
        ..FetchPartition::new(topic, partition.index, position.offset, limits.partition_bytes_max)
    }
}

#[cfg(test)]
#[path = "session_test.rs"]
mod tests;
