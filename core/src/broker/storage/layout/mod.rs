//! The content of an open log directory: partition directories, their copies during a move, and checkpoint files.

pub(crate) mod checkpoints;
pub(crate) mod future_dir;
pub(crate) mod log_directory;
mod log_start_copy;
pub(crate) mod partition_dirs;
pub(crate) mod reconciled_loss;
pub(crate) mod stored_logs;
pub(crate) mod strays;
