//! ListOffsets at the leaders of a source.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_protocol::{
    bodies::{
        ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    errors::ErrorCode,
};

use super::{client::SourceClient, error::SourceError, metadata::SourceMetadata};
use crate::ids::{LeaderEpoch, NodeId, Offset};

/// A broker serves a request on the thread of other connections.
const PARTITIONS_PER_REQUEST: usize = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetQuery {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The last stable offset.
    Stable,
    /// The leader's log end offset, which includes records that are acknowledged with `acks=1`.
    LogEnd,
    /// The first record from this time on, in ms since the Unix epoch. The offset is -1 if there is none.
    Time(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListedOffset {
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
}

type Listed = BTreeMap<(String, i32), Result<ListedOffset, SourceError>>;

/// The topic, the index and the leader epoch of a partition.
type Led<'a> = (&'a str, i32, LeaderEpoch);

impl SourceClient {
    /// Returns a result for each of `partitions`. Their leaders are those of `metadata`, and must have its epochs.
    pub(crate) async fn list_offsets(
        &self,
        metadata: &SourceMetadata,
        partitions: &[(String, i32)],
        query: OffsetQuery,
    ) -> Listed {
        let (mut listed, mut led) = (Listed::new(), BTreeMap::<NodeId, Vec<Led<'_>>>::new());
        for (topic, index) in partitions {
            let error = match (metadata.partition(topic, *index), metadata.topics.get(topic)) {
                (Some(partition), _) => {
                    if let Some(leader) = partition.leader {
                        led.entry(leader).or_default().push((topic, *index, partition.leader_epoch));
                    }
                    ErrorCode::LEADER_NOT_AVAILABLE
                }
                (None, Some(topic)) if !topic.error.is_none() => topic.error,
                (None, _) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            };
            listed.insert((topic.clone(), *index), Err(SourceError::Code(error)));
        }
        let mut requests = Vec::new();
        for (leader, partitions) in led {
            requests.push(self.list_at(leader, partitions, query));
        }
        listed.extend(join_all(requests).await.into_iter().flatten());
        listed
    }

    async fn list_at(&self, leader: NodeId, mut partitions: Vec<Led<'_>>, query: OffsetQuery) -> Listed {
        // A broker rejects a partition that a request has twice.
        partitions.sort_unstable();
        partitions.dedup();
        let mut listed = Listed::new();
        let result = self.request_offsets(leader, &partitions, query, &mut listed).await;
        let missing = result.err().unwrap_or(SourceError::Code(ErrorCode::UNKNOWN_SERVER_ERROR));
        let keys = partitions.into_iter().map(|(topic, index, _)| (topic.to_owned(), index));
        keys.map(|key| listed.remove_entry(&key).unwrap_or_else(|| (key, Err(missing.clone())))).collect()
    }

    async fn request_offsets(
        &self,
        leader: NodeId,
        partitions: &[Led<'_>],
        query: OffsetQuery,
        listed: &mut Listed,
    ) -> Result<(), SourceError> {
        let client = self.broker(leader).await?;
        for partitions in partitions.chunks(PARTITIONS_PER_REQUEST) {
            for topic in self.call(&client, &request(partitions, query)).await?.topics {
                let is_requested = |index| {
                    partitions
                        .binary_search_by(|led| (led.0, led.1).cmp(&(topic.name.as_str(), index)))
                        .is_ok()
                };
                for found in topic.partitions.iter().filter(|found| is_requested(found.partition_index)) {
                    let (offset, leader_epoch) = (Offset(found.offset), LeaderEpoch(found.leader_epoch));
                    let result = match ErrorCode(found.error_code) {
                        ErrorCode::NONE => Ok(ListedOffset { offset, leader_epoch }),
                        error => Err(SourceError::Code(error)),
                    };
                    listed.insert((topic.name.to_string(), found.partition_index), result);
                }
            }
        }
        Ok(())
    }
}

fn request(partitions: &[Led<'_>], query: OffsetQuery) -> ListOffsetsRequest {
    const CONSUMER: i32 = -1;
    const DEBUGGING_REPLICA: i32 = -2;
    let (replica, isolation, timestamp) = match query {
        OffsetQuery::Earliest => (CONSUMER, 0, -2),
        OffsetQuery::Latest => (CONSUMER, 0, -1),
        OffsetQuery::Stable => (CONSUMER, 1, -1),
        OffsetQuery::LogEnd => (DEBUGGING_REPLICA, 0, -1),
        OffsetQuery::Time(ms) => (CONSUMER, 0, ms.max(0)),
    };
    let partition = |(_, index, epoch): &Led<'_>| {
        ListOffsetsPartition::default()
            .with_partition_index(*index)
            .with_current_leader_epoch(epoch.0)
            .with_timestamp(timestamp)
    };
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|partitions| {
        ListOffsetsTopic::default()
            .with_name(topic_name(partitions.first().map_or("", |first| first.0)))
            .with_partitions(partitions.iter().map(partition).collect())
    });
    ListOffsetsRequest::default()
        .with_replica_id(replica.into())
        .with_isolation_level(isolation)
        .with_topics(topics.collect())
}
