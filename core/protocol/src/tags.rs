//! The tagged fields that Quorate adds to Kafka's messages. Kafka's tools ignore them.

/// In the response to DescribeQuorum: the change of the voters that is in progress, as text.
pub const TAG_CHANGE: i32 = 10_000;
/// In the response to DescribeQuorum: a warning about the external store or the number of voters, as text.
pub const TAG_WARNING: i32 = 10_001;
/// In the response to DescribeQuorum: the generation of the metadata log and its switch, as an encoded `NodeReport`.
pub const TAG_REPORT: i32 = 10_002;
/// In the response to DescribeQuorum: the active controller holds the metadata version below its latest one, as text.
pub const TAG_HELD_VERSION: i32 = 10_010;
/// In a replica state of DescribeQuorum: the reason why the replica does not take part, as text.
pub const TAG_PROBLEM: i32 = 10_000;
/// In a broker of DescribeCluster, without content: it is in its controlled shutdown, and not fenced yet. Sent only to
/// clients that request fenced brokers.
pub const TAG_SHUTTING_DOWN: i32 = 10_000;
/// In the response to DescribeCluster, without content: Metadata omits topics that the client may not describe. Sent only
/// to clients that request fenced brokers and may describe the cluster, for which DescribeLogDirs lists all topics.
pub const TAG_HIDDEN_TOPICS: i32 = 10_000;
/// In a broker of DescribeCluster, without content: all its log directories are cordoned. Sent only to clients that request
/// fenced brokers.
pub const TAG_CORDONED: i32 = 10_001;
/// In the response to DescribeCluster, without content: the node sends [`TAG_CORDONED`], which earlier releases do not.
pub const TAG_REPORTS_CORDONS: i32 = 10_001;
/// In the request DescribeLogDirs, without content, and then in its response: the broker's latest `LoadReport`.
pub const TAG_LOAD: i32 = 10_000;
/// In the request ListPartitionReassignments, without content, and then in its response: the `BalancerStatus`.
pub const TAG_BALANCER: i32 = 10_000;
/// In the request ApiVersions, without content: the response also lists Quorate's own APIs. A node that ignores the tag lacks
/// those from DescribeStatus on.
pub const TAG_OWN_APIS: i32 = 10_000;
/// In a partition of the response to ReadShareGroupState: the leader epoch of the last write, as INT32.
pub const TAG_WRITTEN_EPOCH: i32 = 10_000;
/// In a partition of InitializeShareGroupState and DeleteShareGroupState, as INT64: the coordinator's log end offset, since which the
/// state must be unchanged. In the response: the change was not made, and this is the present one.
pub const TAG_LOG_END: i32 = 10_000;
