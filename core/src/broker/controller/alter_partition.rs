//! AlterPartition (KIP-497): partition leaders change their ISRs.

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterPartitionRequest, AlterPartitionResponse, BrokerId, alter_partition_request,
        alter_partition_response::{PartitionData, TopicData},
    },
    errors::ErrorCode,
};
use uuid::Uuid;

use super::{
    broker_request::{BrokerRequest, BrokerRequestHandler},
    request::{ControllerResponse, Peer, RequestContext, ServeError, not_sender, unexpected_result},
};
use crate::{
    controller::RequestError,
    ids::LogIndex,
    metadata::{
        Command, CommandOutput,
        command::{AlterPartitions, IsrChange, IsrMember},
        image::Partition,
        longest_log::LogSummary,
    },
};

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::ALTER_PARTITION,
    versions: 2..=3,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<AlterPartitionRequest>(),
};

/// Tagged field of a partition in the request: 1 if the sender's log of it is damaged, so that the sender leaves the ISR.
pub(crate) const TAG_WITHDRAWS: i32 = 10_003;
/// Tagged field of a partition in the request: the sender's [`LogSummary`], as in the metadata log.
pub(crate) const TAG_LOG_SUMMARY: i32 = 10_004;

impl BrokerRequest for AlterPartitionRequest {
    async fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        match alter(context, peer, &request).await {
            Ok((index, partitions)) => {
                Ok(ControllerResponse { body: response(&request, partitions), index: Some(index) })
            }
            Err(error) => Ok(Self::failed(error.code)),
        }
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        AlterPartitionResponse::default().with_error_code(error.0)
    }
}

async fn alter(
    context: &RequestContext<'_>,
    peer: &Peer,
    request: &AlterPartitionRequest,
) -> Result<(LogIndex, Vec<Result<Partition, ErrorCode>>), RequestError> {
    if request.broker_id.0 != peer.node.0 {
        return Err(not_sender());
    }
    let topics = request.topics.iter();
    let changes = topics.flat_map(|topic| topic.partitions.iter().map(|p| isr_change(topic.topic_id, p)));
    let (changes, mut outputs) = (Vec::from_iter(changes), Vec::new());
    let (node, broker_epoch) = (request.broker_id.0, request.broker_epoch);
    let command = |changes| Command::AlterPartitions(AlterPartitions { node, broker_epoch, changes });
    let index = context.commit_items(&changes, command, |_, _, output| outputs.push(output)).await?;
    let mut results = Vec::new();
    for output in outputs {
        let CommandOutput::Altered(part) = output else { return Err(unexpected_result()) };
        results
            .extend(part.into_iter().map(|result| result.map_err(crate::controller::alter_partition_code)));
    }
    Ok((index, results))
}

fn isr_change(topic: Uuid, partition: &alter_partition_request::PartitionData) -> IsrChange {
    let without_epochs = partition.new_isr.iter().map(|node| IsrMember { node: node.0, broker_epoch: -1 });
    let with_epochs = partition.new_isr_with_epochs.iter();
    let with_epochs =
        with_epochs.map(|member| IsrMember { node: member.broker_id.0, broker_epoch: member.broker_epoch });
    IsrChange {
        topic: Some(topic.into()),
        partition: partition.partition_index,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: without_epochs.chain(with_epochs).collect(),
        recovering: partition.leader_recovery_state == 1,
        withdraws: partition.unknown_tagged_fields.get(&TAG_WITHDRAWS).is_some_and(|set| **set == [1]),
        log: partition
            .unknown_tagged_fields
            .get(&TAG_LOG_SUMMARY)
            .and_then(|log| LogSummary::decode(&**log).ok()),
    }
}

/// `results` are in the order of the request's partitions.
fn response(
    request: &AlterPartitionRequest,
    results: Vec<Result<Partition, ErrorCode>>,
) -> AlterPartitionResponse {
    let mut results = results.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let data = PartitionData::default().with_partition_index(partition.partition_index);
            partitions.push(match results.next() {
                Some(Ok(state)) => data
                    .with_leader_id(BrokerId(state.leader.0))
                    .with_leader_epoch(state.leader_epoch.0)
                    .with_isr(state.isr.iter().map(|node| BrokerId(node.0)).collect())
                    .with_leader_recovery_state(i8::from(state.recovering))
                    .with_partition_epoch(state.partition_epoch.0),
                Some(Err(code)) => data.with_error_code(code.0),
                None => data.with_error_code(ErrorCode::UNKNOWN_SERVER_ERROR.0),
            });
        }
        topics.push(TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions));
    }
    AlterPartitionResponse::default().with_topics(topics)
}
