//! The responses of both APIs.

use std::collections::BTreeMap;

use bytes::BufMut as _;
use quorate_protocol::{
    bodies::{
        ShareAcknowledgeResponse, ShareFetchResponse, StrBytes,
        share_acknowledge_response::{self, ShareAcknowledgeTopicResponse},
        share_fetch_response::{
            AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
        },
    },
    errors::ErrorCode,
    outgoing::{OutgoingFrame, TransferableRecords},
    primitives::Writer as _,
    topics::TopicRef,
};

use crate::{
    broker::share::fetch::FetchedShare,
    handler::partitions::CurrentLeaders,
    ids::PartitionId,
    partition::share::{AcknowledgeError, AcquiredRange},
};

/// The number of tagged fields of every struct.
const NO_TAGS: u32 = 0;

/// A ShareFetch response whose records stay in their files.
pub(super) struct FetchResponse {
    pub(super) body: ShareFetchResponse,
    /// The records of each partition of `body`.
    records: Vec<TransferableRecords>,
}

pub(super) fn acknowledge_response(
    acknowledged: &[(PartitionId, AcknowledgeError)],
    mut leaders: CurrentLeaders<'_>,
) -> ShareAcknowledgeResponse {
    let mut topics = Vec::new();
    for (topic, partitions) in by_topic(acknowledged.iter().copied()) {
        let partitions = partitions.into_iter().map(|(id, error)| {
            share_acknowledge_response::PartitionData::default()
                .with_partition_index(id.index)
                .with_error_code(error.code.0)
                .with_error_message(error.message.map(StrBytes::from_static_str))
                .with_current_leader(current_leader(&mut leaders, id, error.code))
        });
        topics.push(
            ShareAcknowledgeTopicResponse::default()
                .with_topic_id(topic)
                .with_partitions(partitions.collect()),
        );
    }
    ShareAcknowledgeResponse::default().with_responses(topics).with_node_endpoints(endpoints(leaders))
}

impl FetchResponse {
    pub(super) fn new(
        fetched: Vec<FetchedShare>,
        acknowledged: Vec<(PartitionId, AcknowledgeError)>,
        mut leaders: CurrentLeaders<'_>,
    ) -> Self {
        let mut partitions = BTreeMap::<PartitionId, (PartitionData, TransferableRecords)>::new();
        for FetchedShare { partition, error, acquired, records } in fetched {
            let data = PartitionData::default()
                .with_error_code(error.0)
                .with_current_leader(current_leader(&mut leaders, partition, error))
                .with_acquired_records(acquired.iter().map(acquired_records).collect());
            partitions.insert(partition, (data, records));
        }
        for (partition, error) in acknowledged {
            let (data, _) = partitions.entry(partition).or_default();
            data.acknowledge_error_code = error.code.0;
            data.acknowledge_error_message = error.message.map(StrBytes::from_static_str);
        }
        let (mut topics, mut all_records) = (Vec::new(), Vec::new());
        for (topic, partitions) in by_topic(partitions.into_iter()) {
            let partitions = partitions.into_iter().map(|(id, (data, records))| {
                all_records.push(records);
                data.with_partition_index(id.index)
            });
            topics.push(
                ShareFetchableTopicResponse::default()
                    .with_topic_id(topic)
                    .with_partitions(partitions.collect()),
            );
        }
        let body =
            ShareFetchResponse::default().with_responses(topics).with_node_endpoints(endpoints(leaders));
        Self { body, records: all_records }
    }

    /// Appends the body, which is the same in all versions.
    pub(super) fn encode(self, frame: &mut OutgoingFrame) {
        let (body, mut records, buffer) = (self.body, self.records.into_iter(), frame.buffer());
        buffer.put_i32(body.throttle_time_ms);
        buffer.put_i16(body.error_code);
        buffer.nullable_string(true, body.error_message.as_deref());
        buffer.put_i32(body.acquisition_lock_timeout_ms);
        buffer.count(true, Some(body.responses.len()));
        for topic in &body.responses {
            frame.buffer().uuid(topic.topic_id);
            frame.buffer().count(true, Some(topic.partitions.len()));
            for partition in &topic.partitions {
                encode_partition(frame, partition, records.next().unwrap_or_default());
            }
            frame.buffer().unsigned_varint(NO_TAGS);
        }
        let buffer = frame.buffer();
        buffer.count(true, Some(body.node_endpoints.len()));
        for endpoint in &body.node_endpoints {
            buffer.put_i32(endpoint.node_id);
            buffer.nullable_string(true, Some(&endpoint.host));
            buffer.put_i32(endpoint.port);
            buffer.nullable_string(true, endpoint.rack.as_deref());
            buffer.unsigned_varint(NO_TAGS);
        }
        buffer.unsigned_varint(NO_TAGS);
    }
}

fn encode_partition(frame: &mut OutgoingFrame, partition: &PartitionData, records: TransferableRecords) {
    let buffer = frame.buffer();
    buffer.put_i32(partition.partition_index);
    buffer.put_i16(partition.error_code);
    buffer.nullable_string(true, partition.error_message.as_deref());
    buffer.put_i16(partition.acknowledge_error_code);
    buffer.nullable_string(true, partition.acknowledge_error_message.as_deref());
    buffer.put_i32(partition.current_leader.leader_id);
    buffer.put_i32(partition.current_leader.leader_epoch);
    buffer.unsigned_varint(NO_TAGS);
    buffer.count(true, Some(records.len()));
    frame.push(records);
    let buffer = frame.buffer();
    buffer.count(true, Some(partition.acquired_records.len()));
    for acquired in &partition.acquired_records {
        buffer.put_i64(acquired.first_offset);
        buffer.put_i64(acquired.last_offset);
        buffer.put_i16(acquired.delivery_count);
        buffer.unsigned_varint(NO_TAGS);
    }
    buffer.unsigned_varint(NO_TAGS);
}

fn by_topic<T>(
    partitions: impl Iterator<Item = (PartitionId, T)>,
) -> BTreeMap<uuid::Uuid, Vec<(PartitionId, T)>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    partitions.for_each(|(id, value)| topics.entry(id.topic.0).or_default().push((id, value)));
    topics
}

fn acquired_records(acquired: &AcquiredRange) -> AcquiredRecords {
    AcquiredRecords::default()
        .with_first_offset(acquired.offsets.start)
        .with_last_offset(acquired.offsets.end - 1)
        .with_delivery_count(acquired.delivery_count)
}

/// The default is broker 0, so an unknown leader must be explicit where clients read the field.
fn current_leader(leaders: &mut CurrentLeaders<'_>, id: PartitionId, error: ErrorCode) -> LeaderIdAndEpoch {
    let (leader, epoch) = match leaders.for_error(&TopicRef::Id(id.topic), id.index, error) {
        Some(current) => (current.leader.0, current.epoch.0),
        None if matches!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH) => {
            (-1, -1)
        }
        None => return LeaderIdAndEpoch::default(),
    };
    LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch)
}

fn endpoints(leaders: CurrentLeaders<'_>) -> Vec<NodeEndpoint> {
    let endpoints = leaders.into_endpoints().into_iter().map(|endpoint| {
        NodeEndpoint::default()
            .with_node_id(endpoint.node.0)
            .with_host(StrBytes::from_string(endpoint.host))
            .with_port(endpoint.port.into())
            .with_rack(endpoint.rack.map(StrBytes::from_string))
    });
    endpoints.collect()
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use quorate_protocol::{apis::ApiKey, bodies};

    use super::*;

    #[test]
    fn a_response_with_separate_records_has_the_bytes_of_the_derived_codec() {
        let text = |text| Some(StrBytes::from_static_str(text));
        let partition = PartitionData::default()
            .with_partition_index(1)
            .with_error_code(2)
            .with_error_message(text("fetch"))
            .with_acknowledge_error_code(3)
            .with_acknowledge_error_message(text("acknowledge"))
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(4).with_leader_epoch(5))
            .with_records(Bytes::from_static(b"batches"))
            .with_acquired_records(vec![acquired_records(&AcquiredRange {
                offsets: 6..8,
                delivery_count: 9,
            })]);
        let topic = ShareFetchableTopicResponse::default()
            .with_topic_id(uuid::Uuid::max())
            .with_partitions(vec![partition.clone(), PartitionData::default()]);
        let body = ShareFetchResponse::default()
            .with_throttle_time_ms(10)
            .with_error_code(11)
            .with_acquisition_lock_timeout_ms(12)
            .with_responses(vec![topic])
            .with_node_endpoints(vec![
                NodeEndpoint::default().with_node_id(13).with_port(14).with_rack(text("a")),
            ]);
        for version in super::super::fetch::API.versions {
            let (mut frame, mut expected) = (OutgoingFrame::new(), BytesMut::new());
            FetchResponse { body: body.clone(), records: vec![partition.records.clone().into()] }
                .encode(&mut frame);
            bodies::encode(&mut expected, &body, ApiKey::SHARE_FETCH, version).unwrap();
            assert_eq!(frame.into_bytes().unwrap(), expected);
        }
    }
}
