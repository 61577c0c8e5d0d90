//! The partition leader's side of share groups (KIP-932): sessions, and the share-partitions that they use.
//!
//! The group coordinator has the members and their assignments (`coordinator::group::share`). The partition leader has the
//! sessions and the locks, in memory. The share coordinator stores the delivery states (`coordinator::share`), and
//! `broker::share_state` is its client.
//!
//! A share-partition is loaded from its share coordinator at the first request in a leader epoch. Requests apply the rules of
//! [`crate::partition::share`] on their own thread, under the mutex of the share-partition, which is not that of the replica.
//! It has tasks only while it loads, has locks, stores changes or produces dead letters.
//!
//! A stored state has the leader epoch of its last write. It is void from the offset at which that epoch ends in the log, so
//! no record is skipped after an unclean election or a resync.

pub(crate) mod acknowledgement;
mod background;
mod cache;
pub(crate) mod config;
pub(crate) mod fetch;
mod load;
pub(crate) mod metrics;
mod partition;
mod read;
pub(crate) mod sessions;
mod source;
mod waiters;

pub(crate) use cache::SharePartitions;
