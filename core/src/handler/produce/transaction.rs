//! Transactional batches. The first one in a partition is deferred until the coordinator has the partition in the transaction,
//! because no marker would end it otherwise (KIP-890).
//!
//! Later batches of the connection with the same partition and producer are deferred behind it, and fail with it. All others
//! are appended at once.

use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use quorate_protocol::{
    apis::ApiKey,
    batch::{BatchHeader, Batches},
    errors::ErrorCode,
    produce::ProduceRequest,
    produced_batch::ProducedBatch,
    transaction::TransactionVersion,
};
use tokio::sync::oneshot;

use super::{
    appended::{Appended, Target},
    queued::{Validator, append_cost, needs_pool},
};
use crate::{
    broker::{
        Broker,
        transactions::{AddPartitions, errors},
    },
    handler::request::{ConnectionContext, Request},
    ids::ProducerId,
    partition::replica::{ProduceError, VerificationGuard},
    security::authorizer::{Operation, ResourceType},
};

/// The transaction of one request.
pub(super) struct Transaction {
    id: Arc<str>,
    producer: ProducerId,
    epoch: i16,
    request_version: i16,
    /// True if ACLs apply to the sender.
    is_restricted: bool,
    context: Arc<ConnectionContext>,
    /// The batches that wait for the coordinator.
    unverified: Vec<Deferred>,
    /// The batches that wait for an earlier one.
    queued: Vec<(oneshot::Receiver<ErrorCode>, Deferred)>,
}

struct Deferred {
    target: Target,
    records: ProducedBatch,
    guard: Option<VerificationGuard>,
    /// Releases the next batch of the series.
    end: oneshot::Sender<ErrorCode>,
}

enum Admission {
    Append,
    Verify(Option<VerificationGuard>),
}

impl Deferred {
    fn new(
        target: Target,
        mut records: ProducedBatch,
        guard: Option<VerificationGuard>,
        end: oneshot::Sender<ErrorCode>,
    ) -> Self {
        records.discard_growth();
        Self { target, records, guard, end }
    }
}

impl Transaction {
    /// Returns `None` without transactional batches. These decide, because a client can omit the id (CVE-2018-17196).
    pub(super) fn of(
        context: &Arc<ConnectionContext>,
        request: &Request,
        requested: &ProduceRequest,
    ) -> Result<Option<Box<Self>>, ErrorCode> {
        let mut producers = (requested.partitions.iter())
            .flat_map(|partition| {
                Batches::of(partition.records.as_deref().unwrap_or_default()).map_while(Result::ok)
            })
            .filter(|batch| batch.header().attributes.is_transactional())
            .map(|batch| (batch.header().producer_id, batch.header().producer_epoch));
        let Some((producer, epoch)) = producers.next() else { return Ok(None) };
        let id =
            requested.transactional_id.as_deref().ok_or(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)?;
        request.caller.check(Operation::Write, (ResourceType::TransactionalId, id))?;
        if producers.any(|other| other != (producer, epoch)) {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        Ok(Some(Box::new(Self {
            id: id.into(),
            producer,
            epoch,
            request_version: request.version,
            is_restricted: !request.caller.is_unrestricted(),
            context: context.clone(),
            unverified: Vec::new(),
            queued: Vec::new(),
        })))
    }

    /// False for other batches of the request, and for those that no transaction can have. The plain append rejects these.
    pub(super) fn includes(&self, records: &[u8]) -> bool {
        self.producer.0 >= 0
            && BatchHeader::parse(records)
                .is_ok_and(|header| header.attributes.is_transactional() && !header.attributes.is_control())
    }

    pub(super) fn append_or_defer(
        &mut self,
        appended: &mut Appended,
        target: Target,
        records: ProducedBatch,
    ) {
        let series = (target.replica.partition, self.producer, self.epoch);
        let earlier = self.context.transactions.lock().take_earlier(series);
        let end = || self.context.transactions.lock().defer(series);
        if let Some(earlier) = earlier {
            return self.queued.push((earlier, Deferred::new(target, records, None, end())));
        }
        match self.admission(&target) {
            Ok(Admission::Append) => appended.append_in_transaction(target, records, None),
            Ok(Admission::Verify(guard)) => {
                self.unverified.push(Deferred::new(target, records, guard, end()))
            }
            Err(error) => appended.record(target, Err(error)),
        }
    }

    pub(super) fn has_deferred(&self) -> bool {
        !self.unverified.is_empty() || !self.queued.is_empty()
    }

    /// Appends or rejects each deferred batch as soon as its own wait has ended.
    pub(super) async fn append_deferred(
        mut self: Box<Self>,
        broker: &Broker,
        validator: &Validator,
        appended: &mut Appended,
    ) {
        let (unverified, queued) = (std::mem::take(&mut self.unverified), std::mem::take(&mut self.queued));
        let mut waiting = FuturesUnordered::new();
        if !unverified.is_empty() {
            waiting.push(self.verify(broker, unverified).left_future());
        }
        for (earlier, batch) in queued {
            waiting.push(self.follow(broker, earlier, batch).right_future());
        }
        while let Some(batches) = waiting.next().await {
            for (batch, error) in batches {
                self.complete(validator, appended, batch, error).await;
            }
        }
        self.context.transactions.lock().remove_ended();
    }

    fn version(&self) -> TransactionVersion {
        TransactionVersion::of_request(ApiKey::PRODUCE, self.request_version)
    }

    fn admission(&self, target: &Target) -> Result<Admission, ProduceError> {
        let guard = target.replica.verification_guard(self.producer, self.epoch, self.version())?;
        Ok(if guard.is_none() && self.owns_producer_id() {
            Admission::Append
        } else {
            Admission::Verify(guard)
        })
    }

    /// ACLs protect the transactional id, but a partition has only the producer id. Without the coordinator's confirmation that
    /// they belong together, a client could write into the open transaction of another principal.
    fn owns_producer_id(&self) -> bool {
        let is_own = |(id, producer): &(Arc<str>, ProducerId)| *id == self.id && *producer == self.producer;
        !self.is_restricted || self.context.transactions.lock().verified.as_ref().is_some_and(is_own)
    }

    /// Sends one request for all batches, and returns the coordinator's error for each.
    async fn verify(&self, broker: &Broker, batches: Vec<Deferred>) -> Vec<(Deferred, ErrorCode)> {
        let replicas = batches.iter().map(|batch| &batch.target.replica);
        let request = AddPartitions {
            transactional_id: self.id.clone(),
            producer_id: self.producer,
            producer_epoch: self.epoch,
            verify_only: self.version() < TransactionVersion::V2,
            partitions: replicas.map(|replica| (replica.topic.clone(), replica.partition.index)).collect(),
        };
        let errors = match broker.transaction_client() {
            Some(transactions) => transactions.add_partitions(request).await,
            None => Vec::new(),
        };
        if errors.contains(&ErrorCode::NONE) {
            self.context.transactions.lock().verified = Some((self.id.clone(), self.producer));
        }
        let errors = errors.into_iter().chain(std::iter::repeat(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        batches.into_iter().zip(errors).collect()
    }

    async fn follow(
        &self,
        broker: &Broker,
        earlier: oneshot::Receiver<ErrorCode>,
        batch: Deferred,
    ) -> Vec<(Deferred, ErrorCode)> {
        if let Ok(error) = earlier.await {
            return vec![(batch, error)];
        }
        match self.admission(&batch.target) {
            Ok(Admission::Append) => vec![(batch, ErrorCode::NONE)],
            // The partition has rejected the earlier batch.
            Ok(Admission::Verify(guard)) => self.verify(broker, vec![Deferred { guard, ..batch }]).await,
            Err(error) => vec![(batch, error.error_code())],
        }
    }

    async fn complete(
        &self,
        validator: &Validator,
        appended: &mut Appended,
        batch: Deferred,
        error: ErrorCode,
    ) {
        let Deferred { target, mut records, guard, end } = batch;
        if error.is_none() {
            if needs_pool(&records) {
                let Some(validated) =
                    validator.submit(vec![records]).result().await.and_then(|mut one| one.pop())
                else {
                    return appended.reject(
                        &target,
                        ErrorCode::UNKNOWN_SERVER_ERROR,
                        "the validation has failed".into(),
                    );
                };
                records = validated;
            }
            self.context.turn.proceed().await;
            self.context.turn.spend(append_cost(&records));
            return appended.append_in_transaction(target, records, guard);
        }
        if errors::is_retriable(error)
            && let Ok(header) = BatchHeader::parse(records.records())
        {
            target.replica.defer_batch(appended.connection, &header);
        }
        let message = format!("the partition is not verified as a part of the transaction: {error}");
        appended.reject(&target, errors::for_produce(error, self.request_version), message);
        // There may be no later batch.
        let _ = end.send(error);
    }
}
