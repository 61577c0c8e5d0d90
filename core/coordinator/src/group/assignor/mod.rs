//! Server-side assignors: they distribute the partitions of the subscribed topics among the members of a consumer group.
//!
//! The result depends on the arguments alone, so that it is the same after a failover.

mod input;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::BTreeSet;

pub use input::{Subscriber, Topics};
use quorate_consensus::ids::PartitionId;

/// An assignor, by the name that clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the number of partitions of the members over all topics, and moves as few as possible.
    Uniform,
    /// Gives each member adjacent partitions of each topic. Topics with equal numbers of partitions are assigned alike, so
    /// that they can be joined by key.
    Range,
}

impl Assignor {
    /// All assignors. The first is the default.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Returns the partitions of each subscriber. Every partition with a subscriber is assigned once.
    #[must_use]
    pub fn assign(self, topics: &Topics, subscribers: &[Subscriber<'_>]) -> Vec<BTreeSet<PartitionId>> {
        match self {
            Self::Uniform => uniform::assign(topics, subscribers),
            Self::Range => range::assign(topics, subscribers),
        }
    }
}
