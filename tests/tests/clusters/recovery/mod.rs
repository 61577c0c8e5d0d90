//! The runbooks of `docs/recovery.md`, and mistakes in them.
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod adoption;
mod backups;
mod etcd;
mod pause;
mod raft;
mod runbook;
mod steps;
