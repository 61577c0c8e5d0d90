//! Sends the writes of many partitions to the leaders of the source, and checks the offsets that they get.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_protocol::{
    apis::ApiKey,
    bodies::text,
    client::{Client, ClientError},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest, ProduceResponse, ProducedPartition},
    topics::TopicRef,
    transaction::Marker,
    write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

use super::{
    cursor::Write,
    side::{Offsets, Side},
};
use crate::{
    cluster::{AttemptError, error_text},
    offsets::TopicPartition,
};

/// Above the 30 s for which a broker lets markers wait for its followers: an unknown outcome is worse than a late one.
const WRITE_TIMEOUT: Duration = Duration::from_secs(40);
const REPLICATION_TIMEOUT_MS: i32 = 10_000;
/// The version that Kafka 2.8 and all later releases have.
pub(super) const MARKERS_VERSION: i16 = 1;
/// Far below the limit of elements in a request, and within [`WRITE_TIMEOUT`].
const REQUEST_MARKERS_MAX: usize = 10_000;

/// The requests to one leader. No partition has both batches and markers.
#[derive(Default)]
struct Requests {
    produce: Vec<ProduceRequest>,
    /// By request.
    expected: Vec<Expected>,
    markers: WriteTxnMarkersRequest,
    marker_counts: BTreeMap<TopicPartition, i64>,
}

/// The offsets that the batches of a request must get.
type Expected = BTreeMap<(TopicRef, i32), (TopicPartition, Range<i64>)>;

type Responses =
    (Vec<Result<ProduceResponse, ClientError>>, Option<Result<WriteTxnMarkersResponse, ClientError>>);

/// Sends writes that continue the logs at `ends`, and advances each end that the source confirms.
///
/// After an error, any of the other writes may have been appended or may still arrive.
pub(super) async fn send(
    source: &mut Side<'_>,
    writes: Vec<(TopicPartition, Write)>,
    ends: &mut Offsets,
) -> Result<(), AttemptError> {
    let leaders = source.by_leader(writes).await?.into_iter();
    let leaders =
        Vec::from_iter(leaders.map(|(client, writes)| (Requests::new(source, &client, writes), client)));
    let responses = join_all(leaders.iter().map(|(requests, client)| requests.send(client))).await;
    let mut filled = Offsets::new();
    for ((requests, client), (produced, markers)) in leaders.into_iter().zip(responses) {
        for (response, mut expected) in produced.into_iter().zip(requests.expected) {
            for result in source.cluster.check_result(&client, response)?.partitions {
                let Some((partition, offsets)) = expected.remove(&(result.topic.clone(), result.index))
                else {
                    continue;
                };
                check_batch(&result, offsets.start, || source.subject(&partition))?;
                ends.insert(partition, offsets.end);
            }
            if let Some((partition, _)) = expected.values().next() {
                return Err(AttemptError::Retriable(format!(
                    "{}: missing in the response",
                    source.subject(partition)
                )));
            }
        }
        if let Some(response) = markers {
            let response = source.cluster.check_result(&client, response)?;
            for (partition, error) in marker_results(&response).filter(|(_, error)| !error.is_none()) {
                check_code(error, &source.subject(&partition), None)?;
            }
        }
        for (partition, count) in requests.marker_counts {
            filled.extend(ends.get(&partition).map(|end| (partition, end + count)));
        }
    }
    // The response to a marker has no offset, and Kafka merges the errors of one producer.
    check_ends(source, &filled).await?;
    ends.extend(filled);
    Ok(())
}

/// Fails with a retriable error unless the logs have these ends. The next attempt finds the cause.
pub(super) async fn check_ends(source: &mut Side<'_>, expected: &Offsets) -> Result<(), AttemptError> {
    let ends = source.log_ends(&expected.keys().cloned().collect()).await?;
    match expected.iter().find(|(partition, end)| ends.get(*partition) != Some(*end)) {
        Some((partition, end)) => Err(AttemptError::Retriable(format!(
            "{} does not end at offset {end}",
            source.subject(partition)
        ))),
        None => Ok(()),
    }
}

pub(super) fn marker_results(
    response: &WriteTxnMarkersResponse,
) -> impl Iterator<Item = (TopicPartition, ErrorCode)> {
    let topics = response.markers.iter().flat_map(|(_, topics)| topics);
    topics.flat_map(|(topic, results)| {
        results.iter().map(move |(index, error)| ((topic.to_string(), *index), *error))
    })
}

fn check_batch(
    result: &ProducedPartition,
    offset: i64,
    subject: impl Fn() -> String,
) -> Result<(), AttemptError> {
    if !result.error.is_none() {
        let invalid = result.record_errors.first().and_then(|record| record.message.as_deref());
        let subject = format!("offset {offset} of {}", subject());
        return check_code(result.error, &subject, invalid.or(result.message.as_deref()));
    }
    if result.append_time_ms >= 0 {
        let problem = "has got the broker's time: message.timestamp.type was changed during the return";
        return Err(AttemptError::Fatal(format!("offset {offset} of {} {problem}", subject())));
    }
    if result.base_offset.0 != offset {
        let problem =
            format!("{}: the batch of offset {offset} has got offset {}", subject(), result.base_offset.0);
        return Err(AttemptError::Retriable(problem));
    }
    Ok(())
}

fn check_code(error: ErrorCode, subject: &str, message: Option<&str>) -> Result<(), AttemptError> {
    match error {
        // A write of an earlier attempt has arrived, or the source has dropped the state of the producer.
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
        | ErrorCode::DUPLICATE_SEQUENCE_NUMBER
        | ErrorCode::UNKNOWN_PRODUCER_ID
        | ErrorCode::INVALID_PRODUCER_EPOCH
        | ErrorCode::PRODUCER_FENCED
        | ErrorCode::TRANSACTION_COORDINATOR_FENCED => {
            Err(AttemptError::Retriable(format!("{subject}: {error}")))
        }
        // The leader may not have seen yet that the fence is lifted.
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            Err(AttemptError::Retriable(error_text(error, subject, message)))
        }
        _ => AttemptError::check(error, subject, message),
    }
}

impl Requests {
    fn new(source: &Side<'_>, client: &Client, writes: Vec<(TopicPartition, Write)>) -> Self {
        let mut requests = Self::default();
        for (partition, write) in writes {
            match write {
                Write::Batches(batches) => {
                    let topic = source.topic_ref(client, ApiKey::PRODUCE, &partition.0);
                    requests.add_batches(&partition, &topic, batches);
                }
                Write::Markers(markers) => requests.add_markers(partition, markers),
            }
        }
        requests
    }

    /// A request has one batch of a partition.
    fn add_batches(
        &mut self,
        partition: &TopicPartition,
        topic: &TopicRef,
        batches: Vec<(Range<i64>, Bytes)>,
    ) {
        let empty =
            || ProduceRequest { acks: -1, timeout_ms: REPLICATION_TIMEOUT_MS, ..ProduceRequest::default() };
        let count = self.produce.len().max(batches.len());
        self.produce.resize_with(count, empty);
        self.expected.resize_with(count, BTreeMap::new);
        for ((request, expected), (offsets, batch)) in
            self.produce.iter_mut().zip(&mut self.expected).zip(batches)
        {
            request.partitions.push(ProducePartition {
                topic: topic.clone(),
                index: partition.1,
                records: Some(batch),
            });
            expected.insert((topic.clone(), partition.1), (partition.clone(), offsets));
        }
    }

    /// Markers that do not fit are left to the next request, but each partition gets one.
    fn add_markers(&mut self, partition: TopicPartition, mut markers: Vec<Marker>) {
        markers.truncate(REQUEST_MARKERS_MAX.saturating_sub(self.markers.markers.len()).max(1));
        let topics = vec![(text(&partition.0), vec![partition.1])];
        self.marker_counts.insert(partition, markers.len() as i64);
        self.markers.markers.extend(markers.into_iter().map(|marker| (marker, topics.clone())));
    }

    async fn send(&self, client: &Client) -> Responses {
        let produced = join_all(self.produce.iter().map(|request| client.produce(request, WRITE_TIMEOUT)));
        let markers = async {
            if self.markers.markers.is_empty() {
                return None;
            }
            Some(client.write_txn_markers(&self.markers, MARKERS_VERSION, WRITE_TIMEOUT).await)
        };
        join(produced, markers).await
    }
}
