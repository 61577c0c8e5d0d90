//! Requests that this broker sends to the active controller: registration, heartbeats, producer id blocks, and clients'
//! requests that it forwards.

pub(crate) mod channel;
mod fencing_delay;
pub(crate) mod forwarding;
pub(crate) mod heartbeat;
pub(crate) mod producer_id_blocks;
pub(crate) mod producer_ids;
pub(crate) mod registration;
mod send;
