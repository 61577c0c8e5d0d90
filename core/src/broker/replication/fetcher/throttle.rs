//! The follower's side of replication quotas. While its quota is exceeded, the fetcher marks the throttled partitions in
//! its session, and the leader withholds their records. Only the leader can exempt a follower that is about to join the ISR.

use quorate_protocol::{fetch_response::FetchResponse, topics::TopicRef};

use super::session::FetchSessionHandler;
use crate::{
    broker::replication::Replication,
    ids::{LogIndex, PartitionId},
};

#[derive(Default)]
pub(super) struct FollowerThrottle {
    /// The image by which the partitions were marked; `None` if none is marked.
    marked_at: Option<LogIndex>,
}

impl FollowerThrottle {
    pub(super) fn has_marks(&self) -> bool {
        self.marked_at.is_some()
    }

    /// Counts the records of a response, and updates the marks. While there are any, one arrives every
    /// `replica.fetch.wait.max.ms`.
    pub(super) fn update(
        &mut self,
        replication: &Replication,
        session: &mut FetchSessionHandler,
        response: &FetchResponse,
    ) {
        let quota = &replication.follower_quota;
        let applies = |id| quota.applies(&replication.node, id, replication.node.id());
        let mut bytes = 0;
        for fetched in response.partitions.iter().filter(|fetched| !fetched.records.is_empty()) {
            if let TopicRef::Id(topic) = fetched.topic
                && applies(PartitionId { topic, index: fetched.index })
            {
                bytes += fetched.records.len();
            }
        }
        if bytes == 0 && self.marked_at.is_none() {
            return;
        }
        quota.record(&replication.node, bytes);
        let is_exceeded = quota.is_exceeded(&replication.node);
        let marked_at = is_exceeded.then(|| replication.node.image().index);
        // Records in spite of the marks may be those of a partition that is new in the session.
        if std::mem::replace(&mut self.marked_at, marked_at) != marked_at || (is_exceeded && bytes > 0) {
            session.set_throttled(|id| is_exceeded && applies(id));
        }
    }
}
