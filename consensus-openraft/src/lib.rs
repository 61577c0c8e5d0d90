//! Implements the consensus port with openraft.
//!
//! [`Openraft`] is a configured voter, which [`quorate_consensus::Consensus::start`] starts. openraft decides which entries are
//! appended and committed; this crate supplies its storage, its state machine and its network, and the engine triggers its
//! heartbeats and campaigns.
//!
//! openraft 0.9 lacks some parts of Raft, which are added here with messages that every Raft node must accept:
//! - The election timeout is drawn once in a process, so that two nodes may collide forever. `election_timer` draws a new one for
//!   each election.
//! - There is no Pre-Vote. `engine::campaign` requests pre-votes before an election.
//! - There is no check of the quorum. A leader without a response of a quorum for the least election timeout announces that the
//!   leader is unknown, and accepts no proposals. It may continue in the same epoch.
//! - There is no transfer of leadership, and a leader cannot step down. `engine::step_down` ends the term instead.
//! - Each proposal is synced alone. `write_buffer` syncs concurrent ones together.
//! - A node can be initialized only before it has voted. `storage` writes the first entry itself.
//! - A leader panics if a follower has lost entries that it had acknowledged. `network` sends a report to the follower, which then
//!   fails.
//!
//! A term has at most one leader (feature `single-term-leader`), so that a term is an epoch.
#![forbid(unsafe_code)]

mod backend;
mod config;
mod election_timer;
mod engine;
mod network;
mod node;
mod peers;
mod proposal_state;
mod proposals;
mod reads;
mod scoped_runtime;
mod state_machine;
mod storage;
#[cfg(test)]
mod tests;
mod transport;
mod types;
mod write_buffer;

pub use backend::Openraft;
pub use config::{MAX_ENTRY_BYTES, OpenraftConfig, Timings};
