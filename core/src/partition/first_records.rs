//! The partitions whose leader is on this node and has records, none of which is committed.
//!
//! Only these can have a dormant follower in the ISR that lacks records: with a high watermark above 0, every member has
//! a directory. Fetch sessions announce them to followers.

use std::collections::BTreeMap;

use super::follower_contacts::FollowerContacts;
use crate::{ids::PartitionId, runtime::watch};

/// Replicas add and remove their partitions, and fetch sessions watch for additions.
#[derive(Default)]
pub struct FirstRecords {
    uncommitted: watch::Sender<Uncommitted>,
    /// The lag of dormant followers begins with these.
    pub contacts: FollowerContacts,
}

/// The partitions, numbered in the order of their addition.
#[derive(Default)]
pub struct Uncommitted {
    partitions: BTreeMap<u64, PartitionId>,
    numbers: BTreeMap<PartitionId, u64>,
    next_number: u64,
}

impl FirstRecords {
    /// Adds or removes a partition.
    pub fn set(&self, partition: PartitionId, is_uncommitted: bool) {
        self.uncommitted.send_if_modified(|all| {
            if let Some(number) = all.numbers.remove(&partition) {
                all.partitions.remove(&number);
            }
            if is_uncommitted {
                all.numbers.insert(partition, all.next_number);
                all.partitions.insert(all.next_number, partition);
                all.next_number += 1;
            }
            is_uncommitted
        });
    }

    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Uncommitted> {
        self.uncommitted.subscribe()
    }
}

impl Uncommitted {
    /// Returns the partitions with this number or a higher one.
    pub fn since(&self, number: u64) -> impl Iterator<Item = PartitionId> {
        self.partitions.range(number..).map(|(_, partition)| *partition)
    }

    #[must_use]
    pub fn next_number(&self) -> u64 {
        self.next_number
    }
}
