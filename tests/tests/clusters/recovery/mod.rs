//! The runbooks of `docs/recovery.md`, and mistakes in them.

mod adoption;
mod backups;
mod etcd;
mod mistakes;
mod pause;
mod raft;
pub(crate) mod runbook;
pub(crate) mod steps;
mod without_volumes;
