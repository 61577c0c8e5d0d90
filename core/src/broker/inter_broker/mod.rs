//! Requests from this broker to the leaders of partitions on others, for transactions, share states and dead letters.

pub(crate) mod batcher;
pub(super) mod connections;
pub(super) mod leaders;
