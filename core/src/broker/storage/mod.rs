//! The log directories of a node, and what keeps the files in them: locks, checkpoints, syncs, retention and
//! compaction.

pub(crate) mod broker_epoch_file;
pub(crate) mod checkpoints;
pub mod directory_lock;
pub(crate) mod fd_exhaustion;
pub mod fsyncs;
pub(crate) mod log_cleaner;
pub mod log_dirs;
pub(crate) mod log_maintenance;
pub mod meta_properties;
pub(crate) mod partition_dirs;
pub(crate) mod syncer;

#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod missing_data_test;
