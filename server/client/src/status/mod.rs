//! Health, counters and sizes by Quorate's APIs DescribeStatus, DescribeHistory and DescribeTiers. The responses do not grow with
//! the number of partitions.
//!
//! A function with the parameter `wait` sends a request to all brokers. It waits that long after the first response, and
//! returns without the brokers that are slower.

mod activity;
mod broadcast;
mod brokers;
mod counts;
mod history;
mod node;
mod samples;
mod tier_warnings;
mod tiers;
mod topics;

pub use quorate_protocol::{
    counts::{PartitionCount, TopicCount},
    status::{TopicList, TopicSearch, TopicSummary, TopicUsage},
    tiers::{NodeTiers, PartitionTiers, TierUsage, TopicTiers},
};

pub use self::{
    activity::Activity,
    brokers::{BrokerStatus, ClusterStatus, blocked_partitions, describe},
    counts::{partition_counts, topic_counts},
    history::{PastLag, lag_history, traffic_history},
    node::{BlockedPartition, Counts, Disk, LeaderChange, NodeStatus, Runbook, Traffic, Warning},
    samples::{Sample, SampledLag, Samples},
    tier_warnings::{TierRunbook, is_lagging, tier_warnings},
    tiers::{is_tiered, node_tiers, partition_tiers, tiered_topics, topic_tiers},
    topics::{Usage, replica_sizes, search_topics, topic_usage},
};
pub use crate::cluster::describe_status::Absence;
