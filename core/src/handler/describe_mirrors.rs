//! DescribeMirrors: the mirrors, with the progress of the partitions that this broker leads.

use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse},
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_MIRRORS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let DescribeMirrorsRequest { mirror, imports_offsets, .. } = request.decode()?;
    let broker = handlers.broker.clone();
    Ok(PendingResponse::later(async move {
        request.respond(&match broker.describe_mirrors(&mirror, imports_offsets).await {
            Ok(report) => {
                let mut response = DescribeMirrorsResponse::default();
                response.report = report.encode_to_vec().into();
                response
            }
            Err(error) => DescribeMirrorsResponse::failed(error.code, error.message),
        })
    }))
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&DescribeMirrorsResponse::failed(error, "mirrors need Describe on the cluster")))
}
