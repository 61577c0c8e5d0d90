//! Bodies of control plane messages. Only this module, `derived`, `own_bodies` and `schemas` refer to `kafka_protocol`, so that
//! it can be replaced.
//!
//! Every body is checked against its schema before the crate decodes it.

use std::fmt;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
pub use kafka_protocol::{
    messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId},
    protocol::{Encodable as Body, Request as RequestBody, StrBytes},
};
use thiserror::Error;

pub use super::schemas::generated::*;
use super::{
    apis::ApiKey, errors::ErrorCode, primitives::Malformed, response_errors::ResponseErrors, schema, schemas,
};

/// A message cannot be encoded in a version: a field is set that the version lacks, or is too long. Or the receiver has no
/// suitable version.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub struct EncodeError {
    pub key: ApiKey,
    pub version: i16,
    pub reason: String,
}

impl EncodeError {
    /// The version of a request for which the receiver has no suitable one.
    pub(crate) const NO_VERSION: i16 = -1;
}

impl fmt::Display for EncodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { version: Self::NO_VERSION, reason, .. } => formatter.write_str(reason),
            Self { key, version, reason } => {
                write!(formatter, "{key} cannot be encoded in version {version}: {reason}")
            }
        }
    }
}

/// A response of any API that `kafka_protocol` encodes. Code that takes it as a trait object is compiled once.
pub trait ResponseBody: Send {
    /// See [`encode`].
    fn append_to(&self, buffer: &mut BytesMut, key: ApiKey, version: i16) -> Result<(), EncodeError>;

    /// See [`ResponseErrors::for_each_code`].
    fn visit_codes(&self, visit: &mut dyn FnMut(ErrorCode));
}

impl<B: Body + ResponseErrors + Send> ResponseBody for B {
    fn append_to(&self, buffer: &mut BytesMut, key: ApiKey, version: i16) -> Result<(), EncodeError> {
        encode(buffer, self, key, version)
    }

    fn visit_codes(&self, mut visit: &mut dyn FnMut(ErrorCode)) {
        self.for_each_code(&mut visit);
    }
}

impl ResponseErrors for &dyn ResponseBody {
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
        (**self).visit_codes(visit);
    }
}

/// Decodes a request body after a check against its schema. Strings and byte arrays are slices of `body`.
///
/// Bytes after the request are ignored, here and in the other request decoders, as in Kafka: librdkafka appends three
/// when it requests the metadata of all topics.
pub fn decode_request<R: Request>(body: Bytes, version: i16) -> Result<R, Malformed> {
    check_request(ApiKey(R::KEY), &body, version)?;
    decode(body, version)
}

/// Checks a request body against its schema.
pub fn check_request(key: ApiKey, body: &[u8], version: i16) -> Result<(), Malformed> {
    let layout = schemas::request(key).ok_or(Malformed::Version)?;
    schema::check(layout, body, version, is_flexible(key, version)?)
}

/// Decodes a response body after a check against its schema.
pub fn decode_response<R: Request>(body: Bytes, version: i16) -> Result<R::Response, Malformed> {
    check_response(ApiKey(R::KEY), &body, version)?;
    decode(body, version)
}

pub(crate) fn check_response(key: ApiKey, body: &[u8], version: i16) -> Result<(), Malformed> {
    let layout = schemas::response(key).ok_or(Malformed::Version)?;
    schema::check_response(layout, body, version, is_flexible(key, version)?)
}

/// Appends a body to `buffer`, which has invalid content after an error.
pub fn encode<B: Encodable>(
    buffer: &mut BytesMut,
    body: &B,
    key: ApiKey,
    version: i16,
) -> Result<(), EncodeError> {
    let encoded = body.encode(buffer, version);
    encoded.map_err(|error| EncodeError { key, version, reason: error.to_string() })
}

/// The newest version of a request that has both a schema and a codec.
#[must_use]
pub fn newest_version<R: Request>() -> i16 {
    schemas::find(ApiKey(R::KEY)).map_or(R::VERSIONS.max, |schema| schema.max.min(R::VERSIONS.max))
}

/// Returns an error for a version that the schema does not describe.
fn is_flexible(key: ApiKey, version: i16) -> Result<bool, Malformed> {
    let schema = schemas::find(key).filter(|schema| (schema.min..=schema.max).contains(&version));
    schema.map(|schema| schema.is_flexible(version)).ok_or(Malformed::Version)
}

fn decode<D: Decodable>(mut body: Bytes, version: i16) -> Result<D, Malformed> {
    D::decode(&mut body, version).map_err(|_| Malformed::Value)
}

#[must_use]
pub fn text(value: impl Into<String>) -> StrBytes {
    StrBytes::from_string(value.into())
}

#[must_use]
pub fn topic_name(value: impl Into<String>) -> TopicName {
    TopicName(text(value))
}

/// Responses whose nullable fields default to null. The crate defaults to empty strings, which Kafka sends in some
/// responses and not in others. Clients depend on both.
pub trait WithNulls: Default {
    fn with_nulls() -> Self;
}

macro_rules! with_nulls {
    ($($type:path: $($field:ident),+;)+) => {
        $(impl WithNulls for $type {
            fn with_nulls() -> Self {
                let mut body = Self::default();
                $(body.$field = None;)+
                body
            }
        })+
    };
}

with_nulls! {
    UpdateFeaturesResponse: error_message;
    describe_producers_response::PartitionResponse: error_message;
    AlterPartitionReassignmentsResponse: error_message;
    ListPartitionReassignmentsResponse: error_message;
    UnregisterBrokerResponse: error_message;
    AddRaftVoterResponse: error_message;
    RemoveRaftVoterResponse: error_message;
    ConsumerGroupHeartbeatResponse: error_message;
    consumer_group_describe_response::DescribedGroup: error_message;
    consumer_group_describe_response::Member: instance_id, rack_id, subscribed_topic_regex;
    create_partitions_response::CreatePartitionsTopicResult: error_message;
    create_topics_response::CreatableTopicConfigs: value;
    create_topics_response::CreatableTopicResult: error_message;
    delete_topics_response::DeletableTopicResult: name, error_message;
    describe_configs_response::DescribeConfigsResourceResult: value, documentation;
    describe_configs_response::DescribeConfigsSynonym: value;
    describe_groups_response::DescribedGroup: error_message;
    describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic: name;
    elect_leaders_response::PartitionResult: error_message;
    incremental_alter_configs_response::AlterConfigsResourceResponse: error_message;
    JoinGroupResponse: protocol_type, protocol_name;
    metadata_response::MetadataResponseTopic: name;
    SyncGroupResponse: protocol_type, protocol_name;
}

#[cfg(test)]
#[path = "bodies_test.rs"]
pub(crate) mod tests;
