//! The write-ahead log (WAL) of a log directory: one sync makes the small appends of any number of partitions durable.
//!
//! ```text
//!  append ─► segment (page cache) ─copy─► active WAL file ─sync─► the synced end rises
//!  write-back: switch to the other WAL file, sync the segments, release the old WAL file
//!  start-up:   replay the unreleased WAL files into the segments, then recover the logs
//! ```
//! Segments are complete in the page cache at all times, and all reads use them. An entry of the WAL states that some
//! bytes stand at a position of a segment, so a replay is idempotent. It is correct while those bytes do not move:
//! - A truncation first syncs the log and raises its *WAL epoch*, which voids its entries.
//! - The log cleaner and the deletion of a partition wait until the entries are released, see [`WalEntries`].
//! - Retention does not wait: a replay creates no segment below the first one.
//!
//! Two files alternate, and the write-back of one releases it as a whole, so that the WAL needs no trim point and no
//! order between files.

mod early_write_backs;
mod epoch;
mod format;
mod log_entry;
mod open;
mod release;
mod replay;
mod segment_syncs;
#[cfg(test)]
mod wal_test;
mod write_back;
mod writer;

pub(crate) use early_write_backs::EarlyWriteBacks;
pub(super) use epoch::{read_wal_epoch, write_wal_epoch};
pub use log_entry::WalAppend;
pub use open::{Wal, WalError, WalOptions};
pub use release::{WalEntries, WalNumber, WalReleases};
pub(crate) use replay::ReplayTarget;
pub use replay::Replayed;
pub use write_back::WriteBack;
pub use writer::{CommitError, WalWriter};
