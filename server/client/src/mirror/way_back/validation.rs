//! Finds out whether a new leader in this cluster still has the records that a return has read, as a consumer does (KIP-320).
//!
//! After an unclean election, producers may have written other records to the same offsets.

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{
        OffsetForLeaderEpochRequest,
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        topic_name,
    },
    errors::ErrorCode,
};

use super::{chunk::Chunk, cursor::Cursor, side::Side};
use crate::{
    cluster::{AttemptError, REQUEST_TIMEOUT},
    offsets::{PARTITIONS_PER_REQUEST, TopicPartition},
};

/// A leader epoch, and the end of its batches.
type EpochEnd = (i32, i64);

/// The fetch position in a partition of this cluster, with the leader that has validated it.
#[derive(Debug, Default)]
pub(super) struct ReadPosition {
    /// This leader has all those records.
    leader_epoch: Option<i32>,
    last_read: Option<EpochEnd>,
}

impl ReadPosition {
    pub(super) fn leader_epoch(&self) -> i64 {
        self.leader_epoch.map_or(-1, i64::from)
    }

    /// `chunk` is from the leader of [`ReadPosition::leader_epoch`].
    pub(super) fn extend(&mut self, chunk: &Chunk) {
        self.last_read = self.last_read.max(chunk.leader_epoch.map(|epoch| (epoch.0, chunk.end)));
    }

    /// `found` is the leader's end of the epoch that was last read. Returns whether it is known to have all records.
    pub(super) fn follow(&mut self, leader_epoch: i32, found: EpochEnd) -> bool {
        let is_same = self.leader_epoch.replace(leader_epoch) == Some(leader_epoch);
        self.last_read =
            self.last_read.filter(|(epoch, end)| is_same || (found.0 == *epoch && found.1 >= *end));
        is_same || self.last_read.is_some()
    }
}

/// Confirms the described leaders, and rewinds the cursor of each that may lack records. Returns whether all cursors are unchanged.
pub(super) async fn follow_leaders(
    ours: &mut Side<'_>,
    cursors: &mut BTreeMap<TopicPartition, Cursor>,
) -> Result<bool, AttemptError> {
    let mut queries = Vec::new();
    for (partition @ (name, index), Cursor { read: position, .. }) in &*cursors {
        let current =
            ours.topic(name).and_then(|topic| topic.partition(*index)).map_or(-1, |found| found.epoch);
        // A deposed leader lacks the later records.
        if position.leader_epoch > Some(current) {
            return Err(AttemptError::new(ErrorCode::FENCED_LEADER_EPOCH, &ours.subject(partition), None));
        }
        let query = OffsetForLeaderPartition::default()
            .with_partition(*index)
            .with_current_leader_epoch(current)
            .with_leader_epoch(position.last_read.map_or(current, |(epoch, _)| epoch));
        queries.push((partition.clone(), query));
    }
    let found = epoch_ends(ours, queries.clone()).await?;
    let mut is_unchanged = true;
    for (cursor, (partition, query)) in cursors.values_mut().zip(queries) {
        let end = found.get(&partition).copied().unwrap_or((-1, -1));
        if !cursor.read.follow(query.current_leader_epoch, end) {
            cursor.rewind();
            is_unchanged = false;
        }
    }
    Ok(is_unchanged)
}

async fn epoch_ends(
    ours: &mut Side<'_>,
    queries: Vec<(TopicPartition, OffsetForLeaderPartition)>,
) -> Result<BTreeMap<TopicPartition, EpochEnd>, AttemptError> {
    let mut ends = BTreeMap::new();
    for (client, led) in ours.by_leader(queries).await? {
        for led in led.chunks(PARTITIONS_PER_REQUEST) {
            let topics = led.chunk_by(|one, next| one.0.0 == next.0.0).map(|led| {
                OffsetForLeaderTopic::default()
                    .with_topic(topic_name(led.first().map_or("", |((name, _), _)| name)))
                    .with_partitions(led.iter().map(|(_, query)| query.clone()).collect())
            });
            let request = OffsetForLeaderEpochRequest::default().with_topics(topics.collect());
            let response =
                ours.cluster.check_result(&client, client.call(&request, REQUEST_TIMEOUT).await)?;
            for topic in response.topics {
                for found in topic.partitions {
                    let partition = (topic.topic.to_string(), found.partition);
                    AttemptError::check(ErrorCode(found.error_code), &ours.subject(&partition), None)?;
                    ends.insert(partition, (found.leader_epoch, found.end_offset));
                }
            }
        }
    }
    Ok(ends)
}
