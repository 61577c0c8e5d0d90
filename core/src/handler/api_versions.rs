//! ApiVersions (KIP-35, KIP-511, KIP-584, KIP-1242): derived from the table that also dispatches requests.

use quorate_protocol::{
    apis::{Api, ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{self, ApiVersionsResponse, api_versions_response::*, text},
    errors::ErrorCode,
    header::{self, InternalFields},
    outgoing::OutgoingFrame,
    primitives::{Malformed, Reader},
    tags::TAG_OWN_APIS,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    ids::{NodeId, base64_id},
    metadata::version::FEATURES,
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::API_VERSIONS,
    versions: 0..=5,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Open,
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

/// The newest version with its own response schema. Version 5 changed the request only.
const RESPONSE_MAX: i16 = 4;

/// Limits the name and the version of a client's software that its connection keeps.
const SOFTWARE_BYTES_MAX: usize = 255;

/// The response to an unsupported version: in version 0, with the supported range (KIP-511).
pub(super) fn unsupported(api: &Api, correlation_id: i32) -> Response {
    let own = vec![range(api)];
    let body =
        ApiVersionsResponse::default().with_error_code(ErrorCode::UNSUPPORTED_VERSION.0).with_api_keys(own);
    let mut frame = OutgoingFrame::new();
    header::write_response(frame.buffer(), correlation_id, false, &InternalFields::default());
    match bodies::encode(frame.buffer(), &body, ApiKey::API_VERSIONS, 0) {
        Ok(()) => Response::Frame(frame),
        Err(error) => Response::Close(CloseReason(error.to_string())),
    }
}

/// The response to a supported version.
fn handle(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let requested = DecodedRequest::read(request)?;
    let response = match requested.problem(handlers, request.version) {
        Some(error) => ApiVersionsResponse::default().with_error_code(error.0),
        None => response(handlers, context, request.version, requested.includes_own_apis),
    };
    if let Some(mut software) = requested.software.filter(|_| response.error_code == ErrorCode::NONE.0) {
        // Valid names are ASCII.
        for text in [&mut software.0, &mut software.1] {
            text.truncate(SOFTWARE_BYTES_MAX);
            text.shrink_to_fit();
        }
        context.software.get_or_init(|| software);
    }
    Ok(request.respond_up_to(&response, RESPONSE_MAX))
}

/// The request's fields. They are decoded here because the codec does not have version 5.
#[derive(Debug, Default)]
struct DecodedRequest {
    software: Option<(String, String)>,
    cluster: Option<String>,
    node: NodeId,
    includes_own_apis: bool,
}

impl DecodedRequest {
    fn read(request: &Request) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&request.body);
        let mut requested = Self { node: NodeId::NONE, ..Self::default() };
        if request.version >= 3 {
            requested.software = Some((reader.string(true)?.to_owned(), reader.string(true)?.to_owned()));
        }
        if request.version >= 5 {
            requested.cluster = reader.nullable_string(true)?.map(str::to_owned);
            requested.node = NodeId(reader.i32()?);
        }
        reader.tags(request.version >= 3, |tag, _| {
            requested.includes_own_apis |= tag == TAG_OWN_APIS.cast_unsigned();
            Ok(())
        })?;
        Ok(requested)
    }

    /// Returns an error for an invalid client name, or if the client has reached another cluster or node.
    fn problem(&self, handlers: &Handlers, version: i16) -> Option<ErrorCode> {
        let named = |name: &str| is_software_name(name);
        if self.software.as_ref().is_some_and(|(name, version)| !named(name) || !named(version)) {
            return Some(ErrorCode::INVALID_REQUEST);
        }
        if version < 5 {
            return None;
        }
        let Some(cluster) = &self.cluster else {
            return (self.node != NodeId::NONE).then_some(ErrorCode::INVALID_REQUEST);
        };
        if self.node == NodeId::NONE {
            return Some(ErrorCode::INVALID_REQUEST);
        }
        // Not checked before this node has a cluster id.
        let own = handlers.broker.image().bootstrap?.cluster;
        let elsewhere = *cluster != base64_id(own);
        let another = self.node != handlers.broker.node();
        (elsewhere || another).then_some(ErrorCode::REBOOTSTRAP_REQUIRED)
    }
}

/// Letters, digits, dots and hyphens; the first and last character is a letter or digit (KIP-511).
fn is_software_name(name: &str) -> bool {
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    ends(name.chars().next())
        && ends(name.chars().next_back())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.')
}

fn response(
    handlers: &Handlers,
    context: &ConnectionContext,
    version: i16,
    includes_own_apis: bool,
) -> ApiVersionsResponse {
    let is_served = |api: &&Api| {
        (api.advertised || (includes_own_apis && !api.key.is_of_kafka()))
            && api.listeners.intersects(context.purposes)
            && !handlers.telemetry.hides(api.key)
    };
    let served = handlers.routes.iter().map(|route| &route.api).filter(is_served);
    let mut response = ApiVersionsResponse::default().with_api_keys(served.map(range).collect());
    if version < 3 {
        return response;
    }
    // Clients with version 3 or lower reject a minimal level of 0 (KAFKA-17011).
    let features = FEATURES.iter().filter(|(_, min, _)| version >= 4 || *min > 0);
    response.supported_features = features
        .map(|(name, min, max)| {
            SupportedFeatureKey::default()
                .with_name(text(*name))
                .with_min_version(*min)
                .with_max_version(*max)
        })
        .collect();
    let image = handlers.broker.image();
    if image.bootstrap.is_some() {
        response.finalized_features_epoch = i64::try_from(image.index.0).unwrap_or(i64::MAX);
        response.finalized_features = image
            .features
            .iter()
            .map(|(name, level)| {
                let level = i16::try_from(*level).unwrap_or(i16::MAX);
                FinalizedFeatureKey::default()
                    .with_name(text(name.to_string()))
                    .with_max_version_level(level)
                    .with_min_version_level(level)
            })
            .collect();
    }
    response
}

fn range(api: &Api) -> ApiVersion {
    let (min, max) = api.advertised_range();
    ApiVersion::default().with_api_key(api.key.0).with_min_version(min).with_max_version(max)
}
