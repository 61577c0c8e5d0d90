//! The tasks that make records durable: in the write-ahead log, or in their segments.

mod background;
pub(super) mod flusher;
pub(super) mod full_sync;
pub(super) mod syncer;
pub(super) mod wal;

#[cfg(test)]
mod acknowledgement_test;
#[cfg(test)]
mod wal_test;
