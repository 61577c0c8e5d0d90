//! ListConfigResources (KIP-1142): the resources that can have configs.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ListConfigResourcesRequest, ListConfigResourcesResponse,
        list_config_resources_response::ConfigResource, text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::metadata::{
    Image,
    configs::resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::LIST_CONFIG_RESOURCES,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::DescribeConfigs),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Immediate(handle), denied),
};

const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: ListConfigResourcesRequest = request.decode()?;
    let response = ListConfigResourcesResponse::default();
    let types = match request.version {
        // Version 0 lists the subscriptions to clients' metrics alone (KIP-714).
        0 => vec![CLIENT_METRICS],
        _ if requested.resource_types.is_empty() => TYPES.to_vec(),
        _ => requested.resource_types,
    };
    if types.iter().any(|one| !TYPES.contains(one)) {
        return Ok(request.respond(&response.with_error_code(ErrorCode::UNSUPPORTED_VERSION.0)));
    }
    let image = handlers.broker.image();
    let resources = TYPES.into_iter().filter(|one| types.contains(one)).flat_map(|resource_type| {
        let names = names(&image, resource_type).into_iter();
        names.map(move |name| {
            let resource = ConfigResource::default().with_resource_name(text(name));
            if request.version == 0 { resource } else { resource.with_resource_type(resource_type) }
        })
    });
    Ok(request.respond(&response.with_config_resources(resources.collect())))
}

/// The names of a type's resources. Of the groups, only those with configs are listed.
fn names(image: &Image, resource_type: i8) -> Vec<String> {
    match resource_type {
        TOPIC => image.topics.values().map(|topic| topic.name.to_string()).collect(),
        BROKER | BROKER_LOGGER => {
            let brokers = image.brokers.values().filter(|broker| !broker.fenced);
            brokers.map(|broker| broker.node.to_string()).collect()
        }
        CLIENT_METRICS => image.client_metrics_configs.keys().map(ToString::to_string).collect(),
        GROUP => image.group_configs.keys().map(ToString::to_string).collect(),
        _ => Vec::new(),
    }
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&ListConfigResourcesResponse::default().with_error_code(error.0)))
}
