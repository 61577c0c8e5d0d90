//! SCRAM (RFC 5802, RFC 7677) without channel binding. As in Kafka, names and passwords are UTF-8 without SASLprep.

mod client;
mod decoy;
mod keys;
mod messages;
mod server;

pub use client::{Client, InvalidServer, ServerSignature};
pub use keys::{credential, salted_password};
pub use messages::{NONCE_BYTES, encode_nonce};
pub(super) use server::Challenge;
pub use server::verify_password;

#[cfg(test)]
#[path = "scram_test.rs"]
mod tests;
