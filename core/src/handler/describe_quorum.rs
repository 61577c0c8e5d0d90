//! DescribeQuorum (KIP-595, KIP-836, KIP-853), forwarded to the active controller, which has the state of all
//! replicas.

use std::sync::Arc;

use uuid::Uuid;

use super::{
    Handlers, forwarding,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    broker::{ControllerLocation, describe_quorum},
    protocol::bodies::{DescribeQuorumRequest, DescribeQuorumResponse},
};

pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeQuorumRequest = request.decode()?;
    let broker = handlers.broker.clone();
    let is_elsewhere = matches!(*broker.controller_location().borrow(), ControllerLocation::Remote { .. });
    if !is_elsewhere {
        let response = to_version(describe_quorum(&broker, &requested), request.version);
        return Ok(PendingResponse::Ready(request.respond(&response)));
    }
    let client = forwarding::client_identity(context);
    let deadline = broker.runtime.clock.now().plus(broker.config.timings.request);
    Ok(PendingResponse::later(async move {
        let forwarded = broker.forward(&requested, &client, deadline).await;
        let response = forwarded.unwrap_or_else(|error| {
            tracing::debug!("DescribeQuorum was not forwarded to the active controller: {error}");
            describe_quorum(&broker, &requested)
        });
        request.respond(&to_version(response, request.version))
    }))
}

/// Converts the response to an older version: timestamps came with version 1, node endpoints and directories with 2.
fn to_version(mut response: DescribeQuorumResponse, version: i16) -> DescribeQuorumResponse {
    if version >= 2 {
        return response;
    }
    response.nodes = Vec::new();
    response.error_message = None;
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = Uuid::nil();
            if version < 1 {
                (replica.last_fetch_timestamp, replica.last_caught_up_timestamp) = (-1, -1);
            }
        }
    }
    response
}
