//! The records of `__consumer_offsets`. Tags from 10,000 are Quorate's own.

use quorate_protocol::primitives::Reader;

use super::layout::{
    Field, Fields,
    Kind::{self, Bytes, Flag, Int16, Int32, Int64, List, Named, NullableStruct, Struct, Text, Uint16, Uuid},
    RecordType, field, in_versions, read, record, since, tagged,
};
use crate::Datum;

pub(super) const TYPES: &[RecordType] = &[
    RecordType { version_max: 4, flexible: 4, ..record(0, "offset_commit", PARTITION, OFFSET_COMMIT) },
    RecordType { version_max: 4, flexible: 4, ..record(1, "offset_commit", PARTITION, OFFSET_COMMIT) },
    RecordType { version_max: 4, flexible: 4, ..record(2, "group_metadata", GROUP, CLASSIC_GROUP) },
    record(3, "consumer_group_metadata", GROUP, &[field("epoch", Int32), tagged(0, "metadata_hash", Int64)]),
    record(4, "consumer_group_partition_metadata", GROUP, &[field("topics", List(&Struct(TOPIC_METADATA)))]),
    record(5, "consumer_group_member_metadata", MEMBER, CONSUMER_MEMBER),
    record(6, "consumer_group_target_assignment_metadata", GROUP, TARGET_EPOCH),
    record(7, "consumer_group_target_assignment_member", MEMBER, &[field("topic_partitions", PARTITIONS)]),
    record(8, "consumer_group_current_member_assignment", MEMBER, CONSUMER_ASSIGNMENT),
    record(10, "share_group_member_metadata", MEMBER, SHARE_MEMBER),
    record(11, "share_group_metadata", GROUP, &[field("epoch", Int32), field("metadata_hash", Int64)]),
    record(12, "share_group_target_assignment_metadata", GROUP, TARGET_EPOCH),
    record(13, "share_group_target_assignment_member", MEMBER, &[field("topic_partitions", PARTITIONS)]),
    record(14, "share_group_current_member_assignment", MEMBER, SHARE_ASSIGNMENT),
    record(15, "share_group_state_partition_metadata", GROUP, SHARE_PARTITIONS),
    record(16, "consumer_group_regular_expression", REGULAR_EXPRESSION, MATCHING_TOPICS),
    record(17, "streams_group_metadata", GROUP, STREAMS_GROUP),
    record(19, "streams_group_member_metadata", MEMBER, STREAMS_MEMBER),
    record(20, "streams_group_target_assignment_metadata", GROUP, TARGET_EPOCH),
    record(21, "streams_group_target_assignment_member", MEMBER, STREAMS_TARGET),
    record(22, "streams_group_current_member_assignment", MEMBER, STREAMS_ASSIGNMENT),
    record(23, "streams_group_topology", GROUP, TOPOLOGY),
];

// Kafka has `group_id` in the newer keys. One name lets a filter select all records of a group.
const GROUP: &[Field] = &[field("group", Text)];
const MEMBER: &[Field] = &[field("group", Text), field("member_id", Text)];
const PARTITION: &[Field] = &[field("group", Text), field("topic", Text), field("partition", Int32)];
const REGULAR_EXPRESSION: &[Field] = &[field("group", Text), field("regular_expression", Text)];

const OFFSET_COMMIT: &[Field] = &[
    field("offset", Int64),
    since(3, "leader_epoch", Int32),
    field("metadata", Text),
    field("commit_timestamp", Int64),
    in_versions(1..=1, "expire_timestamp", Int64),
    tagged(0, "topic_id", Uuid),
    tagged(10_000, "imported", Flag),
    tagged(10_001, "image_index", Int64),
];

const CLASSIC_GROUP: &[Field] = &[
    field("protocol_type", Text),
    field("generation", Int32),
    field("protocol", Text),
    field("leader", Text),
    since(2, "current_state_timestamp", Int64),
    field("members", List(&Struct(CLASSIC_MEMBER))),
];

const CLASSIC_MEMBER: &[Field] = &[
    field("member_id", Text),
    since(3, "group_instance_id", Text),
    field("client_id", Text),
    field("client_host", Text),
    since(1, "rebalance_timeout", Int32),
    field("session_timeout", Int32),
    field("subscription", Bytes),
    field("assignment", Bytes),
];

const NAMED_PARTITIONS: Kind = List(&Struct(&[field("topic", Text), field("partitions", List(&Int32))]));

const SUBSCRIPTION: &[Field] = &[
    field("topics", List(&Text)),
    field("user_data", Bytes),
    since(1, "owned_partitions", NAMED_PARTITIONS),
    since(2, "generation_id", Int32),
    since(3, "rack_id", Text),
];

const ASSIGNMENT: &[Field] = &[field("assigned_partitions", NAMED_PARTITIONS), field("user_data", Bytes)];

const TOPIC_METADATA: &[Field] = &[
    field("topic_id", Uuid),
    field("topic_name", Text),
    field("num_partitions", Int32),
    field("partition_metadata", List(&Struct(&[field("partition", Int32), field("racks", List(&Text))]))),
];

const CONSUMER_MEMBER: &[Field] = &[
    field("instance_id", Text),
    field("rack_id", Text),
    field("client_id", Text),
    field("client_host", Text),
    field("subscribed_topic_names", List(&Text)),
    field("subscribed_topic_regex", Text),
    field("rebalance_timeout_ms", Int32),
    field("server_assignor", Text),
    tagged(0, "classic_member_metadata", NullableStruct(CLASSIC_PROTOCOLS)),
];

const CLASSIC_PROTOCOLS: &[Field] = &[
    field("session_timeout_ms", Int32),
    field("supported_protocols", List(&Struct(&[field("name", Text), field("metadata", Bytes)]))),
];

const TARGET_EPOCH: &[Field] = &[field("assignment_epoch", Int32), tagged(0, "assignment_timestamp", Int64)];

const PARTITIONS: Kind = List(&Struct(&[
    field("topic_id", Uuid),
    field("partitions", List(&Int32)),
    tagged(0, "assignment_epochs", List(&Int32)),
]));

const MEMBER_STATE: Kind = Named(&["Stable", "UnrevokedPartitions", "UnreleasedPartitions"]);

const CONSUMER_ASSIGNMENT: &[Field] = &[
    field("member_epoch", Int32),
    field("previous_member_epoch", Int32),
    field("state", MEMBER_STATE),
    field("assigned_partitions", PARTITIONS),
    field("partitions_pending_revocation", PARTITIONS),
];

const MATCHING_TOPICS: &[Field] =
    &[field("topics", List(&Text)), field("version", Int64), field("timestamp", Int64)];

const SHARE_MEMBER: &[Field] = &[
    field("rack_id", Text),
    field("client_id", Text),
    field("client_host", Text),
    field("subscribed_topic_names", List(&Text)),
];

const SHARE_ASSIGNMENT: &[Field] = &[
    field("member_epoch", Int32),
    field("previous_member_epoch", Int32),
    field("state", MEMBER_STATE),
    field("assigned_partitions", PARTITIONS),
];

const SHARE_PARTITIONS: &[Field] = &[
    field("initializing_topics", List(&Struct(SHARED_TOPIC))),
    field("initialized_topics", List(&Struct(SHARED_TOPIC))),
    field("deleting_topics", List(&Struct(&[field("topic_id", Uuid), field("topic_name", Text)]))),
];

const SHARED_TOPIC: &[Field] = &[
    field("topic_id", Uuid),
    field("topic_name", Text),
    field("partitions", List(&Int32)),
    tagged(10_000, "start_offsets", List(&Int64)),
];

const KEY_VALUES: Kind = List(&Struct(&[field("key", Text), field("value", Text)]));

const STREAMS_GROUP: &[Field] = &[
    field("epoch", Int32),
    field("metadata_hash", Int64),
    tagged(0, "validated_topology_epoch", Int32),
    tagged(1, "last_assignment_configs", KEY_VALUES),
    tagged(2, "stored_description_topology_epoch", Int32),
    tagged(3, "failed_description_topology_epoch", Int32),
];

const STREAMS_MEMBER: &[Field] = &[
    field("instance_id", Text),
    field("rack_id", Text),
    field("client_id", Text),
    field("client_host", Text),
    field("rebalance_timeout_ms", Int32),
    field("topology_epoch", Int32),
    field("process_id", Text),
    field("user_endpoint", NullableStruct(&[field("host", Text), field("port", Uint16)])),
    field("client_tags", KEY_VALUES),
];

const TASKS: Kind = List(&Struct(&[
    field("subtopology_id", Text),
    field("partitions", List(&Int32)),
    tagged(0, "assignment_epochs", List(&Int32)),
]));

const STREAMS_TARGET: &[Field] =
    &[field("active_tasks", TASKS), field("standby_tasks", TASKS), field("warmup_tasks", TASKS)];

const STREAMS_ASSIGNMENT: &[Field] = &[
    field("member_epoch", Int32),
    field("previous_member_epoch", Int32),
    field("state", Named(&["", "Stable", "UnrevokedTasks", "UnreleasedTasks"])),
    field("active_tasks", TASKS),
    field("standby_tasks", TASKS),
    field("warmup_tasks", TASKS),
    field("active_tasks_pending_revocation", TASKS),
    field("standby_tasks_pending_revocation", TASKS),
    field("warmup_tasks_pending_revocation", TASKS),
];

const TOPOLOGY: &[Field] = &[field("epoch", Int32), field("subtopologies", List(&Struct(SUBTOPOLOGY)))];

const SUBTOPOLOGY: &[Field] = &[
    field("subtopology_id", Text),
    field("source_topics", List(&Text)),
    field("source_topic_regex", List(&Text)),
    field("state_changelog_topics", List(&Struct(STREAMS_TOPIC))),
    field("repartition_sink_topics", List(&Text)),
    field("repartition_source_topics", List(&Struct(STREAMS_TOPIC))),
    field("copartition_groups", List(&Struct(COPARTITION_GROUP))),
];

const STREAMS_TOPIC: &[Field] = &[
    field("name", Text),
    field("partitions", Int32),
    field("replication_factor", Int16),
    field("topic_configs", KEY_VALUES),
];

const COPARTITION_GROUP: &[Field] = &[
    field("source_topics", List(&Int16)),
    field("source_topic_regex", List(&Int16)),
    field("repartition_source_topics", List(&Int16)),
];

/// Replaces the bytes of subscriptions and assignments if the value is a classic group of consumers.
pub(super) fn decode_consumer_protocol(value: &mut Fields) {
    let [(_, Datum::Text(protocol_type)), .., (name, Datum::List(members))] = value.as_mut_slice() else {
        return;
    };
    if protocol_type != "consumer" || **name != *"members" {
        return;
    }
    for member in members {
        let Datum::Object(fields) = member else { continue };
        let [.., (_, subscription), (_, assignment)] = fields.as_mut_slice() else { continue };
        decode_in_place(subscription, SUBSCRIPTION);
        decode_in_place(assignment, ASSIGNMENT);
    }
}

fn decode_in_place(base64: &mut Datum, layout: &[Field]) {
    let bytes = base64.to_bytes().unwrap_or_default();
    let mut reader = Reader::new(&bytes);
    if let Ok(fields) = reader.i16().and_then(|version| read(layout, reader, version, false)) {
        *base64 = Datum::Object(fields);
    }
}
