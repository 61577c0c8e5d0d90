//! The files that bind directories to one process, node and cluster, and their validation at start-up.

pub mod backend_dirs;
pub(crate) mod broker_epoch_file;
mod dir_generation;
pub mod directory_lock;
pub(super) mod disk_check;
pub mod generation_file;
pub mod log_dirs;
pub mod meta_properties;
pub(crate) mod observer_file;
pub(crate) mod offline_epochs;
pub(crate) mod superseded;
