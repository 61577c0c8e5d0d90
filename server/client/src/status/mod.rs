//! Health, counters and sizes by Quorate's APIs DescribeStatus and DescribeTiers. The responses do not grow with the number of partitions.
//!
//! A function with the parameter `wait` sends a request to all brokers. It waits that long after the first response, and
//! returns without the brokers that are slower.

mod activity;
mod brokers;
mod node;
mod tier_warnings;
mod tiers;
mod topics;

pub use quorate_protocol::{
    status::{TopicList, TopicSearch, TopicSummary, TopicUsage},
    tiers::{NodeTiers, PartitionTiers, TierUsage, TopicTiers},
};

pub use self::{
    activity::Activity,
    brokers::{BrokerStatus, ClusterStatus, blocked_partitions, describe},
    node::{BlockedPartition, Counts, Disk, LeaderChange, NodeStatus, Runbook, Traffic, Warning},
    tier_warnings::{TierRunbook, is_lagging, tier_warnings},
    tiers::{is_tiered, node_tiers, partition_tiers, tiered_topics, topic_tiers},
    topics::{Usage, replica_sizes, search_topics, topic_usage},
};
pub use crate::cluster::describe_status::Absence;
