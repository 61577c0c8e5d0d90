//! Translates between the operations of share coordinators and the messages of their five APIs, for both ends.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use quorate_protocol::{
    bodies::{
        DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
        ReadShareGroupStateSummaryRequest, RequestBody, StrBytes, WriteShareGroupStateRequest,
        delete_share_group_state_request as delete_request,
        delete_share_group_state_response as delete_response,
        initialize_share_group_state_request as initialize_request,
        initialize_share_group_state_response as initialize_response,
        read_share_group_state_request as read_request, read_share_group_state_response as read_response,
        read_share_group_state_summary_request as summary_request,
        read_share_group_state_summary_response as summary_response, text,
        write_share_group_state_request as write_request, write_share_group_state_response as write_response,
    },
    errors::ErrorCode,
    share::{DeliveryState, StateBatch, StateSummary, StateUpdate, StoredState},
    tags::{TAG_LOG_END, TAG_WRITTEN_EPOCH},
};

use crate::{
    coordinator::share::request::{Operation, Response},
    ids::{LeaderEpoch, Offset, PartitionId, TopicId},
};

/// The result of an operation.
pub(crate) type Outcome = Result<Response, ErrorCode>;

/// The result of an operation, with the message of an error.
pub(crate) type Served = Result<Response, (ErrorCode, &'static str)>;

/// The partitions of a message by topic.
pub(crate) type ByTopic<T> = Vec<(TopicId, Vec<(i32, T)>)>;

/// A request to share coordinators. With `is_broker` its sender is a Quorate broker; any other gets Kafka's behaviour.
pub(crate) trait StateApi: RequestBody + Send + Sync + 'static {
    /// The operations belong to this API.
    fn request(group: &str, operations: Vec<(PartitionId, Operation)>) -> Self;

    /// Returns the group and its operations; `None` for one with an unknown delivery state.
    fn operations(self, is_broker: bool) -> (StrBytes, ByTopic<Option<Operation>>);

    /// Quorate's tagged fields are added only for another broker.
    fn response(results: ByTopic<Served>, is_broker: bool) -> Self::Response;

    fn outcomes(response: Self::Response) -> Vec<(PartitionId, Outcome)>;
}

/// The fields of a partition in a request, apart from its index.
trait RequestFields: Default {
    fn of(_: Operation) -> Self {
        Self::default()
    }

    fn into_operation(self, is_broker: bool) -> Option<Operation>;
}

/// The fields of a partition in a response, apart from its index and error.
trait ResponseFields: Default {
    fn of(_: Response, _is_broker: bool) -> Self {
        Self::default()
    }

    fn into_response(self) -> Outcome {
        Ok(Response::Done)
    }
}

/// The messages have the same shape, in types of their own.
macro_rules! state_api {
    ($api:ty, $request:ident::$topic:ident, $response:ident::$result:ident) => {
        impl StateApi for $api {
            fn request(group: &str, operations: Vec<(PartitionId, Operation)>) -> Self {
                let mut topics: Vec<$request::$topic> = Vec::new();
                for (id, operation) in operations {
                    let partition = $request::PartitionData::of(operation).with_partition(id.index);
                    match topics.last_mut() {
                        Some(topic) if topic.topic_id == id.topic.0 => topic.partitions.push(partition),
                        _ => topics.push(
                            $request::$topic::default()
                                .with_topic_id(id.topic.0)
                                .with_partitions(vec![partition]),
                        ),
                    }
                }
                Self::default().with_group_id(text(group)).with_topics(topics)
            }

            fn operations(self, is_broker: bool) -> (StrBytes, ByTopic<Option<Operation>>) {
                let topics = self.topics.into_iter().map(|topic| {
                    let partitions = topic
                        .partitions
                        .into_iter()
                        .map(|one| (one.partition, one.into_operation(is_broker)));
                    (TopicId(topic.topic_id), partitions.collect())
                });
                (self.group_id, topics.collect())
            }

            fn response(results: ByTopic<Served>, is_broker: bool) -> Self::Response {
                let partition = |(index, served): (i32, Served)| match served {
                    Ok(response) => $response::PartitionResult::of(response, is_broker).with_partition(index),
                    Err((error, message)) => $response::PartitionResult::default()
                        .with_partition(index)
                        .with_error_code(error.0)
                        .with_error_message(Some(text(message))),
                };
                let results = results.into_iter().map(|(topic, partitions)| {
                    let partitions = partitions.into_iter().map(partition).collect();
                    $response::$result::default().with_topic_id(topic.0).with_partitions(partitions)
                });
                <Self::Response>::default().with_results(results.collect())
            }

            fn outcomes(response: Self::Response) -> Vec<(PartitionId, Outcome)> {
                let mut outcomes = Vec::new();
                for result in response.results {
                    outcomes.extend(result.partitions.into_iter().map(|one| {
                        let id = PartitionId { topic: TopicId(result.topic_id), index: one.partition };
                        let error = ErrorCode(one.error_code);
                        (id, if error.is_none() { one.into_response() } else { Err(error) })
                    }));
                }
                outcomes
            }
        }
    };
}

state_api!(
    InitializeShareGroupStateRequest,
    initialize_request::InitializeStateData,
    initialize_response::InitializeStateResult
);
state_api!(ReadShareGroupStateRequest, read_request::ReadStateData, read_response::ReadStateResult);
state_api!(WriteShareGroupStateRequest, write_request::WriteStateData, write_response::WriteStateResult);
state_api!(DeleteShareGroupStateRequest, delete_request::DeleteStateData, delete_response::DeleteStateResult);
state_api!(
    ReadShareGroupStateSummaryRequest,
    summary_request::ReadStateSummaryData,
    summary_response::ReadStateSummaryResult
);

/// The tagged fields of a partition.
type Tags = BTreeMap<i32, Bytes>;

fn log_end_tags(log_end: Offset) -> Tags {
    [(TAG_LOG_END, Bytes::copy_from_slice(&log_end.0.to_be_bytes()))].into()
}

/// Returns an initialization or a deletion without its condition, and that as tags.
fn split_condition(operation: Operation) -> (Operation, Tags) {
    match operation {
        Operation::IfUnchanged { log_end, change } => (*change, log_end_tags(log_end)),
        change => (change, Tags::new()),
    }
}

fn with_condition(change: Operation, mut tags: Tags, is_broker: bool) -> Option<Operation> {
    let Some(mut tag) = tags.remove(&TAG_LOG_END).filter(|_| is_broker) else { return Some(change) };
    Some(Operation::IfUnchanged { log_end: Offset(tag.try_get_i64().ok()?), change: change.into() })
}

fn change_tags(response: &Response) -> Tags {
    if let Response::LogEnd(log_end) = response { log_end_tags(*log_end) } else { Tags::new() }
}

fn change_outcome(mut tags: Tags) -> Outcome {
    let Some(mut tag) = tags.remove(&TAG_LOG_END) else { return Ok(Response::Done) };
    tag.try_get_i64().map(Offset).map(Response::LogEnd).or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}

impl RequestFields for initialize_request::PartitionData {
    fn of(operation: Operation) -> Self {
        let (Operation::Initialize { state_epoch, start_offset }, tags) = split_condition(operation) else {
            return Self::default();
        };
        Self::default()
            .with_state_epoch(state_epoch)
            .with_start_offset(start_offset)
            .with_unknown_tagged_fields(tags)
    }

    fn into_operation(self, is_broker: bool) -> Option<Operation> {
        let change = Operation::Initialize { state_epoch: self.state_epoch, start_offset: self.start_offset };
        with_condition(change, self.unknown_tagged_fields, is_broker)
    }
}

impl RequestFields for read_request::PartitionData {
    fn of(operation: Operation) -> Self {
        let Operation::Read { leader_epoch } = operation else { return Self::default() };
        Self::default().with_leader_epoch(leader_epoch.0)
    }

    fn into_operation(self, _: bool) -> Option<Operation> {
        Some(Operation::Read { leader_epoch: LeaderEpoch(self.leader_epoch) })
    }
}

impl RequestFields for write_request::PartitionData {
    fn of(operation: Operation) -> Self {
        let Operation::Write { update, .. } = operation else { return Self::default() };
        let batches = update.batches.iter().map(|batch| {
            write_request::StateBatch::default()
                .with_first_offset(batch.first_offset)
                .with_last_offset(batch.last_offset)
                .with_delivery_state(batch.state as i8)
                .with_delivery_count(batch.delivery_count)
        });
        Self::default()
            .with_state_epoch(update.state_epoch)
            .with_leader_epoch(update.leader_epoch.0)
            .with_start_offset(update.start_offset)
            .with_delivery_complete_count(update.delivery_complete_count)
            .with_state_batches(batches.collect())
            .with_replaces(update.replaces)
    }

    fn into_operation(self, is_broker: bool) -> Option<Operation> {
        let batches = self.state_batches.iter().map(|batch| {
            let state = DeliveryState::find(batch.delivery_state)?;
            Some(StateBatch::new(batch.first_offset, batch.last_offset, state, batch.delivery_count))
        });
        let (epoch, batches) = (LeaderEpoch(self.leader_epoch), batches.collect::<Option<_>>()?);
        let mut update = StateUpdate::new(
            self.state_epoch,
            epoch,
            self.start_offset,
            self.delivery_complete_count,
            batches,
        );
        update.replaces = self.replaces;
        Some(Operation::Write { update, requires_read: is_broker })
    }
}

impl RequestFields for delete_request::PartitionData {
    fn of(operation: Operation) -> Self {
        Self::default().with_unknown_tagged_fields(split_condition(operation).1)
    }

    fn into_operation(self, is_broker: bool) -> Option<Operation> {
        with_condition(Operation::Delete, self.unknown_tagged_fields, is_broker)
    }
}

impl RequestFields for summary_request::PartitionData {
    fn into_operation(self, _: bool) -> Option<Operation> {
        Some(Operation::Summarize)
    }
}

impl ResponseFields for initialize_response::PartitionResult {
    fn of(response: Response, _: bool) -> Self {
        Self::default().with_unknown_tagged_fields(change_tags(&response))
    }

    fn into_response(self) -> Outcome {
        change_outcome(self.unknown_tagged_fields)
    }
}

impl ResponseFields for write_response::PartitionResult {}

impl ResponseFields for delete_response::PartitionResult {
    fn of(response: Response, _: bool) -> Self {
        Self::default().with_unknown_tagged_fields(change_tags(&response))
    }

    fn into_response(self) -> Outcome {
        change_outcome(self.unknown_tagged_fields)
    }
}

impl ResponseFields for read_response::PartitionResult {
    fn of(response: Response, is_broker: bool) -> Self {
        let Response::State(state) = response else { return Self::default() };
        let batches = state.batches.iter().map(|batch| {
            read_response::StateBatch::default()
                .with_first_offset(batch.first_offset)
                .with_last_offset(batch.last_offset)
                .with_delivery_state(batch.state as i8)
                .with_delivery_count(batch.delivery_count)
        });
        let tag = |epoch: LeaderEpoch| (TAG_WRITTEN_EPOCH, Bytes::copy_from_slice(&epoch.0.to_be_bytes()));
        Self::default()
            .with_state_epoch(state.state_epoch)
            .with_start_offset(state.start_offset)
            .with_state_batches(batches.collect())
            .with_unknown_tagged_fields(
                state.written_epoch.filter(|_| is_broker).map(tag).into_iter().collect(),
            )
    }

    fn into_response(mut self) -> Outcome {
        let batches = self.state_batches.iter().map(|batch| {
            let state = DeliveryState::find(batch.delivery_state)?;
            Some(StateBatch::new(batch.first_offset, batch.last_offset, state, batch.delivery_count))
        });
        let batches = batches.collect::<Option<_>>().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        let tag = self.unknown_tagged_fields.remove(&TAG_WRITTEN_EPOCH);
        let written_epoch = tag.and_then(|mut tag| tag.try_get_i32().ok()).map(LeaderEpoch);
        Ok(Response::State(StoredState::new(self.state_epoch, self.start_offset, batches, written_epoch)))
    }
}

impl ResponseFields for summary_response::PartitionResult {
    fn of(response: Response, is_broker: bool) -> Self {
        let Response::Summary(summary) = response else { return Self::default() };
        Self::default()
            .with_state_epoch(summary.state_epoch)
            .with_leader_epoch(summary.leader_epoch.0)
            .with_start_offset(summary.start_offset)
            .with_delivery_complete_count(summary.delivery_complete_count)
            .with_written_epoch(summary.written_epoch.filter(|_| is_broker).unwrap_or(LeaderEpoch::NONE).0)
    }

    fn into_response(self) -> Outcome {
        let written_epoch = (self.written_epoch >= 0).then_some(LeaderEpoch(self.written_epoch));
        let (epoch, count) = (LeaderEpoch(self.leader_epoch), self.delivery_complete_count);
        Ok(Response::Summary(StateSummary::new(
            self.state_epoch,
            epoch,
            self.start_offset,
            count,
            written_epoch,
        )))
    }
}
