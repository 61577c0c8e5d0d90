//! The responses of both APIs.

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{
        ShareAcknowledgeResponse, ShareFetchResponse, StrBytes,
        share_acknowledge_response::{self, ShareAcknowledgeTopicResponse},
        share_fetch_response::{
            AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
        },
    },
    errors::ErrorCode,
    outgoing::TransferableRecords,
    topics::TopicRef,
};

use crate::{
    broker::share::fetch::FetchedShare,
    handler::partitions::CurrentLeaders,
    ids::PartitionId,
    partition::share::{AcknowledgeError, AcquiredRange},
};

/// A ShareFetch response whose records stay in their files.
pub(super) struct FetchResponse {
    pub(super) body: ShareFetchResponse,
    /// The records of each partition of `body`.
    pub(super) records: Vec<TransferableRecords>,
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
