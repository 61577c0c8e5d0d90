//! The status that a node reports about itself.
//!
//! Nodes and clients of different releases exchange it, so the numbers of the fields are never reused.

use bytes::Bytes;
use prost::{Enumeration, Message};

#[derive(Clone, Message)]
pub struct NodeStatus {
    #[prost(string, tag = "1")]
    pub version: String,
    /// The wall clock at the start of the process. Counters with different values of it cannot be compared.
    #[prost(int64, tag = "2")]
    pub started_at_ms: i64,
    /// The time of this status, by a monotonic clock.
    #[prost(uint64, tag = "3")]
    pub uptime_ms: u64,
    #[prost(bool, tag = "4")]
    pub is_ready: bool,
    /// The phase of the node's start, as in `/readyz`.
    #[prost(string, tag = "5")]
    pub state: String,
    /// The condition that the node waits for.
    #[prost(string, optional, tag = "6")]
    pub reason: Option<String>,
    /// Those of `/readyz`, followed by its `missing` peers.
    #[prost(message, repeated, tag = "7")]
    pub warnings: Vec<Warning>,
    #[prost(string, tag = "8")]
    pub backend: String,
    /// The active controller.
    #[prost(int32, optional, tag = "9")]
    pub controller: Option<i32>,
    #[prost(uint64, tag = "10")]
    pub epoch: u64,
    /// The time since the loss of the active controller.
    #[prost(uint64, optional, tag = "11")]
    pub leaderless_ms: Option<u64>,
    /// The latest ones, the oldest first.
    #[prost(message, repeated, tag = "12")]
    pub leader_changes: Vec<LeaderChange>,
    #[prost(message, required, tag = "13")]
    pub counts: Counts,
    #[prost(message, repeated, tag = "14")]
    pub disks: Vec<Disk>,
    #[prost(message, required, tag = "15")]
    pub traffic: Traffic,
    /// The led partitions with the oldest open transactions.
    #[prost(message, repeated, tag = "16")]
    pub blocked: Vec<BlockedPartition>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Warning {
    #[prost(string, tag = "1")]
    pub text: String,
    #[prost(enumeration = "Runbook", tag = "2")]
    pub runbook: i32,
}

/// The procedure of the manual that ends a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Runbook {
    /// Also stands for the runbooks of a later release.
    All = 0,
    NodeDown = 1,
    NoActiveController = 2,
    PeerUnresponsive = 3,
    Switch = 4,
    Voters = 5,
    StoreNearQuota = 6,
    BrokerFenced = 7,
    HangingDisk = 8,
    DiskFilling = 9,
    OfflinePartitions = 10,
    UnderMinIsr = 11,
    UnderReplicated = 12,
    OfflineReplicas = 13,
    PausedCleanup = 14,
    Certificates = 15,
}

/// An election, or the loss of the active controller, as one node has observed it.
#[derive(Clone, Copy, Message)]
pub struct LeaderChange {
    #[prost(int64, tag = "1")]
    pub at_ms: i64,
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    #[prost(int32, optional, tag = "3")]
    pub leader: Option<i32>,
    /// The time without an active controller before an election; `None` for the first one after the start of the node.
    #[prost(uint64, optional, tag = "4")]
    pub gap_ms: Option<u64>,
}

/// The topics and partitions in the node's metadata image.
#[derive(Clone, Copy, Message)]
pub struct Counts {
    /// The last entry in the image.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Without the internal ones.
    #[prost(int64, tag = "2")]
    pub topics: i64,
    #[prost(int64, tag = "3")]
    pub partitions: i64,
    #[prost(int64, tag = "4")]
    pub offline: i64,
    /// The replicas on this node.
    #[prost(int64, tag = "5")]
    pub replicas: i64,
    #[prost(int64, tag = "6")]
    pub led: i64,
    /// Of the partitions that this node leads.
    #[prost(int64, tag = "7")]
    pub under_replicated: i64,
    /// Of the partitions that this node leads.
    #[prost(int64, tag = "8")]
    pub under_min_isr: i64,
}

/// The file system of a log directory, or of the metadata.
#[derive(Clone, Message)]
pub struct Disk {
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(uint64, tag = "2")]
    pub free_bytes: u64,
    /// 0 if the file system cannot be read.
    #[prost(uint64, tag = "3")]
    pub total_bytes: u64,
}

/// Counters since the start of the node. Those of records and bytes fall when a topic leaves it.
#[derive(Clone, Message)]
pub struct Traffic {
    #[prost(uint64, tag = "1")]
    pub produced_records: u64,
    #[prost(uint64, tag = "2")]
    pub produced_bytes: u64,
    /// Without the fetches of followers.
    #[prost(uint64, tag = "3")]
    pub fetched_bytes: u64,
    /// The buckets of a histogram of `quorate-metrics`.
    #[prost(uint64, repeated, tag = "4")]
    pub produce_latency: Vec<u64>,
    /// The same for the syncs in all log directories.
    #[prost(uint64, repeated, tag = "5")]
    pub sync_latency: Vec<u64>,
}

/// A partition whose last stable offset an open transaction holds back.
#[derive(Clone, Message)]
pub struct BlockedPartition {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    #[prost(uint64, tag = "3")]
    pub age_ms: u64,
}

impl NodeStatus {
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}

impl Warning {
    pub fn new(runbook: Runbook, text: String) -> Self {
        Self { text, runbook: runbook.into() }
    }
}
