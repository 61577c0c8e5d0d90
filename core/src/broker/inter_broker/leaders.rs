//! Follows the leaders of partitions in the image, so that no request waits for a broker that has lost its leadership.

use std::time::Duration;

use crate::{
    broker::{node::NodeContext, storage::layout::checkpoints::PartitionName},
    ids::{BrokerEpoch, NodeId},
    metadata::Image,
    runtime::Backoff,
};

/// The pause after the second failure at one leader. A new leader needs about as long to apply its election.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// A request waits for changes of the image after this time. Most end before, and so take no lock of the whole node.
const WATCH_DELAY: Duration = Duration::from_millis(20);

/// The process that leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leader {
    /// [`NodeId::NONE`] while the partition is offline.
    pub(crate) broker: NodeId,
    broker_epoch: BrokerEpoch,
}

impl Leader {
    /// `None` if the partition does not exist.
    pub(crate) fn of(image: &Image, (topic, index): &PartitionName) -> Option<Self> {
        let broker = image.topic(topic)?.partition(*index)?.leader;
        Some(Self { broker, broker_epoch: image.broker_epoch(broker) })
    }

    /// Runs `request` after the pause for the earlier `failures`. Returns `None` when one of the partitions has another
    /// leader or is deleted. For offline partitions it only waits for that.
    pub(crate) async fn attempt<T>(
        self,
        node: &NodeContext,
        partitions: &[PartitionName],
        failures: u32,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        let request = async {
            // The first failure is often that of a straggler, or of an idle connection that was closed.
            if let Some(failures) = failures.checked_sub(2) {
                node.runtime
                    .clock
                    .sleep(Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX).after(failures))
                    .await;
            }
            request.await
        };
        let has_moved =
            |image: &Image| partitions.iter().any(|partition| Self::of(image, partition) != Some(self));
        let moved = async {
            if self.broker != NodeId::NONE && !has_moved(&node.image()) {
                node.runtime.clock.sleep(WATCH_DELAY).await;
            }
            // The node holds the sender.
            let _ = node.applied().wait_for(|_| has_moved(&node.image())).await;
        };
        tokio::select! { biased;
            () = moved => None,
            response = request, if self.broker != NodeId::NONE => Some(response),
        }
    }
}
