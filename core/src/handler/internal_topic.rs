//! The topics in which coordinators keep their state. The leader of a partition is the coordinator of its keys.

use quorate_protocol::errors::ErrorCode;

use crate::{
    broker::Broker,
    metadata::{
        Image,
        image::Topic,
        internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE},
        version,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InternalTopic {
    Offsets,
    Transactions,
    ShareState,
}

impl InternalTopic {
    pub(super) fn named(name: &str) -> Option<Self> {
        [Self::Offsets, Self::Transactions, Self::ShareState].into_iter().find(|topic| topic.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Offsets => CONSUMER_OFFSETS,
            Self::Transactions => TRANSACTION_STATE,
            Self::ShareState => SHARE_GROUP_STATE,
        }
    }

    pub(super) fn find(self, image: &Image) -> Option<&Topic> {
        Some(match self {
            Self::Offsets => image.topic(CONSUMER_OFFSETS)?,
            Self::Transactions => image.topic(TRANSACTION_STATE)?,
            Self::ShareState => image.topic(SHARE_GROUP_STATE)?,
        })
    }

    /// False during an upgrade from a release without the topic's coordinator.
    pub(super) fn is_enabled(self, image: &Image) -> bool {
        match self {
            Self::Offsets => true,
            Self::Transactions => version::has_transactions(image),
            Self::ShareState => version::has_share_groups(image),
        }
    }

    /// Concatenates the lists of all partitions that this broker leads.
    pub(super) async fn list_led_partitions<T, F: Future<Output = Result<Vec<T>, ErrorCode>>>(
        self,
        broker: &Broker,
        list_partition: impl Fn(i32) -> F,
    ) -> Result<Vec<T>, ErrorCode> {
        if !broker.is_image_loaded() {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let mut listed = Vec::new();
        for index in self.led_partitions(broker) {
            match list_partition(index).await {
                Ok(found) => listed.extend(found),
                // The coordinator waits for a confirmation of its leadership.
                Err(ErrorCode::NOT_COORDINATOR) if self.led_partitions(broker).contains(&index) => {
                    return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
                }
                // Another node has become the leader, and lists the partition.
                Err(ErrorCode::NOT_COORDINATOR) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    fn led_partitions(self, broker: &Broker) -> Vec<i32> {
        let image = broker.image_arc();
        let partitions = self.find(&image).into_iter().flat_map(|topic| (0..).zip(&topic.partitions));
        partitions
            .filter(|(_, partition)| partition.leader == broker.node())
            .map(|(index, _)| index)
            .collect()
    }
}
