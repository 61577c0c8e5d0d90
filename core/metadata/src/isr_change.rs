//! The command with which brokers change ISRs, withdraw replicas and report logs.

use prost::Message;

use super::{command::Id, longest_log::LogSummary};

/// See [`Command::AlterPartitions`](super::Command::AlterPartitions). Each change has a result of its own.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlterPartitions {
    /// Broker that sends the changes.
    #[prost(int32, tag = "1")]
    pub node: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(message, repeated, tag = "3")]
    pub changes: Vec<IsrChange>,
}

/// A change of one partition's ISR.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IsrChange {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Id>,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// Leader epoch of the sender.
    #[prost(int32, tag = "3")]
    pub leader_epoch: i32,
    /// Partition epoch that the change is based on.
    #[prost(int32, tag = "4")]
    pub partition_epoch: i32,
    #[prost(message, repeated, tag = "5")]
    pub isr: Vec<IsrMember>,
    /// The leader has not recovered from an unclean election yet (KIP-704).
    #[prost(bool, tag = "6")]
    pub recovering: bool,
    /// The sender's log is damaged: the sender leaves the ISR and the ELR, and the leader epoch grows. `isr` and
    /// `recovering` are ignored.
    #[prost(bool, tag = "7")]
    pub withdraws: bool,
    /// With `withdraws`, the state of the sender's log. Without it, the change only reports this log.
    #[prost(message, optional, tag = "8")]
    pub log: Option<LogSummary>,
}

/// A member of the new ISR.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct IsrMember {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// Broker epoch with which the replica caught up (KIP-903); -1 if the leader does not know it.
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
}
