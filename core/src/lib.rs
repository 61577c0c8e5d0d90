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
#[warn(missing_docs)]
pub mod handler;
pub mod log;
pub mod partition;
pub mod protocol;

pub use quorate_consensus::{ids, runtime};
pub use quorate_controller as controller;
pub use quorate_coordinator as coordinator;
pub use quorate_metadata as metadata;
pub use quorate_metrics as metrics;
pub use quorate_planner as planner;
pub use quorate_security as security;
pub use quorate_telemetry as telemetry;
pub use quorate_tiered as tiered;
