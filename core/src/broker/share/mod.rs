//! The partition leader's side of share groups (KIP-932): sessions, and the share-partitions that they use.
//!
//! A share-partition is loaded from its share coordinator at the first request in a leader epoch. Requests apply the rules of
//! [`crate::partition::share`] under its mutex, on their own thread. It has tasks only while it loads, has locks, stores changes or
//! produces dead letters.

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
