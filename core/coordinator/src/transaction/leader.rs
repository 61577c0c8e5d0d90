//! The state that begins and ends with a leader epoch. Every event of a transactional id leads to [`Leader::advance`].

use std::{collections::VecDeque, sync::Arc, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_protocol::{errors::ErrorCode, transaction::TransactionVersion};

use super::{
    config::TransactionConfig,
    connections::ConnectionOrder,
    deadlines::Deadlines,
    expiration::Expiration,
    held::{HeldRequest, HeldRequests},
    metadata::{TransactionMetadata, TransactionState, TransactionalId},
    metrics::Counters,
    open::OpenTransactions,
    record,
    request::Response,
    rules::{Decision, ProducerRequest, Rules, WaitFor},
    table::TransactionTable,
};
use crate::{Context, Output, RequestId};

/// The time after a failed append until a timeout or a completion is written again.
const APPEND_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The interval at which a held request checks whether the node has got a block of producer ids.
const PRODUCER_ID_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The memory for the partitions of a shard's open transactions: over two million partitions, or 150,000 topics.
const PARTITION_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(super) struct Leader {
    pub(super) open: OpenTransactions,
    pub(super) held: HeldRequests,
    pub(super) expiration: Expiration,
    pub(super) connections: ConnectionOrder,
    /// The times of the coordinator's own records: timeouts of transactions, and retries.
    write_deadlines: Deadlines,
    hold_deadlines: Deadlines,
    /// The times of the last decision, for the records that are applied after it.
    now: Moment,
    wall_ms: i64,
}

/// The new states of one id, which are appended as one batch.
struct Transitions<'a> {
    stored: Option<&'a TransactionMetadata>,
    new: Vec<TransactionMetadata>,
}

impl Transitions<'_> {
    fn current(&self) -> Option<&TransactionMetadata> {
        self.new.last().or(self.stored)
    }

    fn push(&mut self, next: TransactionMetadata) {
        // A record has all partitions, so the last of several additions is sufficient.
        self.new.pop_if(|last| last.state == next.state);
        self.new.push(next);
    }
}

impl Leader {
    /// Resumes the open transactions: their timeouts continue, and their markers are sent again.
    pub(super) fn new(
        table: &TransactionTable,
        config: &TransactionConfig,
        counters: Arc<Counters>,
        connections: ConnectionOrder,
        context: &Context<'_>,
    ) -> Self {
        let mut leader = Self {
            open: OpenTransactions::new(counters),
            held: HeldRequests::default(),
            expiration: Expiration::new(config, context.now),
            connections,
            write_deadlines: Deadlines::default(),
            hold_deadlines: Deadlines::default(),
            now: context.now,
            wall_ms: context.wall_ms,
        };
        for (id, metadata) in table.scan(None).filter(|(_, metadata)| metadata.state.is_open()) {
            leader.applied(id, Some(metadata));
        }
        leader
    }

    pub(super) fn applied(&mut self, id: &TransactionalId, metadata: Option<&TransactionMetadata>) {
        if metadata.is_none_or(|metadata| metadata.state == TransactionState::Empty) {
            self.connections.remove(id);
        }
        if let Some(metadata) = metadata {
            self.open.track(id, metadata, self.now, self.wall_ms);
        }
        self.write_deadlines.set(id, self.open.deadline(id));
    }

    /// The id that has to be advanced next, with the time.
    pub(super) fn next_due(&self) -> Option<&(Moment, TransactionalId)> {
        self.write_deadlines.first().into_iter().chain(self.hold_deadlines.first()).min()
    }

    /// Writes the record that is due for an id, and decides its requests until one has to wait. So the completion of a
    /// transaction and the beginning of the next one share a batch, and one round of replication.
    pub(super) fn advance(
        &mut self,
        id: &TransactionalId,
        table: &TransactionTable,
        rules: &mut Rules<'_>,
        now: Moment,
    ) -> Output<Response> {
        (self.now, self.wall_ms) = (now, rules.wall_ms);
        let entry = table.get(id);
        let stored = entry.map(|entry| &entry.metadata);
        let due = stored.and_then(|stored| self.due_transition(id, stored, rules));
        let mut transitions = Transitions { stored, new: due.into_iter().collect() };
        let mut output = Output::default();
        let mut queue = self.held.take(id);
        self.hold_deadlines.set(id, None);
        while let Some(held) = queue.pop_front() {
            let decision = rules.decide(transitions.current(), &held.request);
            match decision.and_then(|decision| self.admit(id, &held.request, decision, table)) {
                Err(error) => output.fail(held.id, error),
                Ok(Decision::Respond(response)) => output.respond(held.id, response),
                Ok(Decision::Write(next, response)) => {
                    transitions.push(next);
                    output.respond(held.id, response);
                }
                Ok(Decision::Fence(aborted)) => {
                    transitions.push(aborted);
                    queue.push_front(held);
                }
                Ok(Decision::Wait(reason)) => {
                    queue.push_front(held);
                    output.reads = self.hold(id, queue, reason);
                    break;
                }
            }
        }
        output.records = transitions.new.iter().map(|metadata| record::encode(id, Some(metadata))).collect();
        output.depends_on = entry.filter(|_| output.records.is_empty()).map(|entry| entry.end);
        output
    }

    /// The completion or the timeout of a transaction.
    fn due_transition(
        &mut self,
        id: &TransactionalId,
        stored: &TransactionMetadata,
        rules: &mut Rules<'_>,
    ) -> Option<TransactionMetadata> {
        let next = if self.open.are_markers_written(id) {
            stored.complete(self.wall_ms)
        } else {
            self.open.has_timed_out(id, self.now).then(|| rules.abort(stored))
        }?;
        // Applying the record removes this deadline.
        self.write_deadlines.set(id, Some(self.now.plus(APPEND_RETRY_INTERVAL)));
        Some(next)
    }

    /// Rejects a change by a late request, or above the limit of partitions.
    fn admit(
        &mut self,
        id: &TransactionalId,
        request: &ProducerRequest,
        decision: Decision,
        table: &TransactionTable,
    ) -> Result<Decision, ErrorCode> {
        let (version, connection, is_end) = match request {
            ProducerRequest::Add(add) => (add.version, add.connection, false),
            ProducerRequest::End(end) => (end.version, end.connection, true),
            ProducerRequest::Init(_) | ProducerRequest::Verify(_) => return Ok(decision),
        };
        let writes = matches!(decision, Decision::Write(..));
        if writes && !is_end && table.partition_bytes() > PARTITION_BYTES_MAX {
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        if let Some(connection) = connection.filter(|_| version < TransactionVersion::V2) {
            let is_first_transaction =
                table.get(id).is_some_and(|entry| entry.metadata.state == TransactionState::Empty);
            let connections = self.connections.of(id, is_first_transaction);
            if writes {
                connections.admit(connection)?;
            }
            if is_end {
                connections.transaction_ended(connection);
            }
        }
        Ok(decision)
    }

    /// Holds requests, and returns retriable errors for those whose deadline has passed.
    fn hold(
        &mut self,
        id: &TransactionalId,
        queue: VecDeque<HeldRequest>,
        reason: WaitFor,
    ) -> Vec<(RequestId, Result<Response, ErrorCode>)> {
        let (waiting, late): (VecDeque<_>, _) = queue.into_iter().partition(|held| held.deadline > self.now);
        let first = waiting.front();
        let (deadline, error) = match reason {
            WaitFor::Markers => (first.map(|held| held.deadline), ErrorCode::CONCURRENT_TRANSACTIONS),
            WaitFor::ProducerId => (
                first.map(|_| self.now.plus(PRODUCER_ID_POLL_INTERVAL)),
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            ),
        };
        self.hold_deadlines.set(id, deadline);
        self.held.put_back(id, waiting);
        late.into_iter().map(|held| (held.id, Err(error))).collect()
    }
}
