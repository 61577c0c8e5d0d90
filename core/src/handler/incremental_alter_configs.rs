//! IncrementalAlterConfigs (KIP-339). All resources but this node's loggers are forwarded to the active controller.

use std::sync::Arc;

use super::{
    Handlers, broker_loggers, forwarding,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    metadata::configs::resource_type::BROKER_LOGGER,
    protocol::{
        bodies::{
            IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, WithNulls as _,
            incremental_alter_configs_request::AlterConfigsResource,
            incremental_alter_configs_response::AlterConfigsResourceResponse, text,
        },
        errors::ErrorCode,
    },
};

pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let mut body: IncrementalAlterConfigsRequest = request.decode()?;
    let loggers: Vec<_> = body.resources.extract_if(.., |one| one.resource_type == BROKER_LOGGER).collect();
    let alter = |resource| match loggers.len() {
        1 => broker_loggers::alter(handlers, resource, body.validate_only),
        _ => Err((ErrorCode::INVALID_REQUEST, "name the loggers of one broker, once".to_owned())),
    };
    let mut responses: Vec<_> = loggers.iter().map(|resource| response(resource, alter(resource))).collect();
    let (broker, client) = (handlers.broker.clone(), forwarding::client_identity(context));
    let deadline = broker.runtime.clock.now().plus(broker.config.timings.request);
    Ok(PendingResponse::later(async move {
        if !body.resources.is_empty() {
            match broker.forward(&body, &client, deadline).await {
                Ok(forwarded) => responses.extend(forwarded.responses),
                Err(error) => {
                    let failed = |resource| response(resource, Err((error.code(), error.to_string())));
                    responses.extend(body.resources.iter().map(failed));
                }
            }
        }
        request.respond(&IncrementalAlterConfigsResponse::default().with_responses(responses))
    }))
}

fn response(
    resource: &AlterConfigsResource,
    result: Result<(), (ErrorCode, String)>,
) -> AlterConfigsResourceResponse {
    let response = AlterConfigsResourceResponse::with_nulls()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    match result {
        Ok(()) => response,
        Err((error, message)) => response.with_error_code(error.0).with_error_message(Some(text(message))),
    }
}
