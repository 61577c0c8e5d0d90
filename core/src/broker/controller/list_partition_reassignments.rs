//! ListPartitionReassignments (KIP-455), forwarded to the active controller.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, WithNulls as _,
        list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment},
        text, topic_name,
    },
    errors::ErrorCode,
    tags::TAG_BALANCER,
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
};
use crate::{
    controller::RequestError,
    ids::{NodeId, PartitionId},
    metadata::Image,
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::LIST_PARTITION_REASSIGNMENTS,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<ListPartitionReassignmentsRequest>(),
};

impl Forwarded for ListPartitionReassignmentsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let mut body = ListPartitionReassignmentsResponse::with_nulls();
        // A deposed controller would omit new reassignments, and tools would take them for complete.
        if !client.is_active_controller().await {
            let code = ErrorCode::NOT_CONTROLLER.0;
            return ControllerResponse { body: body.with_error_code(code), index: None };
        }
        let image = client.context.server.node.image_arc();
        if request.unknown_tagged_fields.contains_key(&TAG_BALANCER) {
            let status = client.context.server.balancer_status();
            body.unknown_tagged_fields
                .extend(status.map(|status| (TAG_BALANCER, status.encode_to_vec().into())));
        }
        let mut topics: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
        for (topic, partition) in requested(&image, request).into_iter().filter_map(|id| describe(&image, id))
        {
            topics.entry(topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            OngoingTopicReassignment::default().with_name(topic_name(name)).with_partitions(partitions)
        });
        ControllerResponse { body: body.with_topics(topics.collect()), index: Some(image.index) }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let topics = self.topics.iter().flatten().map(|topic| {
            let partition =
                |index: &i32| OngoingPartitionReassignment::default().with_partition_index(*index);
            OngoingTopicReassignment::default()
                .with_name(topic.name.clone())
                .with_partitions(topic.partition_indexes.iter().map(partition).collect())
        });
        ListPartitionReassignmentsResponse::default()
            .with_topics(topics.collect())
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)))
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}

/// Unknown topics and partitions are no errors, as in Kafka.
fn requested(image: &Image, request: &ListPartitionReassignmentsRequest) -> BTreeSet<PartitionId> {
    let Some(topics) = &request.topics else { return image.reassignments.keys().copied().collect() };
    let known =
        topics.iter().filter_map(|topic| Some((image.topic(&topic.name)?.id, &topic.partition_indexes)));
    known
        .flat_map(|(topic, indexes)| indexes.iter().map(move |&index| PartitionId { topic, index }))
        .collect()
}

fn describe(image: &Image, id: PartitionId) -> Option<(&str, OngoingPartitionReassignment)> {
    let (reassignment, topic) = (image.reassignments.get(&id)?, image.topics.get(&id.topic)?);
    let partition = topic.partition(id.index)?;
    let broker = |node: NodeId| BrokerId(node.0);
    let described = OngoingPartitionReassignment::default()
        .with_partition_index(id.index)
        .with_replicas(partition.replicas.iter().copied().map(broker).collect())
        .with_adding_replicas(reassignment.adding().map(broker).collect())
        .with_removing_replicas(reassignment.removing(partition).map(broker).collect());
    Some((&topic.name, described))
}
