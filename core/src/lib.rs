//! The broker of Quorate: everything but the process around it and the consensus under it.
//!
//! See `ARCHITECTURE.md` for the map. This crate accesses disk, network and clock only through [`runtime`]. It names
//! no consensus backend except the default of the key `consensus`.
#![forbid(unsafe_code)]

// The facade: what a process needs to run a node.
#[warn(missing_docs)]
pub mod broker;
#[deprecated(since = "0.2.0", note = "use the crate `quorate_consensus`")]
pub mod consensus;
pub mod controller;
pub mod coordinator;
#[warn(missing_docs)]
pub mod handler;
pub mod log;
pub mod metadata;
pub mod metrics;
pub mod partition;
pub mod protocol;
pub mod telemetry;

pub use quorate_consensus::{ids, runtime};
