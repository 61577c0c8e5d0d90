//! Tiered storage: the port of object stores, and the formats of the objects. It reads no clock and starts no task.
#![forbid(unsafe_code)]

pub mod backup;
pub mod envelope;
pub mod keys;
pub mod manifest;
pub mod marker;
pub mod memory;
pub mod ownership;
pub mod segment;
pub mod store;
