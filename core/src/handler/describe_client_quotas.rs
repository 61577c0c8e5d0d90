//! DescribeClientQuotas (KIP-546), from this node's image.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeClientQuotasRequest, DescribeClientQuotasResponse,
        describe_client_quotas_response::{EntityData, EntryData, ValueData},
        text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    metadata::security::{EntityName, QuotaEntity, Quotas},
    security::{
        authorizer::denial_message,
        quota::{
            order,
            wire::{self, Filter},
        },
    },
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_CLIENT_QUOTAS,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::DescribeConfigs),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Immediate(handle), denied),
};

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: DescribeClientQuotasRequest = request.decode()?;
    let filter = match Filter::new(&requested) {
        Ok(filter) => filter,
        Err(error) => return Ok(failed(request, error.code(), &error.to_string())),
    };
    let image = handlers.broker.image_arc();
    let entries = image.security.quotas.iter().filter(|(entity, _)| filter.matches(entity)).map(entry);
    let mut entries = Vec::from_iter(entries);
    order::sort_descriptions(&mut entries);
    Ok(request.respond(&DescribeClientQuotasResponse::default().with_entries(Some(entries))))
}

fn entry((entity, quotas): (&QuotaEntity, &Quotas)) -> EntryData {
    let entity = wire::parts(entity).map(|(entity_type, name)| {
        EntityData::default().with_entity_type(text(entity_type)).with_entity_name(match name {
            EntityName::Default => None,
            EntityName::Named(name) => Some(text(&**name)),
        })
    });
    let values =
        quotas.iter().map(|(key, value)| ValueData::default().with_key(text(key.name())).with_value(value));
    EntryData::default().with_entity(entity.collect()).with_values(values.collect())
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(failed(request, error, denial_message(error)))
}

fn failed(request: &Request, error: ErrorCode, message: &str) -> Response {
    let response = DescribeClientQuotasResponse::default().with_entries(None);
    request.respond(&response.with_error_code(error.0).with_error_message(Some(text(message))))
}
