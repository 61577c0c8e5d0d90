//! The logs that wait to be loaded, the most urgent first.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{ids::PartitionId, partition::settings::Settings, runtime::Moment};

/// The request to load the log of a replica.
pub(super) struct Load {
    pub(super) partition: PartitionId,
    pub(super) topic: Arc<str>,
    pub(super) settings: Arc<Settings>,
    /// The first attempt that a read error has ended.
    pub(super) unreadable_since: Option<Moment>,
}

impl Load {
    pub(super) fn new(partition: PartitionId, topic: Arc<str>, settings: Arc<Settings>) -> Self {
        Self { partition, topic, settings, unreadable_since: None }
    }
}

/// In descending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// A request needs the replica.
    Requested,
    /// No other node leads the partition.
    Leader,
    Follower,
}

pub(super) struct LoadQueue {
    loads: Mutex<BTreeMap<(Priority, PartitionId), Load>>,
    /// One permit for each load.
    queued: Semaphore,
}

impl Default for LoadQueue {
    fn default() -> Self {
        Self { loads: Mutex::default(), queued: Semaphore::new(0) }
    }
}

impl LoadQueue {
    /// Adds a partition that is not in the queue.
    pub(super) fn push(&self, priority: Priority, load: Load) {
        self.loads.lock().insert((priority, load.partition), load);
        self.queued.add_permits(1);
    }

    /// Raises a partition to [`Priority::Requested`] if it is in the queue.
    pub(super) fn prioritize(&self, partition: PartitionId) {
        let mut loads = self.loads.lock();
        let mut lower = [Priority::Leader, Priority::Follower].into_iter();
        if let Some(load) = lower.find_map(|priority| loads.remove(&(priority, partition))) {
            loads.insert((Priority::Requested, partition), load);
        }
    }

    /// Waits for the most urgent load and removes it. Cancel safe.
    pub(super) async fn next(&self) -> Option<Load> {
        self.queued.acquire().await.ok()?.forget();
        self.loads.lock().pop_first().map(|(_, load)| load)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TopicId;

    #[tokio::test]
    async fn requested_partitions_are_loaded_first_then_those_without_another_leader() {
        let queue = LoadQueue::default();
        let id = |index| PartitionId { topic: TopicId(uuid::Uuid::nil()), index };
        for (index, priority) in (0..).zip([Priority::Follower, Priority::Leader, Priority::Follower]) {
            queue.push(priority, Load::new(id(index), "orders".into(), Arc::default()));
        }
        queue.prioritize(id(2));
        queue.prioritize(id(9));
        for index in [2, 1, 0] {
            assert_eq!(queue.next().await.unwrap().partition, id(index));
        }
    }
}
