//! The records of `__transaction_state` and `__share_group_state`. Tags from 10,000 are Quorate's own.

use super::layout::{
    Field,
    Kind::{Int16, Int32, Int64, List, Named, Struct, Text, Uuid},
    RecordType, field, record, tagged,
};

pub(super) const TRANSACTION_TYPES: &[RecordType] = &[RecordType {
    version_max: 1,
    flexible: 1,
    ..record(0, "transaction", &[field("transactional_id", Text)], TRANSACTION)
}];

const TRANSACTION: &[Field] = &[
    field("producer_id", Int64),
    field("producer_epoch", Int16),
    field("transaction_timeout_ms", Int32),
    field("transaction_status", Named(TRANSACTION_STATES)),
    field(
        "transaction_partitions",
        List(&Struct(&[field("topic", Text), field("partition_ids", List(&Int32))])),
    ),
    field("transaction_last_update_timestamp_ms", Int64),
    field("transaction_start_timestamp_ms", Int64),
    tagged(0, "previous_producer_id", Int64),
    tagged(1, "next_producer_id", Int64),
    tagged(2, "client_transaction_version", Int16),
    tagged(3, "next_producer_epoch", Int16),
    tagged(10_000, "last_producer_epoch", Int16),
];

const TRANSACTION_STATES: &[&str] = &[
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

pub(super) const SHARE_TYPES: &[RecordType] = &[
    record(0, "share_snapshot", SHARE_PARTITION, SHARE_SNAPSHOT),
    record(1, "share_update", SHARE_PARTITION, SHARE_UPDATE),
];

const SHARE_PARTITION: &[Field] = &[field("group", Text), field("topic_id", Uuid), field("partition", Int32)];

const SHARE_SNAPSHOT: &[Field] = &[
    field("snapshot_epoch", Int32),
    field("state_epoch", Int32),
    field("leader_epoch", Int32),
    field("start_offset", Int64),
    field("create_timestamp", Int64),
    field("write_timestamp", Int64),
    field("state_batches", List(&Struct(STATE_BATCH))),
    tagged(0, "delivery_complete_count", Int32),
    tagged(10_000, "written_epoch", Int32),
];

const SHARE_UPDATE: &[Field] = &[
    field("snapshot_epoch", Int32),
    field("leader_epoch", Int32),
    field("start_offset", Int64),
    field("state_batches", List(&Struct(STATE_BATCH))),
    tagged(0, "delivery_complete_count", Int32),
    tagged(10_000, "written_epoch", Int32),
];

const STATE_BATCH: &[Field] = &[
    field("first_offset", Int64),
    field("last_offset", Int64),
    field("delivery_state", Named(&["Available", "Acquired", "Acknowledged", "Archiving", "Archived"])),
    field("delivery_count", Int16),
];
