//! Simulated disks and networks: a disk that loses unsynced data, and a network with cut links. Their random choices
//! come from a seed and their delays from a [`Clock`](super::Clock), so that a run can be replayed.

mod content;
mod digest;
mod disk;
#[cfg(test)]
mod disk_test;
mod faults;
mod names;
mod network;
#[cfg(test)]
mod network_test;

pub use disk::SimulatedDisk;
pub use faults::{Crash, Fault};
pub use network::SimulatedNetwork;
