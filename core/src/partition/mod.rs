//! Replication of one partition on one node: pure decisions of leaders and followers, and the replica, which holds log
//! and role under one lock.
//!
//! ```text
//!             log start      high watermark       synced end    log end
//!                 |                |                   |            |
//!   deleted ……… ..|----------------|-------------------|------------|
//!                 |   consumers    |      replicas read to the end  |
//! ```
//! `log start ≤ last stable ≤ high watermark ≤ log end` and `synced end ≤ log end` always hold. Where Kafka uses the log end offset (for
//! the high watermark, for joining the ISR, and for the lag), replicas use the *ack end offset*: the synced end in a
//! `synced` topic, the log end in a `replicated` one.

pub(crate) mod directory_syncs;
pub mod durable_metadata;
pub(crate) mod fetcher_id;
pub(crate) mod fetcher_link;
pub mod first_records;
pub mod follower;
pub mod follower_contacts;
pub mod isr;
pub mod last_request;
pub mod leader;
pub(crate) mod mirror;
pub(crate) mod outages;
pub(crate) mod read_errors;
pub mod removed_tombstones;
pub mod replica;
pub mod settings;
pub(crate) mod share;
pub(crate) mod tier_settings;
pub mod traffic;
pub mod transactions;
pub mod unknown_producers;
pub(crate) mod wakeups;
pub mod work_queue;
