//! A simulation of the backend on a model of etcd, in one thread with simulated time: random faults from a seed, an
//! oracle that checks the invariants, and planted bugs that it must find. [`comparison`] compares the model with a real
//! etcd.

#[cfg(test)]
mod cluster;
pub mod comparison;
#[cfg(test)]
mod failover;
mod link;
#[cfg_attr(not(test), expect(dead_code, reason = "only the simulation injects faults"))]
mod model;
#[cfg(test)]
mod oracle;
#[cfg(test)]
mod ownership_test;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod tests;
