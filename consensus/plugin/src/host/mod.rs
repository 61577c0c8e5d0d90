//! The host's side: loads a library and adapts its nodes to the consensus port.
//!
//! Imports between these files go in one direction, from the top to the bottom:
//! - `library` loads a file, and `backend` is a node of it before its start;
//! - `running` implements the port's calls, with the streams of `committed` and `leader_poll`, on the `node_state`;
//! - `node` calls the `entry_points` on its `call_thread`, and `callbacks` completes the pending `calls`;
//! - `table`, `timeouts`, `trusted_path` and `violations` are at the bottom.

mod backend;
mod call_thread;
mod callbacks;
mod calls;
mod committed;
mod entry_points;
mod leader_poll;
mod leader_state;
mod library;
mod node;
mod node_state;
mod running;
mod table;
mod timeouts;
mod trusted_path;
mod violations;

pub use library::{Library, LoadError, exit_if_loaded};
pub use timeouts::Timeouts;
pub use trusted_path::UntrustedPath;
pub use violations::Violation;
