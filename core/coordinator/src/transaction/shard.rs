//! The interface of the transaction coordinator to its driver.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use quorate_consensus::{
    ids::{Offset, ProducerId},
    runtime::Moment,
};
use quorate_metadata::Image;
use quorate_protocol::{errors::ErrorCode, primitives::STRING_BYTES_MAX};

use super::{
    config::TransactionConfig,
    connections::{ConnectionOrder, Resignation},
    leader::Leader,
    metadata::{Producer, TransactionalId, duration},
    metrics::{Counters, ShardMetrics},
    record,
    request::{InitProducerId, Request, Response},
    rules::{ProducerRequest, Rules, reusable_id_min},
    table::{Entry, TransactionTable},
};
use crate::{Context, InvalidRecord, Output, PendingMarkers, Record, RequestId, Shard};

const LOGGER: &str = "quorate_core::coordinator::transaction::shard";

/// The transactional ids of one partition.
pub struct TransactionShard {
    config: TransactionConfig,
    pub(super) table: TransactionTable,
    /// `None` on a follower.
    leader: Option<Leader>,
    /// Those of the last leader epoch, in case this node leads the next one too.
    connections: Option<ConnectionOrder>,
    producer_ids: Box<dyn FnMut() -> Option<ProducerId> + Send>,
    resignation: Arc<Resignation>,
    counters: Arc<Counters>,
    skipped_records: u64,
}

impl fmt::Debug for TransactionShard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TransactionShard").field("table", &self.table).finish_non_exhaustive()
    }
}

impl TransactionShard {
    /// `producer_ids` returns an unused id, or `None` while the node requests a block of them from the controller. It is called
    /// only for a new transactional id, for an exhausted epoch, and for a producer id from before a loss of the metadata.
    #[must_use]
    pub fn new(
        config: TransactionConfig,
        producer_ids: Box<dyn FnMut() -> Option<ProducerId> + Send>,
        resignation: Arc<Resignation>,
        counters: Arc<Counters>,
    ) -> Self {
        Self {
            config,
            table: TransactionTable::default(),
            leader: None,
            producer_ids,
            resignation,
            connections: None,
            counters,
            skipped_records: 0,
        }
    }

    fn dispatch(
        &mut self,
        id: RequestId,
        request: Request,
        context: &Context<'_>,
    ) -> Result<Output<Response>, ErrorCode> {
        let respond = |response| Output { responses: vec![(id, response)], ..Output::default() };
        let (transactional_id, request) = match request {
            Request::InitProducerId(init) => (init.transactional_id.clone(), ProducerRequest::Init(init)),
            Request::AddPartitions(add) => (add.transactional_id.clone(), ProducerRequest::Add(add)),
            Request::VerifyPartitions(verify) => {
                (verify.transactional_id.clone(), ProducerRequest::Verify(verify))
            }
            Request::EndTransaction(end) => (end.transactional_id.clone(), ProducerRequest::End(end)),
            Request::DescribeTransaction(describe) => {
                check_id(&describe.transactional_id)?;
                let described = self.table.describe(&describe.transactional_id);
                return Ok(respond(
                    described.map(Response::DescribeTransaction).ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND),
                ));
            }
            Request::ListTransactions(filter) => {
                return Ok(respond(Ok(Response::ListTransactions(
                    self.table.list(&filter, context.wall_ms),
                ))));
            }
            Request::ReadMetrics(_) => {
                return Ok(respond_at_once(id, Ok(Response::ReadMetrics(self.metrics(context)))));
            }
        };
        check_id(&transactional_id)?;
        if let ProducerRequest::Init(init) = &request {
            self.check_init(init, context.image)?;
        }
        let leader = self.leader.as_mut().ok_or(ErrorCode::NOT_COORDINATOR)?;
        leader.held.push(&transactional_id, id, request, context.now);
        Ok(self.advance(&transactional_id, context))
    }

    fn check_init(&self, request: &InitProducerId, image: &Image) -> Result<(), ErrorCode> {
        if request.timeout_ms <= 0 || duration(request.timeout_ms.into()) > self.config.timeout_max {
            return Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
        }
        // The producer of a mirror's source may have been fenced there. Some clients always send the id and the epoch 0.
        let is_of_source =
            |own: Producer| own.id.0 < image.mirrors.producer_id_min && (own.id.0, own.epoch) > (0, 0);
        if request.expected.is_some_and(is_of_source) && self.table.get(&request.transactional_id).is_none() {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        // No id is evicted for a new one: a flood of ids would then fence the producers of other applications.
        if self.table.id_bytes() >= self.config.shard_id_bytes_max(image)
            && self.table.get(&request.transactional_id).is_none()
        {
            let rejected = self.counters.rejected_ids.fetch_add(1, Relaxed) + 1;
            if rejected.is_power_of_two() {
                tracing::warn!(
                    target: LOGGER,
                    transactional_id = ?request.transactional_id,
                    "new transactional id rejected ({rejected} so far): its partition of __transaction_state has {} ids. \
                     Raise quorate.transaction.state.max.bytes, or lower transactional.id.expiration.ms",
                    self.table.len()
                );
            }
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        Ok(())
    }

    fn advance(&mut self, id: &TransactionalId, context: &Context<'_>) -> Output<Response> {
        let Some(leader) = &mut self.leader else { return Output::default() };
        let mut rules = Rules {
            wall_ms: context.wall_ms,
            reusable_id_min: reusable_id_min(context.image),
            new_producer_id: &mut self.producer_ids,
        };
        leader.advance(id, &self.table, &mut rules, context.now)
    }

    fn metrics(&self, context: &Context<'_>) -> ShardMetrics {
        let open = || self.leader.iter().flat_map(|leader| leader.open.ids());
        let ages = open().filter_map(|id| Some(self.table.get(id)?.metadata.age(context.wall_ms)));
        ShardMetrics {
            transactional_ids: self.table.len(),
            open: open().count(),
            oldest_age: ages.max().unwrap_or_default(),
            skipped_records: self.skipped_records,
        }
    }
}

impl Shard for TransactionShard {
    type Request = Request;
    type Response = Response;

    fn apply(&mut self, offset: Offset, record: &Record) -> Result<(), InvalidRecord> {
        let (id, metadata) = record::decode(record).map_err(|error| InvalidRecord(error.to_string()))?;
        let id = TransactionalId::from(id);
        if let Some(leader) = &mut self.leader {
            leader.applied(&id, metadata.as_ref());
        }
        self.connections = None;
        self.table.set(id, metadata.map(|metadata| Entry { metadata, end: offset.plus(1) }));
        Ok(())
    }

    fn count_skipped(&mut self, records: u64) {
        self.skipped_records += records;
    }

    /// The driver holds back responses and markers until their records are committed.
    fn commit(&mut self, _: Offset) {}

    fn become_leader(&mut self, context: &Context<'_>) -> Output<Response> {
        let connections =
            self.connections.take().unwrap_or_else(|| ConnectionOrder::after(&self.resignation));
        self.leader =
            Some(Leader::new(&self.table, &self.config, self.counters.clone(), connections, context));
        Output::default()
    }

    fn resign(&mut self) {
        self.resignation.record();
        self.connections = self.leader.take().map(|leader| leader.connections);
    }

    fn handle(&mut self, id: RequestId, request: Request, context: &Context<'_>) -> Output<Response> {
        self.dispatch(id, request, context).unwrap_or_else(|error| respond_at_once(id, Err(error)))
    }

    fn is_independent(_: &Request) -> bool {
        false
    }

    fn cancel(&mut self, id: RequestId, context: &Context<'_>) -> Output<Response> {
        let transactional_id = self.leader.as_mut().and_then(|leader| leader.held.cancel(id));
        transactional_id.map_or_else(Output::default, |id| self.advance(&id, context))
    }

    /// Fails the held requests too: they may wait for the markers of a record that does not exist.
    fn append_failed(&mut self, records: &[Record], _: &Context<'_>) -> Output<Response> {
        let mut output = Output::default();
        let Some(leader) = &mut self.leader else { return output };
        for held in records.iter().flat_map(record::decode).flat_map(|(id, _)| leader.held.take(id)) {
            output.fail(held.id, ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        output
    }

    fn image_changed(&mut self, _: &Image, _: &Context<'_>) -> Output<Response> {
        Output::default()
    }

    /// A transaction keeps the partitions of a deleted topic, as in Kafka. Their markers count as written.
    fn remove_deleted_topics(&mut self, _: &Context<'_>) -> Output<Response> {
        Output::default()
    }

    fn next_deadline(&self) -> Option<Moment> {
        let leader = self.leader.as_ref()?;
        leader.next_due().map(|(at, _)| *at).into_iter().chain([leader.expiration.deadline]).min()
    }

    fn expire(&mut self, context: &Context<'_>) -> Output<Response> {
        let Some(leader) = &mut self.leader else { return Output::default() };
        match leader.next_due().cloned() {
            Some((at, id)) if at <= context.now => self.advance(&id, context),
            _ if leader.expiration.deadline <= context.now => {
                leader.expiration.step(&self.table, &self.config, context)
            }
            _ => Output::default(),
        }
    }

    fn take_markers(&mut self) -> Vec<PendingMarkers> {
        self.leader.as_mut().map(|leader| leader.open.take_markers()).unwrap_or_default()
    }

    fn markers_written(&mut self, markers: &PendingMarkers, context: &Context<'_>) -> Output<Response> {
        if let Some(leader) = &mut self.leader {
            leader.open.markers_written(markers, context.now);
        }
        self.advance(&markers.transactional_id, context)
    }
}

/// The id must fit into the key of a record.
fn check_id(transactional_id: &str) -> Result<(), ErrorCode> {
    if (1..=STRING_BYTES_MAX).contains(&transactional_id.len()) {
        Ok(())
    } else {
        Err(ErrorCode::INVALID_REQUEST)
    }
}

fn respond_at_once(id: RequestId, response: Result<Response, ErrorCode>) -> Output<Response> {
    Output { reads: vec![(id, response)], ..Output::default() }
}
