//! Implements the consensus port with openraft.
//!
//! [`Openraft`] is a configured voter, which [`quorate_consensus::Consensus::start`] starts. openraft decides which entries are
//! appended and committed; this crate supplies its storage, its state machine and its network, and the engine triggers its
//! heartbeats and campaigns.
//!
//! A node shares its cluster with nodes of earlier releases, which run openraft 0.9 and have no messages for openraft's Pre-Vote and
//! transfer of leadership. These and some other parts of Raft are therefore implemented here:
//! - `election_timer` decides when a node campaigns, and `engine::campaign` requests pre-votes before an election.
//! - A leader without a response of a quorum for the least election timeout announces that the leader is unknown, and accepts no
//!   proposals. It may continue in the same epoch.
//! - `engine::step_down` transfers leadership by ending the term.
//! - `write_buffer` syncs concurrent proposals together.
//! - openraft initializes a node only before it has voted. `storage` writes the first entry itself.
//! - openraft cannot replicate to a follower that has lost entries that it had acknowledged. `network` sends a report to the
//!   follower, which then fails.
//!
//! A term has at most one leader (see `vote`), so that a term is an epoch.
#![forbid(unsafe_code)]

mod backend;
mod config;
mod election_timer;
mod engine;
mod network;
mod node;
mod peers;
mod proposals;
mod reads;
mod scoped_runtime;
mod state_machine;
mod storage;
#[cfg(test)]
mod tests;
mod transport;
mod types;
mod vote;
mod write_buffer;

pub use backend::Openraft;
pub use config::{MAX_ENTRY_BYTES, OpenraftConfig, Timings};
