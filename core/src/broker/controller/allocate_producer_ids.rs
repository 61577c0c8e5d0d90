//! AllocateProducerIds (KIP-730): a broker receives its next producer id block.
//!
//! Two recoveries, two restores of a backup, and a copy of the disks all continue at the same next producer id. If one of them
//! gets the records or the clients of another, a batch of a new producer would count as a duplicate. So each controller of such a
//! cluster skips a random number of ids before its first block.

use std::sync::atomic::Ordering::Relaxed;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId},
    errors::ErrorCode,
};

use super::{
    broker_request::{BrokerRequest, BrokerRequestHandler},
    request::{ControllerResponse, Peer, RequestContext, ServeError, not_sender, unexpected_result},
};
use crate::{
    controller::PRODUCER_ID_BLOCK,
    metadata::{
        Command, CommandOutput, Image, command::AllocateProducerIds, generation, tiered::ownership::tokens,
    },
};

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::ALLOCATE_PRODUCER_IDS,
    versions: 0..=0,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<AllocateProducerIdsRequest>(),
};

impl BrokerRequest for AllocateProducerIdsRequest {
    async fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        let has_skipped = &context.controller.has_skipped_producer_ids;
        let skipped = if !has_skipped.load(Relaxed) && may_have_rival(&context.image) {
            let random =
                context.server.node.runtime.rng.below((i32::MAX - PRODUCER_ID_BLOCK).unsigned_abs().into());
            i32::try_from(random).unwrap_or_default()
        } else {
            0
        };
        let command = Command::AllocateProducerIds(AllocateProducerIds {
            node: request.broker_id.0,
            broker_epoch: request.broker_epoch,
            count: skipped + PRODUCER_ID_BLOCK,
        });
        let result = if request.broker_id.0 == peer.node.0 {
            context.commit(&command, |_| None).await
        } else {
            Err(not_sender())
        };
        match result {
            Ok((index, CommandOutput::ProducerIds(first))) => {
                has_skipped.fetch_or(skipped > 0, Relaxed);
                let response = AllocateProducerIdsResponse::default()
                    .with_producer_id_start(ProducerId(first + i64::from(skipped)))
                    .with_producer_id_len(PRODUCER_ID_BLOCK);
                Ok(ControllerResponse { body: response, index: Some(index) })
            }
            Ok(_) => Ok(Self::failed(unexpected_result().code)),
            Err(error) => Ok(Self::failed(error.code)),
        }
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        AllocateProducerIdsResponse::default().with_error_code(error.0)
    }
}

/// Returns whether the cluster has recovered from a loss, or has a bucket that a copy of its disks can take over.
fn may_have_rival(image: &Image) -> bool {
    generation::losses(image) > 0 || !tokens(image).is_empty()
}
