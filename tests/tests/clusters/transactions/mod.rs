//! Transactions on real processes.

mod commands;
