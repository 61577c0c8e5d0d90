//! Sends the writes of many partitions to the leaders of the source, and checks the offsets that they get.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;
use futures_util::future::{join, join_all};
use quorate_protocol::{
    bodies::text,
    client::{Client, ClientError},
    errors::ErrorCode,
    produce::ProducedPartition,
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
    records::append::Produce,
};

/// Above the 30 s for which a broker lets markers wait for its followers: an unknown outcome is worse than a late one.
const WRITE_TIMEOUT: Duration = Duration::from_secs(40);
const PRODUCE: Produce =
    Produce { acks: -1, replication_timeout: Duration::from_secs(10), timeout: WRITE_TIMEOUT };
/// The version that Kafka 2.8 and all later releases have.
pub(super) const MARKERS_VERSION: i16 = 1;
/// Far below the limit of elements in a request, and within [`WRITE_TIMEOUT`].
const REQUEST_MARKERS_MAX: usize = 10_000;

/// The requests to one leader. No partition has both batches and markers.
#[derive(Default)]
struct Requests {
    /// A request has one batch of a partition, here with the offsets that it must get.
    produce: Vec<Vec<(TopicPartition, Range<i64>, Bytes)>>,
    markers: WriteTxnMarkersRequest,
    marker_counts: BTreeMap<TopicPartition, i64>,
}

type Responses = (
    Vec<Result<Vec<Option<ProducedPartition>>, ClientError>>,
    Option<Result<WriteTxnMarkersResponse, ClientError>>,
);

/// Sends writes that continue the logs at `ends`, and advances each end that the source confirms.
///
/// After an error, any of the other writes may have been appended or may still arrive.
pub(super) async fn send(
    source: &mut Side<'_>,
    writes: Vec<(TopicPartition, Write)>,
    ends: &mut Offsets,
) -> Result<(), AttemptError> {
    let leaders = source.by_leader(writes).await?.into_iter();
    let leaders = Vec::from_iter(leaders.map(|(client, writes)| (Requests::new(writes), client)));
    let responses = join_all(leaders.iter().map(|(requests, client)| requests.send(source, client))).await;
    let mut filled = Offsets::new();
    for ((requests, client), (produced, markers)) in leaders.into_iter().zip(responses) {
        for (response, batches) in produced.into_iter().zip(requests.produce) {
            for (result, (partition, offsets, _)) in
                source.cluster.check_result(&client, response)?.into_iter().zip(batches)
            {
                check_batch(result, offsets.start, || source.subject(&partition))?;
                ends.insert(partition, offsets.end);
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
    result: Option<ProducedPartition>,
    offset: i64,
    subject: impl Fn() -> String,
) -> Result<(), AttemptError> {
    let result =
        result.ok_or_else(|| AttemptError::Retriable(format!("{}: missing in the response", subject())))?;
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
    fn new(writes: Vec<(TopicPartition, Write)>) -> Self {
        let mut requests = Self::default();
        for (partition, write) in writes {
            match write {
                Write::Batches(batches) => {
                    requests.produce.resize_with(requests.produce.len().max(batches.len()), Vec::new);
                    for (request, (offsets, batch)) in requests.produce.iter_mut().zip(batches) {
                        request.push((partition.clone(), offsets, batch));
                    }
                }
                Write::Markers(markers) => requests.add_markers(partition, markers),
            }
        }
        requests
    }

    /// Markers that do not fit are left to the next request, but each partition gets one.
    fn add_markers(&mut self, partition: TopicPartition, mut markers: Vec<Marker>) {
        markers.truncate(REQUEST_MARKERS_MAX.saturating_sub(self.markers.markers.len()).max(1));
        let topics = vec![(text(&partition.0), vec![partition.1])];
        self.marker_counts.insert(partition, markers.len() as i64);
        self.markers.markers.extend(markers.into_iter().map(|marker| (marker, topics.clone())));
    }

    async fn send(&self, source: &Side<'_>, client: &Client) -> Responses {
        let produced = join_all(self.produce.iter().map(|request| {
            let batches = request.iter().map(|((name, index), _, batch)| {
                (source.topic(name).expect("it has a leader"), *index, batch.clone())
            });
            PRODUCE.send(client, batches.collect())
        }));
        let markers = async {
            if self.markers.markers.is_empty() {
                return None;
            }
            Some(client.write_txn_markers(&self.markers, MARKERS_VERSION, WRITE_TIMEOUT).await)
        };
        join(produced, markers).await
    }
}
