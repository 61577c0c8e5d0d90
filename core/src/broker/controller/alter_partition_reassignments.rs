//! AlterPartitionReassignments (KIP-455, KIP-860), forwarded to the active controller.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, WithNulls as _,
        alter_partition_reassignments_request::ReassignablePartition,
        alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse},
        text,
    },
    errors::ErrorCode,
};

use super::{
    client_request::{ClientRequest, Plan},
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, unexpected_result},
};
use crate::{
    controller::{RequestError, check_uncordoned},
    ids::{LogIndex, NodeId},
    metadata::{
        Command, CommandOutput, Image,
        command::{Assignment, ReassignPartitions, TargetAssignment},
        version::{self, MetadataVersion},
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ALTER_PARTITION_REASSIGNMENTS,
    versions: 0..=1,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AlterPartitionReassignmentsRequest>(),
};

/// The size of a partition in an entry of the metadata log, with up to 30 replicas.
const PARTITION_BYTES: usize = 200;

impl Forwarded for AlterPartitionReassignmentsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let (controller, node) = (&client.context.controller, &client.context.server.node);
        let left = client.deadline.since(node.runtime.clock.now());
        let Ok(_turn) = node.runtime.clock.timeout(left, controller.reassigning.read()).await else {
            let error = RequestError::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "No quorum committed an earlier change in time.",
            );
            return ControllerResponse { body: request.error_response(&error), index: None };
        };
        controller.balancer.lock().yield_to_operator(&client.context.image, node.runtime.clock.now());
        let mut requested = Vec::new();
        for topic in &request.topics {
            requested.extend(topic.partitions.iter().map(|partition| (topic.name.as_str(), partition)));
        }
        let (mut results, mut index) = (Vec::new(), None);
        for (part, requested) in client.split(&requested, |_| PARTITION_BYTES) {
            match reassign(client, part, requested, !request.allow_replication_factor_change).await {
                Ok((entry, errors)) => {
                    index = Some(entry);
                    results.extend(errors);
                }
                Err(error) => results.extend(vec![Some(error); requested.len()]),
            }
        }
        let mut results = results.into_iter();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut results).map(|(partition, error)| {
                ReassignablePartitionResponse::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.as_ref().map_or(0, |error| error.code.0))
                    .with_error_message(error.map(|error| text(error.message)))
            });
            ReassignableTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let body = AlterPartitionReassignmentsResponse::with_nulls()
            .with_allow_replication_factor_change(request.allow_replication_factor_change)
            .with_responses(topics.collect());
        ControllerResponse { body, index }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let failed = ReassignablePartitionResponse::default()
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)));
        let topics = self.topics.iter().map(|topic| {
            let partitions =
                topic.partitions.iter().map(|one| failed.clone().with_partition_index(one.partition_index));
            ReassignableTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        AlterPartitionReassignmentsResponse::default()
            .with_responses(topics.collect())
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)))
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}

/// Reassigns some partitions. Returns the entry, and the error of each partition.
async fn reassign(
    client: &ClientRequest<'_>,
    part: usize,
    requested: &[(&str, &ReassignablePartition)],
    keeps_replication_factor: bool,
) -> Result<(LogIndex, Vec<Option<RequestError>>), RequestError> {
    let refusals = |image: &Image| -> Vec<_> {
        requested.iter().map(|(topic, partition)| check_cordons(image, topic, partition).err()).collect()
    };
    let plan = |image: &Image| -> Plan<Vec<Option<RequestError>>> {
        // Nodes of earlier releases would stop at the entry.
        version::require(image, MetadataVersion::Reassignments)?;
        let refusals = refusals(image);
        let partitions = requested.iter().zip(&refusals).map(|((topic, partition), refusal)| {
            // A refused partition keeps its position in the command, as an unknown one.
            refusal.as_ref().map_or_else(|| target(image, topic, partition), |_| TargetAssignment::default())
        });
        let partitions = partitions.collect();
        Ok((
            refusals,
            Command::ReassignPartitions(ReassignPartitions { partitions, keeps_replication_factor }),
        ))
    };
    let (index, output, refused) = client.apply_for_output(part, plan(&client.context.image), plan).await?;
    let CommandOutput::Reassigned(results) = output else { return Err(unexpected_result()) };
    let results = results.into_iter().zip(refused.unwrap_or_else(|| refusals(&client.context.image)));
    let errors =
        results.map(|(result, refusal)| result.err().map(|error| refusal.unwrap_or_else(|| error.into())));
    Ok((index, errors.collect()))
}

/// Unlike in Kafka, a target may keep a replica on a cordoned broker: otherwise no other replica of its partition could move.
fn check_cordons(image: &Image, topic: &str, partition: &ReassignablePartition) -> Result<(), RequestError> {
    let Some(current) = image.topic(topic).and_then(|topic| topic.partition(partition.partition_index))
    else {
        return Ok(());
    };
    let target = partition.replicas.iter().flatten().map(|node| NodeId(node.0));
    check_uncordoned(image, target.filter(|node| !current.has_replica(*node)))
}

fn target(image: &Image, topic: &str, partition: &ReassignablePartition) -> TargetAssignment {
    let replicas = partition.replicas.as_ref().map(|nodes| nodes.iter().map(|node| node.0).collect());
    TargetAssignment {
        // Without an id, the result is that the partition is unknown.
        topic: image.topic(topic).map(|topic| topic.id.0.into()),
        partition: partition.partition_index,
        target: replicas.map(|replicas| Assignment { replicas }),
    }
}
