//! Bodies of control plane messages. Only this module refers to `kafka_protocol`, so that the crate can be replaced.
//!
//! Every body is checked against its schema before the crate decodes it.

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
pub use kafka_protocol::{
    messages::{
        AddRaftVoterRequest, AddRaftVoterResponse, AllocateProducerIdsRequest, AllocateProducerIdsResponse,
        AlterConfigsRequest, AlterConfigsResponse, AlterPartitionReassignmentsRequest,
        AlterPartitionReassignmentsResponse, AlterPartitionRequest, AlterPartitionResponse,
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, ApiVersionsRequest, ApiVersionsResponse,
        BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
        BrokerRegistrationResponse, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, CreateAclsRequest, CreateAclsResponse,
        CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
        DeleteAclsRequest, DeleteAclsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
        DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
        DescribeAclsRequest, DescribeAclsResponse, DescribeClusterRequest, DescribeClusterResponse,
        DescribeConfigsRequest, DescribeConfigsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
        DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeProducersRequest, DescribeProducersResponse,
        DescribeQuorumRequest, DescribeQuorumResponse, DescribeTopicPartitionsRequest,
        DescribeTopicPartitionsResponse, ElectLeadersRequest, ElectLeadersResponse, EnvelopeRequest,
        EnvelopeResponse, FindCoordinatorRequest, FindCoordinatorResponse, GetTelemetrySubscriptionsRequest,
        GetTelemetrySubscriptionsResponse, GroupId, HeartbeatRequest, HeartbeatResponse,
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, InitProducerIdRequest,
        InitProducerIdResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
        ListConfigResourcesRequest, ListConfigResourcesResponse, ListGroupsRequest, ListGroupsResponse,
        ListOffsetsRequest, ListOffsetsResponse, ListPartitionReassignmentsRequest,
        ListPartitionReassignmentsResponse, MetadataRequest, MetadataResponse, OffsetDeleteRequest,
        OffsetDeleteResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProducerId,
        PushTelemetryRequest, PushTelemetryResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
        SyncGroupRequest, SyncGroupResponse, TopicName, TransactionalId, UnregisterBrokerRequest,
        UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse, add_raft_voter_request,
        allocate_producer_ids_request, allocate_producer_ids_response, alter_configs_response,
        alter_partition_reassignments_request, alter_partition_reassignments_response,
        alter_partition_request, alter_partition_response, alter_replica_log_dirs_response,
        api_versions_request, api_versions_response, broker_heartbeat_request, broker_heartbeat_response,
        broker_registration_request, broker_registration_response, consumer_group_describe_response,
        consumer_group_heartbeat_request, consumer_group_heartbeat_response, create_acls_response,
        create_partitions_request, create_partitions_response, create_topics_request, create_topics_response,
        delete_acls_response, delete_groups_request, delete_groups_response, delete_records_response,
        delete_topics_request, delete_topics_response, describe_cluster_request, describe_cluster_response,
        describe_configs_request, describe_configs_response, describe_groups_request,
        describe_groups_response, describe_log_dirs_response, describe_producers_response,
        describe_quorum_request, describe_quorum_response, describe_topic_partitions_request,
        describe_topic_partitions_response, elect_leaders_request, elect_leaders_response, envelope_request,
        envelope_response, find_coordinator_request, find_coordinator_response, heartbeat_request,
        heartbeat_response, incremental_alter_configs_request, incremental_alter_configs_response,
        init_producer_id_request, init_producer_id_response, join_group_request, join_group_response,
        leave_group_request, leave_group_response, list_config_resources_response, list_groups_request,
        list_groups_response, list_offsets_request, list_offsets_response,
        list_partition_reassignments_request, list_partition_reassignments_response, metadata_request,
        metadata_response, offset_delete_request, offset_delete_response, offset_for_leader_epoch_request,
        offset_for_leader_epoch_response, sync_group_request, sync_group_response, update_features_request,
        update_features_response,
    },
    protocol::{Encodable as Body, Request as RequestBody, StrBytes},
};
use thiserror::Error;

use super::{
    apis::{self, ApiKey},
    primitives::Malformed,
    schema, schemas,
};

/// A message cannot be encoded in a version: a field is set that the version lacks, or is too long.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{key} cannot be encoded in version {version}: {reason}")]
pub struct EncodeError {
    pub key: ApiKey,
    pub version: i16,
    pub reason: String,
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
    let schema = schemas::request(key).ok_or(Malformed::Version)?;
    schema::check(schema, body, version, is_flexible(key, version)?)
}

/// Decodes a response body after a check against its schema.
pub fn decode_response<R: Request>(body: Bytes, version: i16) -> Result<R::Response, Malformed> {
    let key = ApiKey(R::KEY);
    let schema = schemas::response(key).ok_or(Malformed::Version)?;
    schema::check_response(schema, &body, version, is_flexible(key, version)?)?;
    decode(body, version)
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
    apis::find(ApiKey(R::KEY)).map_or(R::VERSIONS.max, |api| api.max.min(R::VERSIONS.max))
}

/// Returns an error for a version that is not served.
fn is_flexible(key: ApiKey, version: i16) -> Result<bool, Malformed> {
    let api = apis::find(key).filter(|api| api.serves(version));
    api.map(|api| api.is_flexible(version)).ok_or(Malformed::Version)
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
mod tests;
