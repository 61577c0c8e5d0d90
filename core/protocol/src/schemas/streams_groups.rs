//! The APIs of streams groups (KIP-1071), and of the descriptions of their topologies (KIP-1331).

use super::notation::schemas;
use crate::derived::structs;

schemas! {
    STREAMS_GROUP_HEARTBEAT = 88, versions 0..=1, flexible 0..,
    derived streams_group_heartbeat_request::StreamsGroupHeartbeatRequest
        -> streams_group_heartbeat_response::StreamsGroupHeartbeatResponse
    errors [error_code];

    STREAMS_GROUP_DESCRIBE = 89, versions 0..=1, flexible 0..,
    derived streams_group_describe_request::StreamsGroupDescribeRequest
        -> streams_group_describe_response::StreamsGroupDescribeResponse
    errors [groups/error_code];

    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE = 93, versions 0..=0, flexible 0..,
    derived streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest
        -> streams_group_topology_description_update_response::StreamsGroupTopologyDescriptionUpdateResponse
    errors [error_code];
}

pub mod streams_group_heartbeat_request {
    use super::structs;

    structs! {
        StreamsGroupHeartbeatRequest {
            group_id: string, member_id: string, member_epoch: int32, endpoint_information_epoch: int32,
            instance_id: string or null, rack_id: string or null, rebalance_timeout_ms: int32 = -1,
            topology: Topology or null,
            active_tasks: [TaskIds] or null, standby_tasks: [TaskIds] or null, warmup_tasks: [TaskIds] or null,
            process_id: string or null, user_endpoint: Endpoint or null, client_tags: [KeyValue] or null,
            task_offsets: [TaskOffset] or null, task_end_offsets: [TaskOffset] or null, shutdown_application: bool,
        }
        Topology { epoch: int32, subtopologies: [Subtopology] }
        Subtopology {
            subtopology_id: string, source_topics: [string], source_topic_regex: [string],
            state_changelog_topics: [TopicInfo], repartition_sink_topics: [string],
            repartition_source_topics: [TopicInfo], copartition_groups: [CopartitionGroup],
        }
        CopartitionGroup { source_topics: [int16], source_topic_regex: [int16], repartition_source_topics: [int16] }
        TopicInfo { name: string, partitions: int32, replication_factor: int16, topic_configs: [KeyValue] }
        KeyValue { key: string, value: string }
        Endpoint { host: string, port: uint16 }
        TaskIds { subtopology_id: string, partitions: [int32] }
        TaskOffset { subtopology_id: string, partition: int32, offset: int64 }
    }
}

pub mod streams_group_heartbeat_response {
    pub use super::streams_group_heartbeat_request::{Endpoint, TaskIds};
    use super::structs;

    structs! {
        StreamsGroupHeartbeatResponse {
            throttle_time_ms: int32, error_code: int16, error_message: string or null, member_id: string,
            member_epoch: int32, heartbeat_interval_ms: int32, acceptable_recovery_lag_legacy(..=0): int32,
            task_offset_interval_ms: int32, acceptable_recovery_lag(1..): int64 = -1, status: [Status] or null,
            active_tasks: [TaskIds] or null, standby_tasks: [TaskIds] or null, warmup_tasks: [TaskIds] or null,
            topology_description_required(1..): bool, endpoint_information_epoch: int32,
            partitions_by_user_endpoint: [EndpointToPartitions] or null,
        }
        Status { status_code: int8, status_detail: string }
        EndpointToPartitions {
            user_endpoint: Endpoint, active_partitions: [TopicPartition], standby_partitions: [TopicPartition],
        }
        TopicPartition { topic: string, partitions: [int32] }
    }
}

pub mod streams_group_describe_request {
    use super::structs;

    structs! {
        StreamsGroupDescribeRequest {
            group_ids: [string], include_authorized_operations: bool, include_topology_description(1..): bool,
        }
    }
}

pub mod streams_group_describe_response {
    use super::structs;
    pub use super::{
        streams_group_heartbeat_request::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo},
        streams_group_topology_description_update_request::TopologyDescription,
    };

    structs! {
        StreamsGroupDescribeResponse { throttle_time_ms: int32, groups: [DescribedGroup] }
        DescribedGroup {
            error_code: int16, error_message: string or null, group_id: string, group_state: string,
            group_epoch: int32, assignment_epoch: int32, topology: Topology or null, members: [Member],
            authorized_operations: int32 = i32::MIN, topology_description(1..): TopologyDescription or null,
            topology_description_status(1..): int8, assignor_name(1..): string or null,
        }
        Topology { epoch: int32, subtopologies: [Subtopology] or null }
        Subtopology {
            subtopology_id: string, source_topics: [string], repartition_sink_topics: [string],
            state_changelog_topics: [TopicInfo], repartition_source_topics: [TopicInfo],
        }
        Member {
            member_id: string, member_epoch: int32, instance_id: string or null, rack_id: string or null,
            client_id: string, client_host: string, topology_epoch: int32, process_id: string,
            user_endpoint: Endpoint or null, client_tags: [KeyValue], task_offsets: [TaskOffset],
            task_end_offsets: [TaskOffset], assignment: Assignment, target_assignment: Assignment, is_classic: bool,
        }
        Assignment { active_tasks: [TaskIds], standby_tasks: [TaskIds], warmup_tasks: [TaskIds] }
    }
}

pub mod streams_group_topology_description_update_request {
    use super::structs;

    structs! {
        StreamsGroupTopologyDescriptionUpdateRequest {
            group_id: string, member_id: string, topology_epoch: int32, topology_description: TopologyDescription,
        }
        TopologyDescription {
            subtopologies: [TopologyDescriptionSubtopology], global_stores: [TopologyDescriptionGlobalStore],
        }
        TopologyDescriptionSubtopology { subtopology_id: string, nodes: [TopologyDescriptionNode] }
        TopologyDescriptionGlobalStore { source: TopologyDescriptionNode, processor: TopologyDescriptionNode }
        TopologyDescriptionNode {
            name: string, node_type: int8, source_topics: [string], sink_topic: string or null, stores: [string],
            successors: [string],
        }
    }
}

pub mod streams_group_topology_description_update_response {
    use super::structs;

    structs! {
        StreamsGroupTopologyDescriptionUpdateResponse {
            throttle_time_ms: int32, error_code: int16, error_message: string or null,
        }
    }
}
