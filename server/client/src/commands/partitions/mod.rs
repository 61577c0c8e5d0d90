//! The commands for single partitions: their records, their leaders, their health and their disks.

pub(super) mod delete_records;
pub(super) mod disks;
pub(super) mod elect_leaders;
pub(super) mod unhealthy;
