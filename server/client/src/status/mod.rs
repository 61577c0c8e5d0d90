//! Health, counters and sizes by Quorate's API DescribeStatus. The responses do not grow with the number of partitions.
//!
//! A function with the parameter `wait` sends a request to all brokers. It waits that long after the first response, and
//! returns without the brokers that are slower.

mod activity;
mod brokers;
mod node;
mod topics;

pub use quorate_protocol::status::{TopicList, TopicSearch, TopicSummary, TopicUsage};

pub use self::{
    activity::Activity,
    brokers::{BrokerStatus, ClusterStatus, blocked_partitions, describe},
    node::{BlockedPartition, Counts, Disk, LeaderChange, NodeStatus, Runbook, Traffic, Warning},
    topics::{Usage, replica_sizes, search_topics, topic_usage},
};
pub use crate::cluster::describe_status::Absence;
