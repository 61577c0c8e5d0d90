//! The interface to the samples that DescribeHistory reports.

use bytes::Bytes;

use crate::ids::TopicId;

/// The samples that the process keeps of its node, in its own encoding. The methods may block, and check no permission.
pub trait History: Send + Sync {
    /// The traffic and the latencies of the node.
    fn of_node(&self) -> Bytes;

    /// The traffic of a topic's replicas on the node.
    fn of_topic(&self, topic: TopicId) -> Bytes;

    /// The lag of a group, by the names of its topics.
    fn of_group(&self, group: &str) -> Vec<(String, Bytes)>;
}
