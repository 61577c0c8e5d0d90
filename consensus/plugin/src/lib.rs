//! Consensus backends in shared libraries, with the C interface `include/quorate_consensus.h`.
//!
//! [`Library`] is the host's side: it loads a library and returns nodes that implement the consensus port.
//! [`export_consensus!`](crate::export_consensus) is the library's side: it exports an `impl Consensus` from a Rust
//! crate. Backends in other languages include the header.
//!
//! Both sides copy borrowed memory and catch their own panics; the header has the rules.
#![expect(unsafe_code, reason = "calls functions of a C interface")]
#![warn(missing_docs)]

mod capability;
mod config;
#[doc(hidden)]
pub mod export;
mod former_names;
mod host;
pub mod raw;
mod reply;
#[cfg(test)]
mod round_trip_test;
mod status_json;
#[cfg(test)]
mod versions_test;

pub use capability::Capability;
pub use config::PluginConfig;
pub use host::{Library, LoadError, Timeouts, UntrustedPath, Violation, exit_if_loaded};
