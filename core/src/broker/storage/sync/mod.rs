//! The tasks that make records durable: in the write-ahead log, or in their segments.
//!
//! For acknowledgements, a log directory has one fsync of its WAL in flight, and one each of up to 32 partitions. Background
//! syncs use descriptors of their own, because Linux reports an error once to each descriptor.

mod background;
pub(super) mod flusher;
pub(super) mod full_sync;
pub(super) mod syncer;
pub(super) mod wal;

#[cfg(test)]
mod acknowledgement_test;
#[cfg(test)]
mod wal_test;
