//! The log cleaner: removes records whose key has a newer record, for topics with `cleanup.policy=compact`.
//!
//! ```text
//!  log start     first dirty offset         first uncleanable offset
//!     |-- clean -------|-------- dirty --------------|-- recent, invisible or unsynced --| log end
//! ```
//! A pass ([`Cleaning`]) reads the dirty segments into an [`OffsetMap`](offset_map::OffsetMap), and then writes every
//! segment from the log start on again without the records that the map supersedes. It runs without the replica's lock;
//! a segment is replaced under the lock, if the log still has it.
//! - Offsets, timestamps, headers and the order of records stay. The last batch of each live producer stays, if
//!   necessary without records, because it has the last sequence number. That of a fenced epoch does not. Outside of
//!   transactions the last five stay, so that a replica that copies the log detects a retry of each.
//! - The last batch of a segment stays as well. So each segment ends where the next one begins, and a missing file is
//!   not taken for a gap that the cleaner has left.
//! - A tombstone stays for `delete.retention.ms` after the first pass that keeps it (KIP-534). A follower that has not
//!   seen it by then would bring the deleted key back: see [`Log::removed_tombstones_end`](super::Log::removed_tombstones_end).
//! - A pass ends at the last stable offset. Records of aborted transactions supersede nothing, and are removed at once.
//! - A marker counts as a tombstone once all batches of its transaction are gone: a follower that missed it would keep the
//!   transaction open. The entry of an abort in the transaction index stays as long as its marker.
//! - Only records that survive a power cut supersede others.
//!
//! The last batch of a segment stays even without records, so that every reader reaches the high watermark.

mod aborted_window;
mod batch_filter;
mod batch_reader;
#[cfg(test)]
mod cleaner_test;
mod cleaning;
mod dirty_log;
#[cfg(test)]
mod full_disk_test;
mod last_batches;
mod offset_map;
mod replacement;
mod segment_groups;
mod segment_writer;
#[cfg(test)]
mod snapshot_test;
mod throttler;

pub use cleaning::{CleanError, CleanedBytes, Cleaning, CleaningRequest};
pub use dirty_log::DirtyLog;
pub use offset_map::MapLimits;
pub use replacement::CleanedSegment;
pub(super) use replacement::complete_replacement;
pub use throttler::Throttler;
