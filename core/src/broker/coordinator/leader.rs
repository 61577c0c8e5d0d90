//! The leader role of a coordinator's partition: handles requests and timeouts.

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt as _;
use quorate_protocol::errors::ErrorCode;

use super::{
    groups::change_share_states,
    incoming_markers::{IncomingMarkers, WriteMarkers},
    outgoing_markers::{OutgoingMarkers, send},
    replay::Replay,
    shard_task::{Message, ShardTask, Uncommitted},
    steady_clock::SteadyClock,
    writes::{PendingAppend, VerifiedTransaction, error_code, is_rejected_producer, split},
};
use crate::{
    broker::node::NodeContext,
    coordinator::{Context, Output, RequestId, Shard},
    ids::{LeaderEpoch, LogIndex, Offset},
    metadata::{Image, diff, settings::is_cleanup_paused},
    partition::replica::{Interest, Progress},
    runtime::Moment,
};

/// The maximum time for which timeouts, or requests, are handled before other work gets a turn.
const TURN_MAX: Duration = Duration::from_millis(20);

/// The same as a number of timeouts.
const EXPIRY_TURN_COUNT_MAX: usize = 1000;

/// The minimum time until the next turn. The other tasks of the thread run in it.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// The maximum number of requests whose records share a batch.
const BATCH_REQUESTS_MAX: usize = 1000;

/// A fetch that arrives this soon after a pause may have waited in its socket.
const QUEUED_FETCH_DELAY: Duration = Duration::from_secs(1);

const CONFIRMATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After a longer time without a confirmed leadership all sessions begin again, as after a failover.
const UNCONFIRMED_TIME_MAX: Duration = Duration::from_secs(2);

fn context<'a>(node: &'a NodeContext, clock: &SteadyClock, image: &'a Image) -> Context<'a> {
    let runtime = &node.runtime;
    Context { now: clock.now(), wall_ms: runtime.clock.wall_ms(), image, rng: &runtime.rng }
}

impl<S: Shard, F: Fn() -> S> ShardTask<S, F> {
    /// Serves requests until the leader epoch ends, or the sessions have to begin again.
    pub(super) async fn lead(&mut self, epoch: LeaderEpoch) {
        let tasks = self.thread.tasks.clone();
        let mut seen = self.replica.progress();
        let mut image_changes = self.thread.image_changes.subscribe();
        self.image = self.node.image_arc();
        self.node.settings(|values| self.shard.configure(values));
        self.decide(epoch, S::become_leader);
        // An image that lacks topics of which the shard may have state.
        let mut deletion = Some(self.image.index);
        let durable = self.node.durable_metadata.clone();
        let mut unconfirmed_since = None;
        while self.leads(epoch) {
            self.respond_to_committed(epoch);
            let deadline = if !self.is_leadership_confirmed(epoch) {
                // No session expires while its heartbeats are rejected.
                unconfirmed_since.get_or_insert(self.clock.now());
                Some(CONFIRMATION_POLL_INTERVAL)
            } else if unconfirmed_since
                .take()
                .is_some_and(|since| self.clock.now().since(since) > UNCONFIRMED_TIME_MAX)
            {
                break;
            } else {
                self.expire(epoch);
                self.next_deadline()
            };
            self.send_markers(epoch);
            self.send_state_changes(epoch);
            let timeout = async {
                match deadline {
                    Some(left) => self.node.runtime.clock.sleep(left).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! { biased;
                () = tasks.stopping() => break,
                now = self.replica.wait_for(Interest::Committed, move |now| *now != seen) => seen = now,
                Ok(()) = image_changes.changed() => deletion = self.update_image(epoch).or(deletion),
                () = durable.wait_for(deletion.unwrap_or_default()), if deletion.is_some() => {
                    deletion = self.update_image(epoch);
                    if deletion.is_none() {
                        self.decide(epoch, S::remove_deleted_topics);
                    }
                }
                Some(markers) = self.outgoing_markers.written() => {
                    self.decide(epoch, |shard, context| shard.markers_written(&markers, context));
                }
                Some((changes, errors)) = self.state_changes.next() => {
                    self.decide(epoch, |shard, context| shard.share_states_changed(&changes, &errors, context));
                }
                message = self.messages.recv() => match message {
                    Some(message) => {
                        // The request may depend on an image that has not woken this task yet.
                        deletion = self.update_image(epoch).or(deletion);
                        self.receive(message, epoch);
                        if !self.messages.is_empty() {
                            tokio::task::yield_now().await;
                        }
                    }
                    None => break,
                },
                () = timeout => {}
            }
        }
        self.resign();
        self.image = Arc::default();
    }

    /// Handles timeouts that have passed.
    fn expire(&mut self, epoch: LeaderEpoch) {
        let clock = self.node.runtime.clock.clone();
        let begun = clock.now();
        for _ in 0..EXPIRY_TURN_COUNT_MAX {
            let is_due = self.shard.next_deadline().is_some_and(|deadline| deadline <= self.clock.now());
            if !is_due || clock.now().since(begun) > TURN_MAX {
                return;
            }
            self.decide(epoch, S::expire);
        }
    }

    /// The time until the next timeout.
    fn next_deadline(&self) -> Option<Duration> {
        let write = self.uncommitted.front().map(|uncommitted| uncommitted.deadline);
        let deadline: Option<Moment> = self.shard.next_deadline().into_iter().chain(write).min();
        Some(deadline?.since(self.clock.now()).max(TIMER_RESOLUTION))
    }

    /// Returns the index of the new image if topics were deleted, or a pause of the cleanup has ended.
    fn update_image(&mut self, epoch: LeaderEpoch) -> Option<LogIndex> {
        if Arc::ptr_eq(&self.image, &self.node.image()) {
            return None;
        }
        let image = self.node.image_arc();
        let before = std::mem::replace(&mut self.image, image);
        if !Arc::ptr_eq(&before.cluster_configs, &self.image.cluster_configs)
            || !before.broker_configs.ptr_eq(&self.image.broker_configs)
        {
            self.node.settings(|values| self.shard.configure(values));
        }
        self.decide(epoch, |shard, context| shard.image_changed(&before, context));
        let is_deleted = |change| matches!(change, diff::TopicChange::Deleted(_));
        let is_resumed = is_cleanup_paused(&before) && !is_cleanup_paused(&self.image);
        (is_resumed || diff::topics(&before, &self.image).any(is_deleted)).then_some(self.image.index)
    }

    fn decide(
        &mut self,
        epoch: LeaderEpoch,
        decision: impl FnOnce(&mut S, &Context<'_>) -> Output<S::Response>,
    ) {
        let output = decision(&mut self.shard, &context(&self.node, &self.clock, &self.image));
        self.collect(output, epoch);
        let _ = self.append(epoch);
    }

    /// Returns whether the controller, or else the whole ISR, has recently treated this node as the leader. After a pause of
    /// the process, or while the node is cut off, another one may have become the coordinator.
    fn is_leadership_confirmed(&self, epoch: LeaderEpoch) -> bool {
        let now = self.node.runtime.clock.now();
        let age_max =
            self.replica.settings().leader.lag_max.max(self.node.config.timings.session) + QUEUED_FETCH_DELAY;
        let confirms = |at: Moment| !self.clock.has_paused_since(at) && now.since(at) <= age_max;
        let sent = |arrived: Moment| {
            Moment::default().plus(arrived.since(Moment::default().plus(QUEUED_FETCH_DELAY)))
        };
        confirms(self.lifecycle.last_heartbeat())
            || self
                .replica
                .last_isr_contact(epoch)
                .is_ok_and(|contact| confirms(sent(contact.unwrap_or(now))))
    }

    /// Handles a message and those that are queued behind it. The records of independent requests share a batch.
    fn receive(&mut self, first: Message<S>, epoch: LeaderEpoch) {
        // Offset commits need no check: they are acknowledged when the high watermark has passed them.
        let is_outdated = !self.is_leadership_confirmed(epoch);
        let begun = self.node.runtime.clock.now();
        let mut first = Some(first);
        for _ in 0..BATCH_REQUESTS_MAX {
            match first.take().or_else(|| self.messages.try_recv().ok()) {
                Some(Message::Request { request, respond, .. })
                    if is_outdated && !S::is_independent(&request) =>
                {
                    let _ = respond.send(Err(ErrorCode::NOT_COORDINATOR));
                }
                Some(Message::Request { id, request, transaction, respond }) => {
                    self.waiting.insert(id, respond);
                    if let Some(transaction) = transaction {
                        self.handle_transactional(id, request, *transaction, epoch);
                    } else if S::is_independent(&request) {
                        let context = context(&self.node, &self.clock, &self.image);
                        let output = self.shard.handle(id, request, &context);
                        self.collect(output, epoch);
                    } else {
                        let _ = self.append(epoch);
                        self.decide(epoch, |shard, context| shard.handle(id, request, context));
                    }
                }
                Some(Message::WriteMarkers(request)) => self.write_markers(request, epoch),
                Some(Message::Cancel(id)) => {
                    if self.waiting.remove(&id).is_some() {
                        let _ = self.append(epoch);
                        self.decide(epoch, |shard, context| shard.cancel(id, context));
                    }
                }
                None => break,
            }
            if self.node.runtime.clock.now().since(begun) > TURN_MAX {
                break;
            }
        }
        let _ = self.append(epoch);
    }

    /// The records get a batch of their own, because its header names the producer.
    fn handle_transactional(
        &mut self,
        id: RequestId,
        request: S::Request,
        transaction: VerifiedTransaction,
        epoch: LeaderEpoch,
    ) {
        let _ = self.append(epoch);
        self.pending_append.transaction = Some(transaction);
        self.decide(epoch, |shard, context| Output {
            may_split: false,
            ..shard.handle_transactional(id, request, context)
        });
    }

    fn write_markers(&mut self, request: WriteMarkers, epoch: LeaderEpoch) {
        let _ = self.append(epoch);
        if let Some(end) = self.incoming_markers.append(request, &mut self.shard, &self.replica, epoch) {
            self.advance(end, epoch);
        }
    }

    /// Sends the markers whose decision was committed in this leader epoch.
    fn send_markers(&mut self, epoch: LeaderEpoch) {
        for markers in self.shard.take_markers() {
            self.outgoing_markers.push(markers, self.applied_end(), epoch);
        }
        if self.outgoing_markers.has_uncommitted()
            && let Some(high_watermark) = self.committed_end(epoch)
        {
            self.outgoing_markers
                .send_committed(high_watermark, |markers| send(&self.transaction_client, markers));
        }
    }

    /// Sends changes of share states, once the records that decide them are committed in this leader epoch.
    fn send_state_changes(&mut self, epoch: LeaderEpoch) {
        for changes in self.shard.take_share_state_changes(&self.image) {
            let (client, end) = (self.share_state.clone(), self.applied_end());
            let is_committed =
                move |now: &Progress| now.leads && now.leader_epoch == epoch && now.high_watermark >= end;
            let committed = self.replica.wait_for(Interest::Committed, is_committed);
            let tasks = self.node.runtime.tasks.clone();
            self.state_changes.push(Box::pin(async move {
                committed.await;
                change_share_states(tasks, client, changes).await
            }));
        }
    }

    /// Adds the records and responses of an output to the next batch.
    fn collect(&mut self, mut output: Output<S::Response>, epoch: LeaderEpoch) {
        for (request, response) in output.reads.drain(..) {
            self.respond(request, response);
        }
        if let Some(end) = output.depends_on {
            return self.respond_after(end, output.responses, epoch);
        }
        let bytes_max = self.replica.settings().batch_bytes_max;
        let mut appended = Ok(());
        for records in split(&mut output, bytes_max) {
            if !self.pending_append.has_capacity_for(&records, bytes_max) {
                appended = appended.and(self.append(epoch));
            }
            self.pending_append.push(records);
        }
        match appended {
            Ok(()) => self.pending_append.responses.append(&mut output.responses),
            Err(error) => output.responses.into_iter().for_each(|(id, _)| self.respond(id, Err(error))),
        }
    }

    /// Appends the batch and applies its records. Its responses wait until they are committed.
    fn append(&mut self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let pending = std::mem::take(&mut self.pending_append);
        if !pending.records.is_empty()
            && let Err(error) = self.append_records(&pending, epoch)
        {
            let context = context(&self.node, &self.clock, &self.image);
            let abandoned = self.shard.append_failed(&pending.records, &context);
            for (request, _) in pending.responses.into_iter().chain(abandoned.responses) {
                self.respond(request, Err(error));
            }
            return Err(error);
        }
        self.respond_after(self.applied_end(), pending.responses, epoch);
        Ok(())
    }

    /// Sends responses once the records below `end` are committed.
    fn respond_after(
        &mut self,
        end: Offset,
        responses: Vec<(RequestId, Result<S::Response, ErrorCode>)>,
        epoch: LeaderEpoch,
    ) {
        if responses.is_empty() {
            return;
        }
        if self.committed_end(epoch).is_some_and(|committed| committed >= end) {
            return responses.into_iter().for_each(|(request, response)| self.respond(request, response));
        }
        let deadline = self.clock.now().plus(self.commit_timeout);
        self.uncommitted.push_back(Uncommitted { end, deadline, responses });
    }

    fn append_records(
        &mut self,
        pending: &PendingAppend<S::Response>,
        epoch: LeaderEpoch,
    ) -> Result<(), ErrorCode> {
        let failed = |error: &dyn std::fmt::Display| {
            tracing::warn!(
                "{}-{}: the records of the coordinator were not appended: {error}",
                self.replica.topic,
                self.replica.partition.index
            );
        };
        let wall_ms = self.node.runtime.clock.wall_ms();
        let batch = pending.encode(wall_ms).map_err(|error| {
            failed(&error);
            ErrorCode::UNKNOWN_SERVER_ERROR
        })?;
        let written = match pending.transaction {
            Some(VerifiedTransaction { guard, .. }) => {
                self.replica.append_in_transaction_as_coordinator(&batch, epoch, guard)
            }
            None => self.replica.append_as_coordinator(&batch, epoch),
        };
        let written = written.map_err(|error| {
            if !is_rejected_producer(&error) {
                failed(&error);
            }
            error_code(&error)
        })?;
        let mut replay = Replay::new(&mut self.shard, &self.replica.topic, self.replica.partition.index);
        for (offset, record) in (written.base_offset.0..).zip(&pending.records) {
            replay.record(Offset(offset), pending.transaction.map(|open| open.producer), record);
        }
        self.advance(written.end, epoch);
        Ok(())
    }

    /// The high watermark; `None` after the end of the leader epoch.
    fn committed_end(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let progress = self.replica.progress();
        (progress.leads && progress.leader_epoch == epoch).then_some(progress.high_watermark)
    }

    /// Sends the responses whose records are committed, and errors for those that have waited too long.
    fn respond_to_committed(&mut self, epoch: LeaderEpoch) {
        let Some(high_watermark) = self.committed_end(epoch) else { return };
        self.shard.commit(high_watermark);
        self.incoming_markers.respond_to_committed(high_watermark);
        let now = self.clock.now();
        while let Some(first) = self.uncommitted.pop_front() {
            let is_committed = first.end <= high_watermark;
            if !is_committed && first.deadline > now {
                return self.uncommitted.push_front(first);
            }
            for (request, response) in first.responses {
                let response =
                    if is_committed { response } else { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) };
                self.respond(request, response);
            }
        }
    }

    fn respond(&mut self, request: RequestId, response: Result<S::Response, ErrorCode>) {
        if let Some(respond) = self.waiting.remove(&request) {
            // The client may have disconnected.
            let _ = respond.send(response);
        }
    }

    /// Ends the leadership. The clients of all waiting requests look up the new coordinator.
    fn resign(&mut self) {
        self.uncommitted.clear();
        self.incoming_markers = IncomingMarkers::default();
        self.outgoing_markers = OutgoingMarkers::default();
        self.state_changes.clear();
        self.pending_append = PendingAppend::default();
        for (_, respond) in std::mem::take(&mut self.waiting) {
            let _ = respond.send(Err(ErrorCode::NOT_COORDINATOR));
        }
        // If the next leader does not have the last records, the next read detects that the log was truncated.
        self.shard.resign();
    }
}
