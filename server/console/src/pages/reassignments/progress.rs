//! Estimates the progress of a reassignment from the sizes of its replicas.

use std::collections::BTreeMap;

use quorate_client::{PartitionDescription, reassign::Move};

/// A reassignment that is listed has not completed, even if the sizes are equal.
const FRACTION_MAX: f64 = 0.99;

/// Summed over the new replicas.
pub(super) struct Progress {
    pub(super) copied_bytes: u64,
    pub(super) total_bytes: u64,
}

impl Progress {
    /// `None` without the size of the leader's log.
    pub(super) fn of(
        one: &Move,
        partition: &PartitionDescription,
        sizes: &BTreeMap<i32, u64>,
    ) -> Option<Self> {
        let log_bytes = *sizes.get(&partition.leader)?;
        // Each replica compacts and deletes its segments on its own, so a complete one may have another size.
        let copied = |node| match sizes.get(node) {
            _ if partition.isr.contains(node) => log_bytes,
            size => size.map_or(0, |size| log_bytes.min(*size)),
        };
        Some(Self {
            copied_bytes: one.adding().map(copied).sum(),
            total_bytes: log_bytes * one.adding().count() as u64,
        })
    }

    pub(super) fn fraction(&self) -> f64 {
        (self.copied_bytes as f64 / self.total_bytes.max(1) as f64).min(FRACTION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fraction(isr: &[i32], sizes: &[(i32, u64)]) -> Option<f64> {
        let one = Move { topic: "t".to_owned(), index: 0, from: vec![1, 2], to: vec![2, 3, 4] };
        let (replicas, isr, offline) = (vec![2, 3, 4, 1], isr.to_vec(), Vec::new());
        let partition = PartitionDescription {
            index: 0,
            leader: 1,
            lacks_listener: false,
            epoch: 0,
            replicas,
            isr,
            offline,
        };
        Progress::of(&one, &partition, &sizes.iter().copied().collect()).map(|progress| progress.fraction())
    }

    #[test]
    fn only_new_replicas_count_and_each_at_most_as_the_leader() {
        assert_eq!(fraction(&[1, 2], &[(1, 100), (2, 100), (3, 50)]), Some(0.25));
        assert_eq!(fraction(&[1, 2], &[(1, 100), (3, 500)]), Some(0.5));
        assert_eq!(fraction(&[1, 3], &[(1, 100), (3, 10), (4, 50)]), Some(0.75));
        assert_eq!(fraction(&[1], &[(1, 100), (3, 100), (4, 100)]), Some(FRACTION_MAX));
        assert_eq!(fraction(&[1], &[(1, 0)]), Some(0.0));
        assert_eq!(fraction(&[1], &[(3, 50)]), None);
    }
}
