//! SCRAM (RFC 5802, RFC 7677) without channel binding. As in Kafka, names and passwords are UTF-8 without SASLprep.

mod keys;

pub use keys::{credential, salted_password};
