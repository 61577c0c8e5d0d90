//! Requests for several groups. A broker before Kafka 3.0 gets one for each group.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream::FuturesOrdered};

use super::{Client, ClientError};
use crate::{
    apis::ApiKey,
    bodies::{self, FindCoordinatorRequest, StrBytes, find_coordinator_response::Coordinator},
    header::InternalFields,
    offset_fetch::{self, OffsetFetchRequest, OffsetFetchResponse},
    primitives::Malformed,
    schema::Schema,
};

/// The first version of FindCoordinator with several keys (KIP-699).
const COORDINATOR_KEYS: i16 = 4;
/// The requests in flight. A broker serves them one by one, and each has the whole timeout.
const IN_FLIGHT_MAX: usize = 32;

impl Client {
    /// Sends an OffsetFetch request with topic names, which also exist for deleted topics. The response names its groups in
    /// every version.
    pub async fn fetch_offsets(
        &self,
        request: &OffsetFetchRequest,
        timeout: Duration,
    ) -> Result<OffsetFetchResponse, ClientError> {
        let suitable = 0..=offset_fetch::TOPIC_NAMES_MAX;
        let (schema, version) = self.select_version(ApiKey::OFFSET_FETCH, suitable, timeout).await?;
        if version >= offset_fetch::GROUPS {
            let body =
                self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
            return Ok(OffsetFetchResponse::decode(&body, version)?);
        }
        let mut requests = Vec::new();
        for group in &request.groups {
            let (mut body, require_stable) = (BytesMut::new(), request.require_stable);
            OffsetFetchRequest { groups: vec![group.clone()], require_stable }.encode(&mut body, version);
            requests.push(body);
        }
        let bodies = self.pipeline(schema, version, requests, timeout).await?;
        let mut response = OffsetFetchResponse::default();
        for (requested, body) in request.groups.iter().zip(bodies) {
            for mut fetched in OffsetFetchResponse::decode(&body, version)?.groups {
                fetched.group = requested.group.clone();
                response.groups.push(fetched);
            }
        }
        Ok(response)
    }

    /// Looks up the coordinators of groups (`key_type` 0) or of transactional ids (1).
    pub async fn find_coordinators(
        &self,
        key_type: i8,
        keys: Vec<StrBytes>,
        timeout: Duration,
    ) -> Result<Vec<Coordinator>, ClientError> {
        let (schema, version) = self.select_version(ApiKey::FIND_COORDINATOR, 0..=i16::MAX, timeout).await?;
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        if version >= COORDINATOR_KEYS {
            return Ok(self.call(&request.with_coordinator_keys(keys), timeout).await?.coordinators);
        }
        let mut requests = Vec::new();
        for key in &keys {
            let mut body = BytesMut::new();
            bodies::encode(&mut body, &request.clone().with_key(key.clone()), schema.key, version)?;
            requests.push(body);
        }
        let bodies = self.pipeline(schema, version, requests, timeout).await?;
        let coordinators = keys.into_iter().zip(bodies).map(|(key, body)| {
            let found = bodies::decode_response::<FindCoordinatorRequest>(body, version)?;
            Ok(Coordinator::default()
                .with_key(key)
                .with_node_id(found.node_id)
                .with_host(found.host)
                .with_port(found.port)
                .with_error_code(found.error_code)
                .with_error_message(found.error_message))
        });
        coordinators.collect()
    }

    /// Returns the bodies of the responses in the order of the requests. Together they have the size limit of one response.
    async fn pipeline(
        &self,
        schema: &Schema,
        version: i16,
        requests: Vec<BytesMut>,
        timeout: Duration,
    ) -> Result<Vec<Bytes>, ClientError> {
        let (mut requests, mut in_flight) = (requests.into_iter(), FuturesOrdered::new());
        let (mut bodies, mut bytes_left) = (Vec::new(), self.0.response_bytes_max);
        loop {
            for request in requests.by_ref().take(IN_FLIGHT_MAX - in_flight.len()) {
                let write = move |buffer: &mut BytesMut| {
                    buffer.extend_from_slice(&request);
                    Ok(())
                };
                in_flight.push_back(self.send(schema, version, InternalFields::default(), write, timeout));
            }
            let Some(response) = in_flight.next().await else { return Ok(bodies) };
            let (_, body) = response?;
            bytes_left = bytes_left.checked_sub(body.len()).ok_or(Malformed::TooManyElements)?;
            bodies.push(body);
        }
    }
}
