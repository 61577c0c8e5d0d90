//! DescribeGeneration (key 32002): reports this node's generation of the metadata log to another node.
//!
//! Nodes find a new generation with it, so it needs no controller, no metadata and no Hello.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    generations::{DescribeGenerationRequest, DescribeGenerationResponse},
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_GENERATION,
    versions: 0..=0,
    listeners: ListenerPurposes::NODES,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(handle), denied),
};

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let DescribeGenerationRequest {} = request.decode()?;
    Ok(request.respond(&match handlers.broker.metadata_log() {
        Some(log) => {
            DescribeGenerationResponse { report: log.description().to_bytes(), ..Default::default() }
        }
        None => DescribeGenerationResponse::failed(ErrorCode::BROKER_NOT_AVAILABLE, "the node is starting"),
    }))
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&DescribeGenerationResponse::failed(error, super::hello::NOT_A_NODE)))
}
