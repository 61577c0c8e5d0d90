//! Transactions on real processes.

mod bad_input;
mod commands;
pub(crate) mod copy_clients;
mod copy_job;
mod index_files;
mod kept_connections;
mod offsets;
mod read_committed;
