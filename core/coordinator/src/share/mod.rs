//! The share coordinator's state machine: the delivery states in one partition of `__share_group_state` (KIP-932).
//!
//! The topic is not compacted. The state of a share-partition is its last snapshot, merged with the updates after it. The
//! driver deletes the log below the oldest snapshot in use, and `snapshots` keeps that one recent.
//!
//! - Writes are merged, so they may be repeated or overtaken. A read fences earlier leaders, and a reset fences earlier state
//!   epochs.
//! - An initialization or a deletion names the log end that its sender has read. So a late one neither changes the next state of
//!   a group with the same id, nor brings a deleted one back.
//! - The log is pruned only below snapshots that are committed, and synced on the leader.

mod config;
mod ranges;
#[cfg(test)]
mod ranges_test;
mod record;
#[cfg(test)]
mod record_test;
pub mod request;
mod rules;
mod shard;
#[cfg(test)]
mod shard_test;
mod snapshots;
mod state;
mod table;

pub use config::ShareStateConfig;
pub use shard::ShareShard;

pub use crate::partitioning::partition_of_share;
