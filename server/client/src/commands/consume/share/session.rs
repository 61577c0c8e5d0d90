//! A share session with one leader. The member holds records only between a fetch and its acknowledgement.

use std::collections::BTreeSet;

use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        ShareAcknowledgeRequest, ShareFetchRequest,
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
        share_fetch_response::{AcquiredRecords, PartitionData},
        text,
    },
    client::Client,
    errors::ErrorCode,
};

use crate::{
    cluster::{AttemptError, CONNECT_TIMEOUT, ClusterClient, REQUEST_TIMEOUT},
    groups::{check_share, share_member::ShareMember},
};

/// The limit of a response. A larger first batch is returned whole.
const MAX_BYTES: i32 = 4 << 20;
/// The acquire mode that does not exceed MaxRecords (KIP-1206).
const RECORD_LIMIT: i8 = 1;
pub(super) const ACCEPT: i8 = 1;
pub(super) const RENEW: i8 = 4;
/// The first version of ShareAcknowledge with [`RENEW`] (KIP-1222).
const RENEW_VERSION: i16 = 2;
const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;

pub(super) struct Session {
    client: Client,
    topic: TopicId,
    partitions: BTreeSet<i32>,
    /// The epoch of the next request.
    epoch: i32,
    /// A quota may have emptied the last response.
    pub(super) is_throttled: bool,
}

impl Session {
    /// The first fetch opens it, and replaces the member's previous one.
    pub(super) fn new(client: Client, topic: TopicId, partitions: BTreeSet<i32>) -> Self {
        Self { client, topic, partitions, epoch: OPEN_EPOCH, is_throttled: false }
    }

    pub(super) fn has(&self, client: &Client, partitions: &BTreeSet<i32>) -> bool {
        self.client.is_same_connection(client) && self.partitions == *partitions
    }

    /// Acquires at most `max_records`. Kafka 4.1 exceeds them up to the end of a batch.
    pub(super) async fn fetch(
        &mut self,
        cluster: &mut ClusterClient,
        member: &ShareMember,
        max_records: i32,
        max_wait_ms: i32,
    ) -> Result<Vec<PartitionData>, AttemptError> {
        let added = self.partitions.iter().filter(|_| self.epoch == OPEN_EPOCH);
        let topics = self.topics(added.map(|index| (*index, Vec::new())));
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(&member.group)))
            .with_member_id(Some(text(&member.id)))
            .with_share_session_epoch(self.next_epoch())
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(MAX_BYTES)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(RECORD_LIMIT)
            .with_topics(topics);
        let response =
            cluster.check_result(&self.client, self.client.call(&request, REQUEST_TIMEOUT).await)?;
        check_share(ErrorCode(response.error_code), &member.group, response.error_message.as_deref())?;
        self.is_throttled = response.throttle_time_ms > 0;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    /// Accepts or renews the acquired records below the position of each partition. A leader that cannot renew gets no request.
    pub(super) async fn acknowledge(
        &mut self,
        cluster: &mut ClusterClient,
        member: &ShareMember,
        positions: &[(&PartitionData, i64)],
        kind: i8,
    ) -> Result<(), AttemptError> {
        let partitions = positions.iter().map(|(data, position)| {
            (data.partition_index, batches_below(&data.acquired_records, *position, kind))
        });
        let topics = self.topics(partitions.filter(|(_, batches)| !batches.is_empty()));
        let can_renew = self.client.version(ApiKey::SHARE_ACKNOWLEDGE) >= Some(RENEW_VERSION);
        if topics.is_empty() || (kind == RENEW && !can_renew) {
            return Ok(());
        }
        let request =
            acknowledgement(member, self.next_epoch()).with_is_renew_ack(kind == RENEW).with_topics(topics);
        let response =
            cluster.check_result(&self.client, self.client.call(&request, REQUEST_TIMEOUT).await)?;
        check_share(ErrorCode(response.error_code), &member.group, response.error_message.as_deref())?;
        response.responses.iter().flat_map(|topic| &topic.partitions).try_for_each(|result| {
            check_share(ErrorCode(result.error_code), &member.group, result.error_message.as_deref())
        })
    }

    /// Releases all records of the member. If the request fails, the end of the connection or of the locks does that.
    pub(super) async fn close(self, member: &ShareMember) {
        if self.epoch != OPEN_EPOCH {
            drop(self.client.call(&acknowledgement(member, CLOSE_EPOCH), CONNECT_TIMEOUT).await);
        }
    }

    fn next_epoch(&mut self) -> i32 {
        let epoch = self.epoch;
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        epoch
    }

    fn topics(&self, partitions: impl Iterator<Item = (i32, Vec<AcknowledgementBatch>)>) -> Vec<FetchTopic> {
        let partitions = Vec::from_iter(partitions.map(|(index, batches)| {
            FetchPartition::default().with_partition_index(index).with_acknowledgement_batches(batches)
        }));
        let topic = FetchTopic::default().with_topic_id(self.topic.0).with_partitions(partitions);
        Vec::from_iter(Some(topic).filter(|topic| !topic.partitions.is_empty()))
    }
}

fn acknowledgement(member: &ShareMember, epoch: i32) -> ShareAcknowledgeRequest {
    ShareAcknowledgeRequest::default()
        .with_group_id(Some(text(&member.group)))
        .with_member_id(Some(text(&member.id)))
        .with_share_session_epoch(epoch)
}

/// Offsets without a record are accepted with their neighbours, which finishes them as the type GAP would.
fn batches_below(acquired: &[AcquiredRecords], position: i64, kind: i8) -> Vec<AcknowledgementBatch> {
    let printed = acquired.iter().filter(|range| range.first_offset < position).map(|range| {
        AcknowledgementBatch::default()
            .with_first_offset(range.first_offset)
            .with_last_offset(range.last_offset.min(position - 1))
            .with_acknowledge_types(vec![kind])
    });
    printed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_acquired_offsets_below_the_position_are_accepted() {
        let acquired = [(2, 4), (8, 9)]
            .map(|(first, last)| AcquiredRecords::default().with_first_offset(first).with_last_offset(last));
        for (position, expected) in
            [(0, &[][..]), (2, &[]), (4, &[(2, 3)]), (8, &[(2, 4)]), (i64::MAX, &[(2, 4), (8, 9)])]
        {
            let batches = batches_below(&acquired, position, ACCEPT);
            let ranges = Vec::from_iter(batches.iter().map(|batch| (batch.first_offset, batch.last_offset)));
            assert_eq!(ranges, expected, "{position}");
        }
    }
}
