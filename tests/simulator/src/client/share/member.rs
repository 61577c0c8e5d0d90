//! A member of a share group. Until the faults end it also stalls, disconnects and crashes, and holds single records for long.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::{
    ids::{LeaderEpoch, PartitionId, TopicId},
    runtime::Moment,
};
use quorate_core::protocol::{
    bodies::{ShareFetchRequest, ShareGroupHeartbeatRequest, StrBytes, text, topic_name},
    client::Client,
    errors::ErrorCode,
};

use super::{
    AcknowledgeType,
    session::{ByPartition, RESPONSE_TIMEOUT, Recorder, Session, has_renewals},
};
use crate::{
    client::{ClusterClient, LEAVE_EPOCH, REQUEST_TIMEOUT, SharedHistory},
    share_groups::{LOCK_DURATION, ShareGroup},
    witness::Witness,
};

/// Every member releases one of so many records, which therefore reaches the delivery limit.
const POISON_INTERVAL: i64 = 41;

pub(crate) struct Member {
    group: ShareGroup,
    client: ClusterClient,
    recorder: Recorder,
    id: StrBytes,
    epoch: i32,
    /// `None` after an error, when the next heartbeat has all fields.
    coordinator: Option<Client>,
    assigned: BTreeSet<PartitionId>,
    /// By the address of the broker.
    sessions: BTreeMap<String, Session>,
    /// The record whose lock is renewed, and until when.
    slow_record: Option<((PartitionId, i64), Moment)>,
}

impl Member {
    pub(crate) fn new(
        group: ShareGroup,
        client: ClusterClient,
        history: SharedHistory,
        witness: Witness,
    ) -> Self {
        let recorder = Recorder { group: group.name, history, witness, clock: client.clock.clone() };
        let (id, assigned, sessions) = Default::default();
        Self {
            group,
            client,
            recorder,
            id,
            epoch: 0,
            coordinator: None,
            assigned,
            sessions,
            slow_record: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            self.client.pause().await;
            if self.is_paused() {
                continue;
            }
            *self.recorder.history.lock().shares.active.entry(self.group.name).or_default() += 1;
            (self.id, self.epoch) = (text(self.client.rng.uuid().to_string()), 0);
            while !self.is_paused() && !self.misbehaves(60) {
                self.heartbeat().await;
                self.poll().await;
                self.client.pause().await;
            }
            self.exit().await;
            *self.recorder.history.lock().shares.active.entry(self.group.name).or_default() -= 1;
        }
    }

    async fn heartbeat(&mut self) -> Option<()> {
        let names = self.group.topics.iter().map(|topic| topic_name(topic.name));
        let is_full = self.coordinator.is_none() || self.epoch == 0;
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(self.group.name).into())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(is_full.then(|| names.collect()));
        let coordinator = match self.coordinator.take() {
            Some(coordinator) => coordinator,
            None => self.client.group_coordinator(self.group.name).await?,
        };
        let response = coordinator.call(&request, REQUEST_TIMEOUT).await.ok()?;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => (self.epoch, self.coordinator) = (response.member_epoch, Some(coordinator)),
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::GROUP_ID_NOT_FOUND => {
                self.epoch = 0;
                self.assigned.clear();
            }
            _ => {}
        }
        let topics = response.assignment?.topic_partitions.into_iter();
        let ids = topics.flat_map(|one| {
            let topic = TopicId(one.topic_id);
            one.partitions.into_iter().map(move |index| PartitionId { topic, index })
        });
        self.assigned = ids.collect();
        Some(())
    }

    /// Sends requests to each broker that leads an assigned partition, or has a session.
    async fn poll(&mut self) {
        let mut is_outdated = self.client.rng.below(15) == 0;
        let mut wanted: BTreeMap<String, BTreeSet<PartitionId>> =
            self.sessions.keys().map(|endpoint| (endpoint.clone(), BTreeSet::new())).collect();
        for topic in &self.group.topics {
            let Some(metadata) = self.client.metadata(topic).await else { continue };
            for id in self.assigned.iter().filter(|id| id.topic == metadata.topic) {
                match metadata.leaders.get(&id.index) {
                    Some((endpoint, _)) => wanted.entry(endpoint.clone()).or_default().extend([*id]),
                    None => is_outdated = true,
                }
            }
        }
        for (endpoint, partitions) in wanted {
            is_outdated |= self.poll_broker(endpoint, &partitions).await.is_none();
        }
        if is_outdated {
            self.group.topics.iter().for_each(|topic| self.client.invalidate(topic));
        }
        if self.misbehaves(70) {
            let silence_ms = self.client.rng.below(400);
            self.client
                .clock
                .sleep(LOCK_DURATION - Duration::from_millis(100) + Duration::from_millis(silence_ms))
                .await;
        }
    }

    /// Returns `None` after an error.
    async fn poll_broker(&mut self, endpoint: String, wanted: &BTreeSet<PartitionId>) -> Option<()> {
        let mut session = match self.sessions.remove(&endpoint) {
            Some(session) if !self.misbehaves(80) => session,
            replaced => {
                // The connection of the old session may end after the new one has begun.
                replaced
                    .filter(|_| self.client.rng.below(2) == 0)
                    .into_iter()
                    .for_each(|old| self.linger(&old, 50));
                let connection =
                    Client::connect(&self.client.runtime, &endpoint, "simulated", REQUEST_TIMEOUT);
                let connection = connection.await.ok()?;
                Session::new(self.recorder.clone(), self.client.rng.uuid(), self.id.clone(), connection)
            }
        };
        let mut acknowledgements = self.decide(&session);
        let can_piggyback =
            session.partitions == *wanted && acknowledgements.keys().all(|id| wanted.contains(id));
        if !acknowledgements.is_empty() && (!can_piggyback || self.client.rng.below(2) == 0) {
            session.acknowledge(&std::mem::take(&mut acknowledgements)).await?;
        }
        if !wanted.is_empty() || !session.partitions.is_empty() {
            let timeout = if self.misbehaves(150) { Duration::from_millis(2) } else { RESPONSE_TIMEOUT };
            session.fetch(self.limits(&acknowledgements), (wanted, &acknowledgements), timeout).await?;
        }
        let has_errors = std::mem::take(&mut session.has_errors);
        if !wanted.is_empty() || !session.acquired.is_empty() {
            self.sessions.insert(endpoint, session);
        }
        (!has_errors).then_some(())
    }

    fn limits(&self, acknowledgements: &ByPartition) -> ShareFetchRequest {
        if has_renewals(acknowledgements) {
            return ShareFetchRequest::default().with_is_renew_ack(true).with_max_bytes(0);
        }
        let below = |bound| self.client.rng.below(bound) as i32;
        ShareFetchRequest::default()
            .with_max_wait_ms(below(40))
            .with_min_bytes(1)
            .with_max_bytes(if below(4) == 0 { 100 << below(4) } else { 1 << 20 })
            .with_max_records(1 << below(8))
            .with_batch_size(1 + below(20))
            .with_share_acquire_mode(i8::from(below(2) == 0))
    }

    /// Chooses the acknowledgements of a session. Some records wait for a later request, so that the state has gaps.
    fn decide(&mut self, session: &Session) -> ByPartition {
        let (now, mut acknowledgements) = (self.client.clock.now(), ByPartition::new());
        self.slow_record = self.slow_record.filter(|(_, until)| now < *until);
        for (&(id, offset), epoch) in &session.acquired {
            if self.slow_record.is_none() && self.misbehaves(30) {
                let duration = Duration::from_millis(self.client.rng.below(4000));
                self.slow_record = Some(((id, offset), now.plus(duration)));
            }
            let kind = match self.client.rng.below(30) {
                _ if epoch.is_none() => AcknowledgeType::Gap,
                _ if self.slow_record.is_some_and(|(slow, _)| slow == (id, offset)) => AcknowledgeType::Renew,
                _ if offset % POISON_INTERVAL == POISON_INTERVAL - 1 => AcknowledgeType::Release,
                0..3 => continue,
                3..6 => AcknowledgeType::Release,
                6..8 => AcknowledgeType::Reject,
                _ => AcknowledgeType::Accept,
            };
            acknowledgements
                .entry(id)
                .or_default()
                .push(((offset, epoch.unwrap_or(LeaderEpoch::NONE)), kind));
        }
        acknowledgements
    }

    /// Closes the sessions, or lets their locks expire, or disconnects. Then it leaves the group, unless it has crashed.
    async fn exit(&mut self) {
        for session in std::mem::take(&mut self.sessions).into_values() {
            match self.client.rng.below(3) {
                0 => self.linger(&session, 2 * LOCK_DURATION.as_millis() as u64),
                1 => {
                    let mut acknowledgements = self.decide(&session);
                    acknowledgements
                        .retain(|_, sent| sent.iter().all(|(_, kind)| *kind != AcknowledgeType::Renew));
                    session.close(&acknowledgements).await;
                }
                _ => {}
            }
        }
        if self.client.rng.below(5) > 0 {
            self.epoch = LEAVE_EPOCH;
            self.heartbeat().await;
        }
        self.assigned.clear();
    }

    /// Keeps the connection of a session open for a random time.
    fn linger(&self, session: &Session, most_ms: u64) {
        let (connection, clock) = (session.connection.clone(), self.client.clock.clone());
        let duration = Duration::from_millis(self.client.rng.below(most_ms));
        self.client.runtime.tasks.spawn(async move {
            clock.sleep(duration).await;
            drop(connection);
        });
    }

    fn is_paused(&self) -> bool {
        self.recorder.history.lock().shares.paused == Some(self.group.name)
    }

    /// Returns true once in so many calls, until the faults end.
    fn misbehaves(&self, calls: u64) -> bool {
        !self.recorder.history.lock().finishing && self.client.rng.below(calls) == 0
    }
}
