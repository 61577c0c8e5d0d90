//! Negotiates the versions of requests with a broker of any release (KIP-35).

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;

use super::{Client, ClientError};
use crate::{
    apis::ApiKey,
    bodies::{self, ApiVersionsRequest, ApiVersionsResponse, EncodeError},
    errors::ErrorCode,
    header::InternalFields,
    primitives::{Malformed, Reader},
    schema::Schema,
    schemas,
    tags::TAG_OWN_APIS,
};

/// The first version of ApiVersions that names the client. Brokers have it since Kafka 2.4, so one round trip is enough.
const FIRST_ATTEMPT: i16 = 3;

/// The versions of the broker.
#[derive(Debug, Default)]
pub(super) struct PeerVersions {
    offered: OnceLock<BTreeMap<ApiKey, RangeInclusive<i16>>>,
    negotiates_first: AtomicBool,
}

impl ClientError {
    /// Returns whether the request was not sent, because the broker has no suitable version of its API.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Encode(error) if error.version == EncodeError::NO_VERSION)
    }
}

impl Client {
    /// Makes the first request call [`Client::negotiate`], and return its error.
    #[must_use]
    pub fn negotiating(self) -> Self {
        self.0.versions.negotiates_first.store(true, Ordering::Relaxed);
        self
    }

    /// Requests the broker's versions, unless they are known. Later requests use the highest common version.
    pub async fn negotiate(&self, timeout: Duration) -> Result<(), ClientError> {
        if self.0.versions.offered.get().is_some() {
            return Ok(());
        }
        let mut response = self.request_versions(FIRST_ATTEMPT, timeout).await?;
        if ErrorCode(response.error_code) == ErrorCode::UNSUPPORTED_VERSION {
            let own = response.api_keys.iter().find(|api| api.api_key == ApiKey::API_VERSIONS.0);
            let version = own.map_or(0, |api| api.max_version.clamp(0, FIRST_ATTEMPT));
            response = self.request_versions(version, timeout).await?;
        }
        let error = ErrorCode(response.error_code);
        if !error.is_none() {
            return Err(ClientError::Refused { endpoint: self.0.endpoint.clone(), error, message: None });
        }
        let offered = response.api_keys.iter();
        self.0.versions.offered.get_or_init(|| {
            offered.map(|api| (ApiKey(api.api_key), api.min_version..=api.max_version)).collect()
        });
        Ok(())
    }

    /// Returns the highest version of an API that both sides have; before a negotiation, the newest one.
    #[must_use]
    pub fn version(&self, key: ApiKey) -> Option<i16> {
        self.common_version(schemas::find(key)?, 0..=i16::MAX).ok()
    }

    /// Returns the highest version that the broker offers, also of an API without a schema. `None` before a negotiation.
    #[must_use]
    pub fn offered_version(&self, key: ApiKey) -> Option<i16> {
        Some(*self.0.versions.offered.get()?.get(&key)?.end())
    }

    /// Selects the version of a request among those that can express it.
    pub(super) async fn select_version(
        &self,
        key: ApiKey,
        suitable: RangeInclusive<i16>,
        timeout: Duration,
    ) -> Result<(&'static Schema, i16), ClientError> {
        let PeerVersions { offered, negotiates_first } = &self.0.versions;
        if negotiates_first.load(Ordering::Relaxed) && offered.get().is_none() {
            self.negotiate_boxed(timeout).await?;
        }
        let schema = schemas::find(key).ok_or(Malformed::Version)?;
        Ok((schema, self.common_version(schema, suitable)?))
    }

    /// Keeps the state and the code of a negotiation out of every request's future.
    fn negotiate_boxed(&self, timeout: Duration) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(self.negotiate(timeout))
    }

    fn common_version(&self, schema: &Schema, suitable: RangeInclusive<i16>) -> Result<i16, EncodeError> {
        let (min, max) = (schema.min.max(*suitable.start()), schema.max.min(*suitable.end()));
        let Some(offered) = self.0.versions.offered.get() else { return Ok(max) };
        let (endpoint, key) = (&self.0.endpoint, schema.key);
        let reason = match offered.get(&key).map(|versions| (*versions.start(), *versions.end())) {
            Some((first, last)) if first.max(min) <= last.min(max) => return Ok(last.min(max)),
            Some((first, last)) => format!(
                "the broker at {endpoint} has the versions {first} to {last} of {key}, and the request needs one of \
                 {min} to {max}"
            ),
            None if key.is_of_kafka() => {
                format!(
                    "the broker at {endpoint} does not support {key}: it needs a later release, or another listener"
                )
            }
            None => format!(
                "the broker at {endpoint} does not support {key}: it is not Quorate, or has an earlier release"
            ),
        };
        Err(EncodeError { key, version: EncodeError::NO_VERSION, reason })
    }

    async fn request_versions(
        &self,
        version: i16,
        timeout: Duration,
    ) -> Result<ApiVersionsResponse, ClientError> {
        let schema = schemas::find(ApiKey::API_VERSIONS).ok_or(Malformed::Version)?;
        let request = versions_request().with_unknown_tagged_field(TAG_OWN_APIS, Bytes::new());
        let write = |buffer: &mut BytesMut| bodies::encode(buffer, &request, schema.key, version);
        let (_, body) = self.send(schema, version, InternalFields::default(), write, timeout).await?;
        // A broker rejects a version in version 0 (KIP-511).
        let is_rejected = ErrorCode(Reader::new(&body).i16()?) == ErrorCode::UNSUPPORTED_VERSION;
        Ok(bodies::decode_response::<ApiVersionsRequest>(body, if is_rejected { 0 } else { version })?)
    }
}

pub(super) fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(bodies::text("quorate"))
        .with_client_software_version(bodies::text(env!("CARGO_PKG_VERSION")))
}

#[cfg(test)]
#[path = "versions_test.rs"]
mod tests;
