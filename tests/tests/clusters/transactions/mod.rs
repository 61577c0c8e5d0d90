//! Transactions on real processes.

mod bad_input;
mod commands;
mod index_files;
mod offsets;
