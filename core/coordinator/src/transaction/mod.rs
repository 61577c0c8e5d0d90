//! The transaction coordinator's state machine: the transactional ids of one partition of `__transaction_state`.
//!
//! ```text
//!           AddPartitions            EndTransaction, timeout, fencing              all markers written
//! Empty ─────────────────► Ongoing ─────────────────────────────────► Prepare… ──────────────────────► Complete…
//!   ▲                         ▲                                                                           │
//!   └──── InitProducerId ─────┴──────────────────────────── AddPartitions ────────────────────────────────┘
//! ```
//!
//! `metadata` has these transitions, and `rules` selects one for a request. `leader` holds the requests that arrive before
//! the markers are written, where Kafka responds with CONCURRENT_TRANSACTIONS and the client backs off. So the completion of
//! one transaction shares a round of replication with the beginning of the next.

mod config;
mod connections;
mod deadlines;
mod expiration;
mod held;
mod leader;
mod metadata;
pub mod metrics;
mod open;
mod record;
#[cfg(test)]
mod record_test;
pub mod request;
mod rules;
mod shard;
mod table;
#[cfg(test)]
mod tests;

pub use config::TransactionConfig;
pub use connections::{Resignation, UNCONFIRMED_CONNECTION};
pub use shard::TransactionShard;

pub use crate::partitioning::partition_of_transaction;
