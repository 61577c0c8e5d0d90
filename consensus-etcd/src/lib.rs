//! Consensus on an external etcd: an ordered, fenced log whose entries are keys.
//!
//! Every decision is one etcd transaction. A campaign writes the leader key, the next epoch and the epoch's opening
//! entry at one revision. A batch of proposals is written only while the leader key has the random token of this
//! leadership and the tail has not changed. The [`lease`] of the leader key makes a failover fast; safety does not depend
//! on it. A watch only triggers reads: every entry comes from a range read, and is checked for dense indexes and
//! against the hash chain. So a node detects a restored backup and stops, and an operator decides how the cluster
//! continues ([`restore`]).
//!
//! [`log_state`], [`campaign`], [`proposal`] and [`reader`]'s position are pure functions over the operations of
//! [`storage`]. [`watcher`], [`session`], [`proposer`] and [`compaction`] carry out the requests. Only [`transport`]
//! uses the etcd client.
#![forbid(unsafe_code)]

mod backend;
mod campaign;
mod compaction;
mod config;
mod leader_probe;
mod lease;
mod log_state;
mod options;
mod ownership;
mod proposal;
mod proposer;
mod queue;
mod quota;
mod reader;
mod register;
pub mod restore;
mod session;
mod shared;
#[cfg(any(test, feature = "model"))]
#[path = "testing/mod.rs"]
pub mod simulation;
mod storage;
mod transport;
mod watcher;

pub use backend::Etcd;
pub use config::{ConfigError, Credentials, EtcdConfig, Tls};
pub use ownership::Continuation;
pub use register::Register;
