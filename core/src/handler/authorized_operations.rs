//! Authorized operations as bits (KIP-430). Without an authorizer, all operations are permitted.

/// The value if the client has not requested the field.
pub(super) const NOT_REQUESTED: i32 = i32::MIN;

/// Kafka's numbers: READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS.
const TOPIC: [u32; 8] = [3, 4, 5, 6, 7, 8, 10, 11];
/// Kafka's numbers: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS.
const GROUP: [u32; 5] = [3, 6, 8, 10, 11];
/// Kafka's numbers: CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE.
const CLUSTER: [u32; 7] = [5, 7, 8, 9, 10, 11, 12];

/// The operations on a topic.
pub(super) fn topic(requested: bool) -> i32 {
    bits(requested, &TOPIC)
}

/// The operations on a group.
pub(super) fn group(requested: bool) -> i32 {
    bits(requested, &GROUP)
}

/// The operations on the cluster.
pub(super) fn cluster(requested: bool) -> i32 {
    bits(requested, &CLUSTER)
}

fn bits(requested: bool, operations: &[u32]) -> i32 {
    if requested { operations.iter().fold(0, |bits, operation| bits | 1 << operation) } else { NOT_REQUESTED }
}
