//! DescribeProducers (KIP-664): the producers that a partition knows.

use std::collections::BTreeSet;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeProducersRequest, DescribeProducersResponse, TopicName, WithNulls as _,
        describe_producers_response::{PartitionResponse, ProducerState, TopicResponse},
        text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    metadata,
    partitions::{find_named_topic, find_replica},
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    ids::Offset,
    metadata::Image,
    security::authorizer::{Caller, Operation, denial_message},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_PRODUCERS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Immediate(handle),
};

/// Stands for no open transaction.
const NO_TRANSACTION: Offset = Offset(-1);

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    let requested: DescribeProducersRequest = request.decode()?;
    let image = handlers.broker.image_arc();
    let mut seen = BTreeSet::new();
    let topics = requested.topics.into_iter().map(|topic| {
        let indexes =
            topic.partition_indexes.iter().filter(|index| seen.insert((**index, topic.name.clone())));
        let partitions = indexes.map(|index| {
            let response = PartitionResponse::with_nulls().with_partition_index(*index);
            match producers(handlers, &request.caller, &image, &topic.name, *index) {
                Ok(producers) => response.with_active_producers(producers),
                Err(error) => {
                    response.with_error_code(error.0).with_error_message(Some(text(denial_message(error))))
                }
            }
        });
        let partitions = partitions.collect();
        TopicResponse::default().with_name(topic.name).with_partitions(partitions)
    });
    Ok(request.respond(&DescribeProducersResponse::default().with_topics(topics.collect())))
}

fn producers(
    handlers: &Handlers,
    caller: &Caller,
    image: &Image,
    topic: &TopicName,
    index: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    if !metadata::is_topic_name(topic) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let topic = find_named_topic(image, caller, Operation::Read, topic)?;
    let replica = find_replica(&handlers.broker, topic, index)?;
    let states = replica.inspect_log(|_, producers| {
        let described = producers.iter().map(|(id, state)| {
            ProducerState::default()
                .with_producer_id(id.0.into())
                .with_producer_epoch(state.epoch.into())
                .with_last_sequence(state.last_sequence())
                .with_last_timestamp(state.last_timestamp)
                .with_coordinator_epoch(state.coordinator_epoch)
                .with_current_txn_start_offset(state.transaction_start.unwrap_or(NO_TRANSACTION).0)
        });
        described.collect()
    });
    states.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)
}
