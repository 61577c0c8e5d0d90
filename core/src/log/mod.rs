//! The log of one partition in Kafka's file formats: segments of record batches, sparse indexes, the leader epoch
//! cache, recovery, retention. Requests and replication are handled above this module.
//!
//! ```text
//!  local start        synced end   log end offset
//!    |----------------------|--------------|
//!  00000000000000000000.log  .index  .timeindex      sealed segments
//!  00000000000000004711.log  .index  .timeindex      the active segment: the only one that grows
//!  leader-epoch-checkpoint, partition.metadata, *.snapshot, *.txnindex
//! ```
//! - A [`Log`] has one owner, the replica, and is called under the replica's lock. Its methods are synchronous. A sync
//!   takes long and runs as a [`SyncJob`] without the lock; small appends share a sync in the [`wal`]. Fetches look up
//!   and verify their batches on a snapshot of the segments, also without the lock.
//! - Everything below the *synced end* survives a power cut. The *recovery point* is raised together with synced
//!   indexes; recovery trusts everything below it and reads only the rest.
//! - Above the recovery point recovery keeps the longest valid prefix and truncates a torn tail. Below it an invalid
//!   batch is [`Damage`]: it is reported, left in place and never served. A truncation because of damage keeps the bytes
//!   in other files until the log has their records again.
//! - Each segment ends where the next one begins. Inside of a segment, the log [`cleaner`] leaves gaps between offsets.
//! - The directory is created with the first batch. Files are opened on first use, through [`FileCache`].

mod aborts;
mod append;
mod backlog;
pub mod cleaner;
mod config;
mod damage_marker;
#[cfg(test)]
mod damage_test;
mod damaged_tail;
mod deleted_files;
mod epoch_recovery;
mod error;
mod file_cache;
mod file_names;
mod file_system_sync;
mod files;
mod health;
mod index;
mod index_file;
mod index_recovery;
mod intact;
mod kept;
mod last_append;
mod leader_epoch_cache;
#[expect(clippy::module_inception, reason = "the file holds the module's main type")]
mod log;
#[cfg(test)]
mod log_test;
mod mirror;
#[cfg(test)]
mod model_test;
mod offset_file;
mod parallel_syncs;
mod partition_dir;
mod producer_snapshots;
pub mod producer_states;
mod read;
mod reader;
mod recent_batches;
mod recovery;
mod recovery_report;
mod replay;
mod retention;
mod scan;
mod search;
mod segment;
mod segments;
mod start_recovery;
mod state;
mod stray;
mod sync;
#[cfg(test)]
mod testing;
mod tiers;
mod transactions;
mod truncate;
mod unchecked_fields;
#[cfg(test)]
mod unchecked_fields_test;
mod unreadable;
#[cfg(test)]
mod unreadable_test;
mod verified_ranges;
pub mod wal;
mod writer;

pub use append::{AppendError, AppendInfo};
pub(crate) use backlog::WriteBackStep;
pub use config::{CompactionConfig, LogConfig};
pub use deleted_files::DeletedFiles;
pub use error::{Damage, DiskFailure, Unusable};
pub use file_cache::FileCache;
pub(crate) use file_names::STRAY;
pub use file_names::{
    is_renamed_dir_name, parse_partition_dir_name, parse_renamed_dir_name, partition_dir_name,
    renamed_dir_name,
};
pub use file_system_sync::FileSystemSync;
pub use health::DiskHealth;
pub(crate) use health::{AppendClass, CallKind};
pub use leader_epoch_cache::{EpochCheckpointError, EpochEntry, LeaderEpochCache};
pub use log::{Log, LogContext, LogDirState};
pub(crate) use mirror::MirrorConfig;
pub(crate) use parallel_syncs::{PendingSync, sync_in_parallel};
pub(crate) use partition_dir::read_leader_epoch;
pub use partition_dir::{PARTITION_METADATA, read_topic_id};
pub use read::{FetchDataInfo, ReadError, ReadRequest, StoredBatch};
pub(crate) use reader::{Fetched, LogSnapshot, Prefetched, ReadKind, Renewal, SnapshotError};
pub use reader::{Prefetch, PrefetchTarget, ReadPace};
pub use recovery_report::{OpenError, PageCache, RecoveryOptions, RecoveryReport, TornTail};
pub use retention::{DeletedSegments, DirSync};
pub use state::{SyncPoint, SyncScope};
pub use sync::SyncJob;
pub(crate) use tiers::{CopyLag, RemoteRange, Retention, SegmentUpload, UploadBacklog};
pub use transactions::{AbortedReader, AbortedTransaction};
pub use truncate::TruncateError;
pub(crate) use writer::DirectBuffers;
