//! The parts of a log's state beside its records. Each has private fields, and none depends on the log or on another part. An
//! operation of the log reports its event to the parts that it concerns.

mod availability;
mod cache;
mod checkpointed;
mod compaction;
mod durability;
mod gaps;
mod newest_snapshot;
mod wal;

pub(super) use availability::{Availability, FailedRead};
pub(super) use cache::CacheEstimate;
pub(super) use checkpointed::Checkpointed;
pub(super) use compaction::Compaction;
pub(super) use durability::Durability;
pub use durability::{SyncPoint, SyncScope};
pub(super) use gaps::Gaps;
pub(super) use newest_snapshot::NewestSnapshot;
pub(super) use wal::WalState;
