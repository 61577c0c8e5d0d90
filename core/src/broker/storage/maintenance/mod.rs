//! The background tasks of the log directories: checkpoints, retention, compaction and deletion.

pub(super) mod file_deletion;
pub(super) mod local_retention;
pub(crate) mod log_cleaner;
pub(crate) mod log_maintenance;
pub(crate) mod log_removal;
