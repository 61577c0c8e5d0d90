//! The listeners of a node: their sockets, threads and limits.

pub(crate) mod connection_limits;
pub(crate) mod listener;
pub(crate) mod peers;
pub(crate) mod suspension;
