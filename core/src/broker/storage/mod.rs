//! The log directories of a node, and what keeps the files in them: locks, checkpoints, syncs, the write-ahead log,
//! retention, compaction and deletion.

pub(crate) mod broker_epoch_file;
pub(crate) mod checkpoints;
pub(crate) mod cold_reads;
pub mod directory_lock;
mod full_sync;
pub(crate) mod future_dir;
pub(crate) mod log_cleaner;
pub(crate) mod log_directory;
pub mod log_dirs;
pub(crate) mod log_maintenance;
pub(crate) mod log_removal;
pub mod meta_properties;
pub(crate) mod partition_dirs;
pub mod start;
pub(crate) mod syncer;
mod wal;

#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod lost_records_test;
#[cfg(test)]
mod missing_data_test;
#[cfg(test)]
mod wal_test;
