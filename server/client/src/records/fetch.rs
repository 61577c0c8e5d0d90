//! The one place that sends Fetch: to all leaders of some partitions at once, in Quorate or in Kafka.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consensus::ids::{LeaderEpoch, Offset};
use quorate_protocol::{
    apis::ApiKey,
    batch::Batch,
    client::{Client, ClientError},
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{AbortedTransaction, FetchResponse, FetchedPartition},
    topics::TopicRef,
};
use tokio::sync::oneshot;

use super::{
    batches::whole_batches,
    outcome::{Outcome, by_aborted},
};
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription, subject},
    offsets::{Isolation, TopicPartition},
    status::is_tiered,
};

#[derive(Clone, Copy)]
pub(crate) struct Fetch {
    pub(crate) isolation: Isolation,
    /// A larger batch is returned only for the first partition of a leader.
    pub(crate) partition_bytes: i32,
    /// Of all leaders together.
    pub(crate) bytes: i32,
    pub(crate) max_wait_ms: i32,
    /// Only a leader with the described epoch returns records.
    pub(crate) checks_epoch: bool,
}

type PendingResponse = oneshot::Receiver<Result<FetchResponse, ClientError>>;

/// Requests that proceed while the caller does other work.
pub(crate) struct InFlight {
    responses: Vec<(i32, Client, PendingResponse)>,
    partitions: Vec<(TopicRef, TopicPartition)>,
}

/// Consecutive batches of a partition, possibly none. The first may begin before the requested offset.
pub struct Chunk {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub(crate) fetched: FetchedBatches,
}

/// The batches of a [`Chunk`], with the outcomes of their transactions.
#[derive(Default)]
pub struct FetchedBatches {
    pub(crate) bytes: Bytes,
    pub(super) outcomes: Vec<Outcome>,
}

impl Fetch {
    pub(crate) fn new(isolation: Isolation, partition_bytes: i32) -> Self {
        Self { isolation, partition_bytes, bytes: i32::MAX, max_wait_ms: 0, checks_epoch: false }
    }

    /// [`Fetch::send`] and [`InFlight::receive`].
    pub(crate) async fn run(
        self,
        cluster: &mut ClusterClient,
        topics: &[TopicDescription],
        wanted: &[(TopicPartition, i64)],
    ) -> Result<Vec<Option<Chunk>>, AttemptError> {
        Box::pin(async { self.send(cluster, topics, wanted).await?.receive(cluster).await }).await
    }

    /// `topics` are ordered by name. `wanted` has distinct partitions, each with its first offset.
    pub(crate) async fn send(
        self,
        cluster: &mut ClusterClient,
        topics: &[TopicDescription],
        wanted: &[(TopicPartition, i64)],
    ) -> Result<InFlight, AttemptError> {
        let (mut leaders, mut partitions) = (BTreeMap::new(), Vec::new());
        for (partition @ (name, index), offset) in wanted {
            let unknown = || AttemptError::new(ErrorCode::LEADER_NOT_AVAILABLE, &subject(name, *index), None);
            let topic = TopicDescription::find(topics, name).ok_or_else(unknown)?;
            let leader = topic.leader(*index)?;
            let (client, led) = leaders.entry(leader).or_insert((cluster.broker(leader).await?, Vec::new()));
            let checked = topic.partition(*index).filter(|_| self.checks_epoch);
            let topic = client.topic_ref(ApiKey::FETCH, name, topic.id);
            led.push(FetchPartition {
                leader_epoch: checked.map_or(LeaderEpoch::NONE, |described| LeaderEpoch(described.epoch)),
                ..FetchPartition::new(topic.clone(), *index, Offset(*offset), self.partition_bytes)
            });
            partitions.push((topic, partition.clone()));
        }
        let max_bytes =
            self.partition_bytes.max(self.bytes / i32::try_from(leaders.len().max(1)).unwrap_or(1));
        let (isolation, max_wait_ms) = (self.isolation as i8, self.max_wait_ms);
        let responses = leaders.into_iter().map(|(node, (client, partitions))| {
            let request = FetchRequest {
                isolation,
                max_wait_ms,
                min_bytes: 1,
                max_bytes,
                partitions,
                ..FetchRequest::default()
            };
            let ((mut sender, response), leader) = (oneshot::channel(), client.clone());
            cluster.runtime.tasks.spawn(async move {
                tokio::select! { biased;
                    () = sender.closed() => {}
                    response = leader.fetch(&request, REQUEST_TIMEOUT) => drop(sender.send(response)),
                }
            });
            (node, client, response)
        });
        Ok(InFlight { responses: responses.collect(), partitions })
    }
}

impl InFlight {
    /// Returns a chunk for each partition in their order, or `None` if its offset is out of range.
    pub(crate) async fn receive(
        self,
        cluster: &mut ClusterClient,
    ) -> Result<Vec<Option<Chunk>>, AttemptError> {
        let (mut fetched, mut chunks) = (BTreeMap::new(), Vec::new());
        for (node, client, response) in self.responses {
            let closed = |_| Err(ClientError::Closed(client.endpoint().to_owned()));
            let response =
                cluster.call(node, &client, async { response.await.unwrap_or_else(closed) }).await?;
            AttemptError::check(response.error, &format!("Fetch from {}", client.endpoint()), None)?;
            fetched.extend(
                response.partitions.into_iter().map(|found| ((found.topic.clone(), found.index), found)),
            );
        }
        for (topic, (name, index)) in self.partitions {
            chunks.push(match fetched.remove(&(topic, index)) {
                // A broker that applies a quota omits the partitions.
                None => Some(Chunk {
                    high_watermark: -1,
                    last_stable_offset: -1,
                    fetched: FetchedBatches::default(),
                }),
                Some(found) if found.error.is_none() => Some(Chunk::new(found, &name)?),
                Some(found) if found.error == ErrorCode::OFFSET_OUT_OF_RANGE => None,
                Some(found) => return Err(read_error(cluster, &name, index, found.error).await),
            });
        }
        Ok(chunks)
    }
}

impl Chunk {
    pub fn batches(&self) -> impl Iterator<Item = Batch<'_>> {
        whole_batches(&self.fetched.bytes).map_while(Result::ok)
    }

    /// Returns the batches that a consumer with `read_committed` gets, if the chunk was read in that way.
    pub fn committed_batches(&self) -> Vec<Batch<'_>> {
        let committed =
            self.fetched.to_vec().into_iter().filter(|(_, outcome)| *outcome == Outcome::Committed);
        committed.map(|(batch, _)| batch).filter(|batch| !batch.header().attributes.is_control()).collect()
    }

    /// Returns the offset after the last batch.
    pub fn end(&self) -> Option<i64> {
        self.batches().last().map(|batch| batch.header().next_offset().0)
    }

    /// Returns whether an open transaction keeps `read_committed` from the record at `offset`.
    pub(crate) fn is_unstable_at(&self, offset: i64) -> bool {
        (self.last_stable_offset..self.high_watermark).contains(&offset)
    }

    /// It ends before an invalid batch, which is the error of the next fetch.
    fn new(found: FetchedPartition, topic: &str) -> Result<Self, AttemptError> {
        let bytes = found.records.to_bytes().map_err(|error| AttemptError::Retriable(error.to_string()))?;
        if let Some(Err(error)) = whole_batches(&bytes).next() {
            return Err(AttemptError::Fatal(invalid_records(topic, found.index, error)));
        }
        let fetched = FetchedBatches::new(bytes, found.aborted.unwrap_or_default());
        Ok(Self {
            high_watermark: found.high_watermark.0,
            last_stable_offset: found.last_stable_offset.0,
            fetched,
        })
    }
}

impl FetchedBatches {
    pub fn to_vec(&self) -> Vec<(Batch<'_>, Outcome)> {
        whole_batches(&self.bytes).map_while(Result::ok).zip(self.outcomes.iter().copied()).collect()
    }

    pub(crate) fn new(bytes: Bytes, aborted: Vec<AbortedTransaction>) -> Self {
        Self { outcomes: by_aborted(whole_batches(&bytes).map_while(Result::ok), aborted), bytes }
    }
}

/// Describes the error of a partition of `topic` in a response to Fetch.
async fn read_error(cluster: &mut ClusterClient, topic: &str, index: i32, error: ErrorCode) -> AttemptError {
    let subject = subject(topic, index);
    if error == ErrorCode::KAFKA_STORAGE_ERROR && is_tiered(cluster, topic).await {
        return AttemptError::Retriable(format!(
            "{subject}: the leader cannot read the records from its bucket or its disk; its log names the cause"
        ));
    }
    AttemptError::new(error, &subject, None)
}

pub(crate) fn invalid_records(topic: &str, index: i32, error: impl std::fmt::Display) -> String {
    format!("{}: invalid records: {error}", subject(topic, index))
}
