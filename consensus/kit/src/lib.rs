//! The code of all Raft backends: a durable log of votes and entries, snapshots, a peer transport, the bootstrap of a cluster, and
//! the parts of the consensus port that do not depend on a Raft library.
//!
//! This crate contains no consensus algorithm. The Raft library of a backend decides what is written and sent.
#![forbid(unsafe_code)]

pub mod bootstrap;
pub mod codec;
pub mod commands;
pub mod config;
pub mod disk;
pub mod handle;
pub mod log;
pub mod membership;
pub mod monitor;
pub mod own_listener;
pub mod pending_change;
pub mod proposal_limit;
pub mod shared;
pub mod snapshot;
pub mod startup;
pub mod storage;
#[cfg(feature = "test-cluster")]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a scenario ends with a panic, as any test")]
pub mod test_cluster;
pub mod transport;

#[cfg(test)]
mod testing;
