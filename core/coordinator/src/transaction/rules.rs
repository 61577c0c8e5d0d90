//! Decides a producer's request from the state of its transactional id (KIP-98, KIP-360, KIP-890).

use quorate_consensus::ids::ProducerId;
use quorate_metadata::{Image, generation};
use quorate_protocol::{
    errors::ErrorCode,
    transaction::{TransactionResult, TransactionVersion},
};

use super::{
    metadata::{EPOCH_MAX, Producer, TransactionMetadata, TransactionState},
    request::{AddPartitions, EndTransaction, InitProducerId, Response, VerifyPartitions},
};

/// The requests of one transactional id that are decided in the order of their arrival.
#[derive(Debug)]
pub(super) enum ProducerRequest {
    Init(InitProducerId),
    Add(AddPartitions),
    Verify(VerifyPartitions),
    End(EndTransaction),
}

#[derive(Debug)]
pub(super) enum Decision {
    Respond(Response),
    Write(TransactionMetadata, Response),
    /// The ongoing transaction is aborted first. Then the request is decided again.
    Fence(TransactionMetadata),
    Wait(WaitFor),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitFor {
    Markers,
    ProducerId,
}

pub(super) struct Rules<'a> {
    pub(super) wall_ms: i64,
    /// InitProducerId replaces a lower id. See [`reusable_id_min`].
    pub(super) reusable_id_min: i64,
    pub(super) new_producer_id: &'a mut dyn FnMut() -> Option<ProducerId>,
}

impl Rules<'_> {
    pub(super) fn decide(
        &mut self,
        current: Option<&TransactionMetadata>,
        request: &ProducerRequest,
    ) -> Result<Decision, ErrorCode> {
        // The state after the markers is certain, so only a request that would change it has to wait for them.
        if let Some(completed) = current.and_then(|current| current.complete(self.wall_ms)) {
            let mut dry_run = Rules {
                wall_ms: self.wall_ms,
                reusable_id_min: self.reusable_id_min,
                new_producer_id: &mut || None,
            };
            return Ok(match dry_run.decide(Some(&completed), request)? {
                Decision::Respond(response) => Decision::Respond(response),
                _ => Decision::Wait(WaitFor::Markers),
            });
        }
        match (request, current) {
            (ProducerRequest::Init(request), None) => Ok(self.create(request)),
            (_, None) => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
            (ProducerRequest::Init(request), Some(current)) => self.init(current, request),
            (ProducerRequest::Add(request), Some(current)) => self.add(current, request),
            (ProducerRequest::End(request), Some(current)) => self.end(current, request),
            (ProducerRequest::Verify(request), Some(current)) => {
                self.check_producer(current, request.producer)?;
                let added = request.partitions.iter().map(|partition| current.contains(partition));
                Ok(Decision::Respond(Response::VerifyPartitions(added.collect())))
            }
        }
    }

    /// Aborts without a request of the producer, and fences it. This never waits for a producer id, because consumers wait for
    /// the abort. Without one the epoch stays above [`EPOCH_MAX`] until a producer needs the next.
    pub(super) fn abort(&mut self, current: &TransactionMetadata) -> TransactionMetadata {
        let next_id = if current.is_epoch_exhausted() { (self.new_producer_id)() } else { None };
        current.prepare(TransactionResult::Abort, TransactionVersion::V2, next_id, self.wall_ms)
    }

    /// Ignores the id and epoch of the request. Some clients always send the same, so that a second producer would pass as a
    /// retry and share the epoch of the first.
    fn create(&mut self, request: &InitProducerId) -> Decision {
        let request = &InitProducerId { expected: None, ..request.clone() };
        self.with_new_producer(|producer, wall_ms| initialize(producer, producer.id, request, wall_ms))
    }

    fn init(
        &mut self,
        current: &TransactionMetadata,
        request: &InitProducerId,
    ) -> Result<Decision, ErrorCode> {
        let is_retry = request.expected.is_some_and(|expected| current.is_retry(expected));
        if !is_retry && request.expected.is_some_and(|expected| expected != current.producer) {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        let Producer { id, epoch } = current.producer;
        let epoch = epoch.saturating_add(i16::from(!is_retry));
        Ok(match current.state {
            TransactionState::Ongoing => {
                // A producer that another one replaces must not obtain the new epoch by a retry.
                let last_epoch = request.expected.map(|expected| expected.epoch);
                Decision::Fence(TransactionMetadata { last_epoch, ..self.abort(current) })
            }
            TransactionState::Empty if is_retry => {
                Decision::Respond(Response::InitProducerId(current.producer))
            }
            _ if epoch > EPOCH_MAX || id.0 < self.reusable_id_min => {
                self.with_new_producer(|producer, wall_ms| initialize(producer, id, request, wall_ms))
            }
            _ => initialize(Producer { id, epoch }, id, request, self.wall_ms),
        })
    }

    fn add(&self, current: &TransactionMetadata, request: &AddPartitions) -> Result<Decision, ErrorCode> {
        self.check_producer(current, request.producer)?;
        let response = Response::AddPartitions(());
        if current.state == TransactionState::Ongoing
            && request.partitions.iter().all(|partition| current.contains(partition))
        {
            return Ok(Decision::Respond(response));
        }
        Ok(Decision::Write(current.ongoing(&request.partitions, request.version, self.wall_ms), response))
    }

    fn end(
        &mut self,
        current: &TransactionMetadata,
        request: &EndTransaction,
    ) -> Result<Decision, ErrorCode> {
        let bumps_epoch = request.version == TransactionVersion::V2;
        if bumps_epoch
            && current.is_retry(request.producer)
            && let Some(result) = current.state.completed()
        {
            return match result {
                _ if result == request.result => Ok(self.repeat_end(current)),
                // The transaction has timed out. Kafka Streams recovers from this error, but not from INVALID_TXN_STATE.
                TransactionResult::Abort => Err(ErrorCode::PRODUCER_FENCED),
                TransactionResult::Commit => Err(ErrorCode::INVALID_TXN_STATE),
            };
        }
        self.check_producer(current, request.producer)?;
        if !bumps_epoch && current.state.completed() == Some(request.result) {
            // The request may be about a later transaction of this epoch, if another node has become the coordinator. Then this
            // record is never committed.
            return Ok(Decision::Write(current.clone(), Response::EndTransaction(current.producer)));
        }
        // In version 2 a Produce request begins the transaction. The abort must fence one that is still on its way.
        let may_be_empty = bumps_epoch && request.result == TransactionResult::Abort;
        if current.state != TransactionState::Ongoing && !may_be_empty {
            return Err(ErrorCode::INVALID_TXN_STATE);
        }
        let prepare = |next_id, wall_ms| {
            let prepared = current.prepare(request.result, request.version, next_id, wall_ms);
            let response = Response::EndTransaction(prepared.next_producer());
            Decision::Write(prepared, response)
        };
        if bumps_epoch && current.is_epoch_exhausted() {
            return Ok(self.with_new_producer(|producer, wall_ms| prepare(Some(producer.id), wall_ms)));
        }
        Ok(prepare(None, self.wall_ms))
    }

    fn repeat_end(&mut self, current: &TransactionMetadata) -> Decision {
        if current.producer.epoch <= EPOCH_MAX {
            return Decision::Respond(Response::EndTransaction(current.producer));
        }
        self.with_new_producer(|producer, update_time_ms| {
            let rotated = TransactionMetadata { producer, update_time_ms, ..current.clone() };
            Decision::Write(rotated, Response::EndTransaction(producer))
        })
    }

    fn check_producer(&self, current: &TransactionMetadata, producer: Producer) -> Result<(), ErrorCode> {
        if producer.id != current.producer.id && producer.id.0 >= self.reusable_id_min {
            Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
        } else if producer != current.producer || producer.epoch > EPOCH_MAX {
            Err(ErrorCode::PRODUCER_FENCED)
        } else {
            Ok(())
        }
    }

    fn with_new_producer(&mut self, decide: impl FnOnce(Producer, i64) -> Decision) -> Decision {
        match (self.new_producer_id)() {
            Some(id) => decide(Producer { id, epoch: 0 }, self.wall_ms),
            None => Decision::Wait(WaitFor::ProducerId),
        }
    }
}

/// Assigns an id and an epoch. Those of the request are stored too, to recognize its retry.
fn initialize(
    producer: Producer,
    previous_id: ProducerId,
    request: &InitProducerId,
    wall_ms: i64,
) -> Decision {
    let empty = TransactionMetadata {
        previous_id: Some(request.expected.map_or(previous_id, |expected| expected.id)),
        last_epoch: request.expected.map(|expected| expected.epoch),
        ..TransactionMetadata::empty(producer, request.timeout_ms, wall_ms)
    };
    Decision::Write(empty, Response::InitProducerId(producer))
}

/// Returns a bound above all producer ids from before the last loss of the metadata. Another recovery of the cluster may have used
/// their next epochs, and a takeover of the bucket brings that producer state into the partitions.
pub(super) fn reusable_id_min(image: &Image) -> i64 {
    if generation::losses(image) == 0 {
        i64::MIN
    } else {
        image.next_producer_id.saturating_sub(generation::PRODUCER_ID_GAP)
    }
}
