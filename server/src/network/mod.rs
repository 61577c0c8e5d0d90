//! The listeners of a node: their sockets, threads and limits.

pub(crate) mod blocked_time;
pub(crate) mod certificates;
pub(crate) mod connection_limits;
pub(crate) mod connection_rates;
pub(crate) mod listener;
pub(crate) mod peer_ids;
pub(crate) mod peers;
pub(crate) mod pending_logins;
pub(crate) mod suspension;
pub(crate) mod tls;
