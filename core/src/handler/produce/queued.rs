//! The batches of a request that were not appended when it began: they need the validation pool or further turns, or follow
//! batches that do.
//!
//! The pool validates batches of several requests of a connection at once. The connection appends them in their order.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use quorate_protocol::produced_batch::ProducedBatch;

use super::appended::Target;
use crate::{
    handler::{
        connection_quotas::ClientQuotas,
        handlers::Handlers,
        request::{CloseReason, ConnectionContext, Request},
        turn::TURN,
        validation_pool::Submitted,
    },
    partition::{replica::Acks, wakeups},
};

/// A connection begins no request while earlier ones with so many bytes are not appended. They hold memory of requests.
const QUEUED_BYTES_MAX: usize = 8 << 20;
/// Small batches share a job up to this cost, so that a change of threads is a small part of it.
const JOB_COST_MAX: Duration = Duration::from_millis(4);
/// An append is a system call that copies to the page cache.
const APPEND_COST: Duration = Duration::from_micros(4);
const APPENDED_BYTES_PER_NS: u64 = 2;

pub(super) struct QueuedBatches {
    validator: Validator,
    request_bytes: usize,
    /// In the order of the request. A batch is `None` while a job has it.
    batches: VecDeque<(Target, Option<ProducedBatch>)>,
    unsubmitted: VecDeque<Job>,
    submitted: VecDeque<Submitted<Vec<ProducedBatch>>>,
}

struct Job {
    batches: Vec<ProducedBatch>,
    cost: Duration,
    /// A recompressed batch may be much larger than it was sent, so a job has only one.
    is_closed: bool,
}

/// Submits the batches of a request to the pool.
pub(super) struct Validator {
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    quotas: Option<Arc<ClientQuotas>>,
}

/// True if an earlier request of the connection has batches left to append.
pub(super) fn any(context: &ConnectionContext) -> bool {
    context.queued_bytes.load(Relaxed) > 0
}

/// True if the connection may begin another request. Behind queued batches that is useful only to keep the pool busy.
pub(crate) fn has_room(handlers: &Handlers, context: &ConnectionContext) -> bool {
    let (bytes, share) = (context.queued_bytes.load(Relaxed), &context.pool_share);
    bytes == 0 || (bytes < QUEUED_BYTES_MAX && share.has_jobs() && handlers.validation_pool.has_room(share))
}

pub(super) fn append_cost(batch: &ProducedBatch) -> Duration {
    batch.cost() + APPEND_COST + Duration::from_nanos(batch.records().len() as u64 / APPENDED_BYTES_PER_NS)
}

/// True if a batch cannot be validated together with its append.
pub(super) fn needs_pool(batch: &ProducedBatch) -> bool {
    batch.needs_codec() || batch.cost() > TURN
}

impl QueuedBatches {
    pub(super) fn new(validator: Validator, request_bytes: usize) -> Self {
        validator.context.queued_bytes.fetch_add(request_bytes, Relaxed);
        let (batches, unsubmitted, submitted) = Default::default();
        Self { validator, request_bytes, batches, unsubmitted, submitted }
    }

    pub(super) fn push(&mut self, target: Target, batch: ProducedBatch) {
        if !needs_pool(&batch) {
            return self.batches.push_back((target, Some(batch)));
        }
        self.batches.push_back((target, None));
        let (cost, is_closed) = (batch.cost(), batch.needs_recompression());
        match self.unsubmitted.back_mut().filter(|job| !job.is_closed && job.cost + cost <= JOB_COST_MAX) {
            Some(job) => {
                job.batches.push(batch);
                (job.cost, job.is_closed) = (job.cost + cost, is_closed);
            }
            None => self.unsubmitted.push_back(Job { batches: vec![batch], cost, is_closed }),
        }
    }

    /// Submits as many jobs as the connection may have, and one in any case: later requests may have all others.
    pub(super) fn submit(&mut self) {
        let Validator { handlers, context, .. } = &self.validator;
        while (self.submitted.is_empty() || handlers.validation_pool.has_room(&context.pool_share))
            && let Some(job) = self.unsubmitted.pop_front()
        {
            self.submitted.push_back(self.validator.submit(job.batches));
        }
    }

    /// Calls `append` with each batch. The caller has waited for the queued batches of earlier requests.
    pub(super) async fn drain(
        mut self,
        mut append: impl FnMut(Target, ProducedBatch),
    ) -> Result<(), CloseReason> {
        let turn = self.validator.context.turn.clone();
        while let Some((_, first)) = self.batches.front() {
            if first.is_none() {
                self.take_results().await.ok_or_else(|| CloseReason("a validation has failed".to_owned()))?;
            }
            turn.proceed().await;
            let _wakeups = wakeups::defer();
            while !turn.is_over()
                && let Some((target, Some(batch))) = self.batches.pop_front_if(|(_, batch)| batch.is_some())
            {
                turn.spend(append_cost(&batch));
                append(target, batch);
            }
        }
        Ok(())
    }

    /// Waits for the first job, and puts its batches in their places.
    async fn take_results(&mut self) -> Option<()> {
        self.submit();
        let validated = self.submitted.pop_front()?.result().await?;
        self.submit();
        let places = self.batches.iter_mut().map(|(_, batch)| batch).filter(|batch| batch.is_none());
        validated.into_iter().zip(places).for_each(|(batch, place)| *place = Some(batch));
        Some(())
    }
}

impl Drop for QueuedBatches {
    fn drop(&mut self) {
        self.validator.context.queued_bytes.fetch_sub(self.request_bytes, Relaxed);
    }
}

impl Validator {
    pub(super) fn new(
        handlers: &Arc<Handlers>,
        context: &Arc<ConnectionContext>,
        request: &Request,
        acks: Acks,
    ) -> Self {
        // As in Kafka, the time of a Produce with acks=0 is free.
        let quotas = context.client_quotas(&handlers.broker, &request.frame).filter(|_| acks != Acks::None);
        Self { handlers: handlers.clone(), context: context.clone(), quotas }
    }

    /// The time of the job counts for the client's quota.
    pub(super) fn submit(&self, mut batches: Vec<ProducedBatch>) -> Submitted<Vec<ProducedBatch>> {
        let (clock, quotas) = (self.handlers.broker.runtime.clock.clone(), self.quotas.clone());
        let cost = batches.iter().map(ProducedBatch::cost).sum();
        self.handlers.validation_pool.submit(&self.context.pool_share, cost, move || {
            let begun = clock.now();
            batches.iter_mut().for_each(ProducedBatch::validate);
            if let Some(quotas) = quotas {
                quotas.record_request_time(clock.now().since(begun), clock.now());
            }
            batches
        })
    }
}
