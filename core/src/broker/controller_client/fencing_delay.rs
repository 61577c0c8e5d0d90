//! Keeps a broker unfenced during its controlled shutdown, so that the members of its groups get NOT_COORDINATOR before their
//! connections close. Otherwise sarama ends its session, and so does franz-go if a JoinGroup waits on a new connection.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use crate::{
    broker::node::NodeContext,
    coordinator::group::partition_of_group,
    metadata::{image::Partition, internal_topics::CONSUMER_OFFSETS},
    runtime::Moment,
};

/// As long as Kafka's brokers stay, for one `broker.heartbeat.interval.ms`. With a third second, @platformatic/kafka uses up
/// its retries at this broker, and then fails without leaving its group.
const FENCING_DELAY: Duration = Duration::from_secs(2);

/// Longer than the default heartbeat intervals of both group protocols.
const MEMBER_HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(6);

#[derive(Default)]
pub(crate) struct FencingDelay {
    /// The time until which this broker counts as a coordinator of members, by their last heartbeat.
    has_members_until: AtomicU64,
}

impl FencingDelay {
    /// Records that this broker has accepted the heartbeat of a group member.
    pub(crate) fn record_member_heartbeat(&self, node: &NodeContext) {
        self.has_members_until.store(node.runtime.clock.now().plus(MEMBER_HEARTBEAT_AGE_MAX).0, Relaxed);
    }

    /// Records a JoinGroup like a heartbeat, if this broker coordinates the group. Joining members send no heartbeats.
    pub(crate) fn record_member_join(&self, node: &NodeContext, group: &str) {
        let image = node.image();
        let partition = partition_of_group(&image, group).and_then(|partition| image.partition(partition));
        if partition.is_some_and(|partition| partition.leader == node.id()) {
            self.record_member_heartbeat(node);
        }
    }

    /// True if a controlled shutdown that began at `requested` must not fence this broker yet.
    pub(super) fn applies(&self, node: &NodeContext, requested: Moment) -> bool {
        node.runtime.clock.now() < requested.plus(FENCING_DELAY)
            && requested < Moment(self.has_members_until.load(Relaxed))
            && can_groups_move(node)
    }
}

fn can_groups_move(node: &NodeContext) -> bool {
    let (image, own) = (node.image(), node.id());
    let has_successor = |partition: &Partition| {
        partition.replicas.contains(&own)
            && partition.isr.iter().any(|node| *node != own && image.is_active(*node))
    };
    image.topic(CONSUMER_OFFSETS).is_some_and(|topic| topic.partitions.iter().any(has_successor))
}
