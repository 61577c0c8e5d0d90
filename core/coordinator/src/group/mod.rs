//! The group coordinator's state machine: the groups and committed offsets of one partition of `__consumer_offsets`.

mod assignor;
mod classic;
mod config;
mod consumer;
mod consumer_protocol;
mod consumer_requests;
mod dispatch;
mod events;
mod group_updates;
mod groups;
mod ids;
mod member_sessions;
pub mod metrics;
mod offset_and_metadata;
mod offset_backups;
mod offset_commits;
mod offset_fetches;
mod offset_imports;
mod offset_requests;
pub mod offsets;
mod pending_offsets;
mod preference;
mod record;
mod regex;
pub mod request;
mod restores;
mod scope;
mod shard;
mod share;
mod share_requests;
mod streams;
mod streams_requests;
#[cfg(test)]
mod tests;
mod topic_filter;
mod topic_offsets;
mod topics_hash;
mod topology;

pub use assignor::{Assignor, Subscriber, Topics};
pub use config::{ConsumerGroupConfig, GroupConfig, GroupTime, MigrationPolicy};
pub use consumer::{LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH};
pub use shard::GroupShard;
pub use topic_filter::TopicFilter;

pub use crate::partitioning::partition_of_group;
