//! Plans the places of replicas, for the commands, for new partitions and for the controller's balancer; pure.
//!
//! The goals have one order: replication factor, disk space, racks, bytes, writes, numbers of replicas, and then the preferred
//! leaders. No move for a later goal undoes an earlier one, so a constant load ends in an empty plan.
//!
//! The *fill* of a disk is the share of its replicas in the space that they can use. Other files and the reserve do not count.
#![forbid(unsafe_code)]
#![expect(
    clippy::indexing_slicing,
    reason = "brokers and partitions are positions in the planner's own vectors"
)]

mod balance;
mod cluster;
mod disks;
mod layout;
mod leaders;
mod pacing;
mod placement;
mod plan;
mod repair;
mod replication_factor;
mod report;
mod scale;

#[cfg(test)]
mod bytes_test;
#[cfg(test)]
mod plan_test;
#[cfg(test)]
mod replication_factor_test;
#[cfg(test)]
mod testing;

pub use cluster::{Broker, Cluster, Load, Nodes, Partition, Space};
pub use disks::{DiskMove, relieve_disks};
pub use pacing::Pacing;
pub use placement::Placer;
pub use plan::{Goals, Move, Obstacle, Plan, Reason, Totals, Unplaced, plan};
pub use replication_factor::{FactorError, plan_replication_factor};
pub use report::{DiskReport, LoadReport, ReplicaReport, TopicReport};
