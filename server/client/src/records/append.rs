//! Sends batches to the leaders of their partitions, once.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_metadata::{configs::keys, security::Operation};
use quorate_protocol::{
    apis::ApiKey,
    client::{Client, ClientError},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest, ProducedPartition},
};

use crate::{
    brokers::broker_configs,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription, error_text, subject},
};

/// A broker closes the connection of a larger request.
pub(crate) const REQUEST_LIMIT: &str = keys::SOCKET_REQUEST_MAX_BYTES.key.name;
/// An upper bound of the size of a request without its batch.
const REQUEST_OVERHEAD_BYTES: u64 = 128;

/// The result of sending a batch.
pub(super) enum Appended {
    /// With the offset of the first record.
    At(i64),
    /// With the message for the user.
    TooLarge(String),
    /// A record of the batch is invalid, for example without a key in a compacted topic.
    Invalid(String),
}

/// Returns [`REQUEST_LIMIT`] of a broker, which is requested once.
pub(super) async fn request_limit(
    cluster: &ClusterClient,
    known: &mut BTreeMap<i32, u64>,
    client: &Client,
    node: i32,
) -> u64 {
    if let Some(limit) = known.get(&node) {
        return *limit;
    }
    let configs = match cluster.pool.may_try(client, Operation::DescribeConfigs).await {
        Ok(true) => broker_configs(client, node, [REQUEST_LIMIT]).await.unwrap_or_default(),
        _ => BTreeMap::new(),
    };
    let limit = keys::SOCKET_REQUEST_MAX_BYTES.set_in(&configs).and_then(|bytes| bytes.try_into().ok());
    *known.entry(node).or_insert(limit.unwrap_or_else(default_request_limit))
}

/// The limit that is assumed if a broker does not describe its configs.
pub(crate) fn default_request_limit() -> u64 {
    keys::SOCKET_REQUEST_MAX_BYTES.default_value().unsigned_abs()
}

/// A batch with its producer id and sequence.
pub(super) struct Append {
    pub(super) partition: i32,
    pub(super) batch: Bytes,
    /// The leader may have appended it despite an error.
    pub(super) is_in_doubt: bool,
}

/// The one place that sends Produce.
#[derive(Clone, Copy)]
pub(crate) struct Produce {
    pub(crate) acks: i16,
    /// The leader waits so long for its followers.
    pub(crate) replication_timeout: Duration,
    pub(crate) timeout: Duration,
}

impl Produce {
    pub(crate) const DEFAULT: Self =
        Self { acks: -1, replication_timeout: REQUEST_TIMEOUT, timeout: REQUEST_TIMEOUT };

    /// Sends batches of distinct partitions in one request. Returns their results in the same order.
    pub(crate) async fn send(
        self,
        leader: &Client,
        batches: Vec<(&TopicDescription, i32, Bytes)>,
    ) -> Result<Vec<Option<ProducedPartition>>, ClientError> {
        let partitions =
            FromIterator::from_iter(batches.into_iter().map(|(topic, index, batch)| ProducePartition {
                topic: leader.topic_ref(ApiKey::PRODUCE, &topic.name, topic.id),
                index,
                records: Some(batch),
            }));
        let timeout_ms = i32::try_from(self.replication_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = ProduceRequest { transactional_id: None, acks: self.acks, timeout_ms, partitions };
        let results = leader.produce(&request, self.timeout).await?.partitions.into_iter();
        let mut results =
            BTreeMap::from_iter(results.map(|result| ((result.topic.clone(), result.index), result)));
        Ok(request.partitions.into_iter().map(|sent| results.remove(&(sent.topic, sent.index))).collect())
    }
}

/// Sends batches of distinct partitions to all their leaders at once, and returns the results by partition. Each leader gets one
/// request: under a quota, several would time out behind each other. After the outer error none was sent.
pub(super) async fn append(
    cluster: &mut ClusterClient,
    request_limits: &mut BTreeMap<i32, u64>,
    (topic, acks): (&TopicDescription, i16),
    appends: &mut [Append],
) -> Result<BTreeMap<i32, Result<Appended, AttemptError>>, AttemptError> {
    let (mut leaders, mut results) = (BTreeMap::new(), BTreeMap::new());
    for append in appends {
        let subject = subject(&topic.name, append.partition);
        topic
            .partition(append.partition)
            .ok_or_else(|| AttemptError::Fatal(format!("{subject} was deleted")))?;
        let node = topic.leader(append.partition)?;
        let (leader, led, bytes) =
            leaders.entry(node).or_insert((cluster.broker(node).await?, Vec::new(), 0));
        let limit = request_limit(cluster, request_limits, leader, node).await;
        *bytes += append.batch.len() as u64 + REQUEST_OVERHEAD_BYTES;
        if *bytes > limit {
            let problem = format!("{subject}: a record exceeds {REQUEST_LIMIT}, which is {limit}");
            results.insert(append.partition, Ok(Appended::TooLarge(problem)));
        } else {
            led.push((append, subject));
        }
    }
    leaders.retain(|_, (_, led, _)| !led.is_empty());
    let mut requests = Vec::new();
    for (leader, led, _) in leaders.values() {
        let batches = led.iter().map(|(append, _)| (topic, append.partition, append.batch.clone())).collect();
        requests.push(Produce { acks, ..Produce::DEFAULT }.send(leader, batches));
    }
    for (response, (leader, led, _)) in join_all(requests).await.into_iter().zip(leaders.into_values()) {
        let response = cluster.check_result(&leader, response);
        for (append, subject) in led {
            append.is_in_doubt |= response.is_err();
            let result = response.as_ref().map_err(AttemptError::clone).and_then(|response| {
                let produced = response.iter().flatten().find(|produced| produced.index == append.partition);
                classify(produced, &subject, &mut append.is_in_doubt)
            });
            results.insert(append.partition, result);
        }
    }
    Ok(results)
}

fn classify(
    produced: Option<&ProducedPartition>,
    subject: &str,
    is_in_doubt: &mut bool,
) -> Result<Appended, AttemptError> {
    let produced =
        produced.ok_or_else(|| AttemptError::Fatal(format!("{subject}: missing in the response")))?;
    let invalid = produced.record_errors.first().and_then(|record| record.message.as_deref());
    let message = invalid.or(produced.message.as_deref());
    match produced.error {
        ErrorCode::NONE => Ok(Appended::At(produced.base_offset.0)),
        error @ (ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
            Ok(Appended::TooLarge(error_text(error, subject, message)))
        }
        error @ (ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP) if !*is_in_doubt => {
            Ok(Appended::Invalid(error_text(error, subject, message)))
        }
        error => {
            let failed = AttemptError::new(error, subject, message);
            *is_in_doubt |=
                matches!(failed, AttemptError::Retriable(_)) && error != ErrorCode::NOT_ENOUGH_REPLICAS;
            Err(failed)
        }
    }
}
