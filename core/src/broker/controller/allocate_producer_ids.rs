//! AllocateProducerIds (KIP-730): a broker receives its next producer id block.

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
    metadata::{Command, CommandOutput, command::AllocateProducerIds},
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
        let command = Command::AllocateProducerIds(AllocateProducerIds {
            node: request.broker_id.0,
            broker_epoch: request.broker_epoch,
            count: PRODUCER_ID_BLOCK,
        });
        let result = if request.broker_id.0 == peer.node.0 {
            context.commit(&command, |_| None).await
        } else {
            Err(not_sender())
        };
        match result {
            Ok((index, CommandOutput::ProducerIds(first))) => {
                let response = AllocateProducerIdsResponse::default()
                    .with_producer_id_start(ProducerId(first))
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
