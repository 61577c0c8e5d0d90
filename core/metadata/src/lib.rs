//! Metadata of the cluster: a replicated log of commands, and the image that results from them.
//!
//! [`command`] defines the entries of the log, [`image`] the state, and [`mod@apply`] is the only code that changes an
//! image. It is a pure function: it does not wait, reads no clock, and does not depend on the order of a hash map.
//! Nodes that have applied the same log hold the same image, byte for byte ([`snapshot`]).
#![forbid(unsafe_code)]

pub mod adoption;
mod after_loss;
pub mod apply;
pub mod backup;
pub mod balancer;
pub mod check;
pub mod command;
mod config_change;
pub mod configs;
pub mod cordon;
pub mod diff;
mod election;
pub mod entry_size;
pub mod generation;
pub mod image;
pub mod internal_topics;
mod isr_change;
mod lineage;
pub mod longest_log;
pub mod lost_topics;
pub mod mirror;
pub mod offline;
mod partitions;
pub mod reassignment;
pub mod recovery;
mod replica_bitmap;
pub mod report;
pub mod restore;
pub mod security;
mod security_protocol;
pub mod settings;
pub mod share;
pub mod snapshot;
pub mod switch;
pub mod tally;
pub mod tiered;
pub mod version;

#[cfg(test)]
mod adoption_test;
#[cfg(test)]
mod apply_test;
#[cfg(test)]
mod command_test;
#[cfg(test)]
mod election_test;
#[cfg(test)]
mod generation_test;
#[cfg(test)]
mod longest_log_test;
#[cfg(test)]
mod lost_topics_test;
#[cfg(test)]
mod mirror_test;
#[cfg(test)]
mod random_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
mod recovery_test;
#[cfg(test)]
mod security_test;
#[cfg(test)]
mod switch_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod version_test;

pub use apply::{ApplyError, ApplyResult, CommandOutput, Rejection, apply};
pub use command::Command;
pub use image::Image;
