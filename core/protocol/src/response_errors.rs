//! Finds the error codes in responses, for metrics: Kafka's `AbstractResponse.errorCounts`.

use bytes::BytesMut;

use super::{
    apis::ApiKey, bodies::*, errors::ErrorCode, fetch_response::FetchResponse, internal::HelloResponse,
    observe::ObserveResponse, offset_commit::OffsetCommitResponse, offset_fetch::OffsetFetchResponse,
    produce::ProduceResponse,
};

/// A response, or a part of one. A handler cannot send a response that lacks this trait.
pub trait ResponseErrors {
    /// Calls `visit` with each error code, also with NONE.
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode));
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

impl ResponseErrors for ErrorCode {
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
        visit(*self);
    }
}

impl ResponseErrors for i16 {
    fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
        visit(ErrorCode(*self));
    }
}

impl ResponseErrors for ObserveResponse {
    fn for_each_code(&self, _: &mut impl FnMut(ErrorCode)) {}
}

/// Visits the codes at a path. All its fields but the last are arrays.
macro_rules! visit_path {
    ($visit:ident, $parent:expr, $code:tt) => {
        $parent.$code.for_each_code($visit)
    };
    ($visit:ident, $parent:expr, $array:tt $($rest:tt)+) => {
        for element in &$parent.$array {
            visit_path!($visit, element, $($rest)+);
        }
    };
}

macro_rules! error_paths {
    ($($response:ty: $($($field:tt)/+),+;)+) => {
        $(impl ResponseErrors for $response {
            fn for_each_code(&self, visit: &mut impl FnMut(ErrorCode)) {
                $(visit_path!(visit, self, $($field)+);)+
            }
        })+
    };
}

error_paths! {
    AddRaftVoterResponse: error_code;
    AllocateProducerIdsResponse: error_code;
    AlterConfigsResponse: responses/error_code;
    AlterPartitionReassignmentsResponse: error_code, responses/partitions/error_code;
    AlterPartitionResponse: error_code, topics/partitions/error_code;
    AlterReplicaLogDirsResponse: results/partitions/error_code;
    ApiVersionsResponse: error_code;
    BrokerHeartbeatResponse: error_code;
    BrokerRegistrationResponse: error_code;
    ConsumerGroupDescribeResponse: groups/error_code;
    ConsumerGroupHeartbeatResponse: error_code;
    CreateAclsResponse: results/error_code;
    CreatePartitionsResponse: results/error_code;
    CreateTopicsResponse: topics/error_code;
    DeleteAclsResponse: filter_results/error_code, filter_results/matching_acls/error_code;
    DeleteGroupsResponse: results/error_code;
    DeleteRecordsResponse: topics/partitions/error_code;
    DeleteTopicsResponse: responses/error_code;
    DescribeAclsResponse: error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results/error_code;
    DescribeGroupsResponse: groups/error_code;
    DescribeLogDirsResponse: error_code, results/error_code;
    DescribeProducersResponse: topics/partitions/error_code;
    DescribeQuorumResponse: error_code, topics/partitions/error_code;
    DescribeTopicPartitionsResponse: topics/error_code, topics/partitions/error_code;
    ElectLeadersResponse: error_code, replica_election_results/partition_result/error_code;
    EnvelopeResponse: error_code;
    FetchResponse: error, partitions/error;
    FindCoordinatorResponse: error_code, coordinators/error_code;
    GetTelemetrySubscriptionsResponse: error_code;
    HeartbeatResponse: error_code;
    HelloResponse: error;
    IncrementalAlterConfigsResponse: responses/error_code;
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code, members/error_code;
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics/partitions/error_code;
    ListPartitionReassignmentsResponse: error_code;
    MetadataResponse: error_code, topics/error_code, topics/partitions/error_code;
    OffsetCommitResponse: topics/1/1;
    OffsetDeleteResponse: error_code, topics/partitions/error_code;
    OffsetFetchResponse: groups/error, groups/topics/1/error;
    OffsetForLeaderEpochResponse: topics/partitions/error_code;
    ProduceResponse: partitions/error;
    PushTelemetryResponse: error_code;
    RemoveRaftVoterResponse: error_code;
    SyncGroupResponse: error_code;
    UnregisterBrokerResponse: error_code;
    UpdateFeaturesResponse: error_code, results/error_code;
}
