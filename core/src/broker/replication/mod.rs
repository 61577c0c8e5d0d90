//! The replicas that run on this node: opened as the metadata places them, fetched from their leaders, kept in ISRs.

pub(crate) mod alter_partition;
mod dormant;
pub(crate) mod durability_changes;
pub(crate) mod fetcher;
mod isr_joins;
mod load_queue;
mod loader;
pub(crate) mod moves;
pub(crate) mod partitions;
pub(crate) mod quota;
pub(crate) mod reconciler;
pub(crate) mod replica_state;

#[cfg(test)]
mod dormant_test;
#[cfg(test)]
mod durable_metadata_test;
#[cfg(test)]
mod follower_fetch_test;
#[cfg(test)]
mod reassignment_test;
#[cfg(test)]
pub(crate) mod replication_test;
