//! Fetch requests to the leaders of a topic's partitions.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_consensus::ids::Offset;
use quorate_protocol::{
    apis::ApiKey,
    batch::Batch,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchedPartition,
    topics::TopicRef,
};

use super::{
    batches::whole_batches,
    outcome::{AbortedTransactions, Outcome, by_markers},
};
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription},
    offsets::{Isolation, list_offsets},
    status::is_tiered,
    transactions::open_at,
};

/// Limits the wait for records that a leader loads from its bucket.
const REMOTE_READ_TIMEOUT: Duration = Duration::from_secs(20);
const REMOTE_READ_BACKOFF: Duration = Duration::from_millis(20);

/// Reads at any offset of a topic, up to the high watermark.
pub struct TopicReader {
    /// Described again only after an error, as a topic may have thousands of partitions.
    pub topic: TopicDescription,
}

/// One or more consecutive batches of a partition. The first may begin before the requested offset.
pub struct FetchedBatches {
    bytes: Bytes,
    outcomes: Vec<Outcome>,
}

impl FetchedBatches {
    pub fn to_vec(&self) -> Vec<(Batch<'_>, Outcome)> {
        whole_batches(&self.bytes).flatten().zip(self.outcomes.iter().copied()).collect()
    }
}

impl TopicReader {
    /// Describes an existing topic.
    ///
    /// # Errors
    /// The message for the user.
    pub async fn open(cluster: &mut ClusterClient, name: &str) -> Result<Self, String> {
        Ok(Self { topic: cluster.retry(async |cluster| cluster.topic(name, false).await).await? })
    }

    /// As [`list_offsets`], by partition.
    ///
    /// # Errors
    /// The message for the user.
    pub async fn offsets(
        &mut self,
        cluster: &mut ClusterClient,
        partitions: &[i32],
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, String> {
        let partitions = partitions.iter().map(|index| (self.topic.name.clone(), *index)).collect();
        let found = self.retry(cluster, async |reader, cluster| {
            list_offsets(cluster, std::slice::from_ref(&reader.topic), &partitions, timestamp).await
        });
        Ok(found.await?.into_iter().map(|((_, index), offset)| (index, offset)).collect())
    }

    /// Reads `max_bytes`, or one larger batch. Returns `None` if `offset` is not in the log.
    ///
    /// # Errors
    /// The message for the user.
    pub async fn read(
        &mut self,
        cluster: &mut ClusterClient,
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Option<FetchedBatches>, String> {
        let wanted = FetchPartition::new(TopicRef::Id(self.topic.id), partition, Offset(offset), max_bytes);
        self.retry(cluster, async |reader, cluster| reader.read_once(cluster, &wanted).await).await
    }

    async fn retry<T>(
        &mut self,
        cluster: &mut ClusterClient,
        attempt: impl AsyncFn(&Self, &mut ClusterClient) -> Result<T, AttemptError>,
    ) -> Result<T, String> {
        let mut is_retry = false;
        let result = cluster.retry(async |cluster| {
            if std::mem::replace(&mut is_retry, true) {
                self.topic = describe_again(cluster, &self.topic).await?;
            }
            attempt(self, cluster).await
        });
        result.await
    }

    async fn read_once(
        &self,
        cluster: &mut ClusterClient,
        wanted: &FetchPartition,
    ) -> Result<Option<FetchedBatches>, AttemptError> {
        let name = &self.topic.name;
        let subject = format!("partition {} of topic '{name}'", wanted.index);
        let partition = self.topic.select(Some(wanted.index)).map_err(AttemptError::Fatal)?.first();
        let leader = partition.map_or(Err(ErrorCode::LEADER_NOT_AVAILABLE), |found| found.reachable_leader());
        let leader = leader.map_err(|error| AttemptError::new(error, &subject, None))?;
        // Only the first level lists aborted transactions, and only the second reads beyond an open one.
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let partitions = vec![wanted.clone()];
            let request = FetchRequest { isolation: isolation as i8, partitions, ..FetchRequest::default() };
            let Some(fetched) = fetch_from_any_tier(cluster, leader, name, &request).await? else { break };
            if fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE
                || (fetched.error.is_none() && wanted.offset >= fetched.high_watermark)
            {
                return Ok(None);
            }
            if !fetched.error.is_none() {
                return Err(read_error(cluster, name, fetched.error, &subject).await);
            }
            let bytes =
                fetched.records.to_bytes().map_err(|error| AttemptError::Retriable(error.to_string()))?;
            let batches: Vec<_> = whole_batches(&bytes)
                .collect::<Result<_, _>>()
                .map_err(|error| AttemptError::Fatal(format!("{subject}: invalid records: {error}")))?;
            let outcomes = match isolation {
                _ if batches.is_empty() => continue,
                Isolation::ReadCommitted => {
                    let mut aborted = AbortedTransactions::new(fetched.aborted.unwrap_or_default());
                    batches.iter().map(|batch| aborted.outcome(batch)).collect()
                }
                Isolation::ReadUncommitted => {
                    unstable_outcomes(cluster, name, wanted.index, leader, &batches).await?
                }
            };
            return Ok(Some(FetchedBatches { bytes, outcomes }));
        }
        Err(AttemptError::Retriable(format!(
            "{subject}: the leader returns no records; 'quorate quota list' shows whether a quota applies"
        )))
    }
}

/// Fetches one partition, and repeats that while the leader loads the records from its bucket.
async fn fetch_from_any_tier(
    cluster: &mut ClusterClient,
    leader: i32,
    topic: &str,
    request: &FetchRequest,
) -> Result<Option<FetchedPartition>, AttemptError> {
    let lacks_records = |fetched: &FetchedPartition| {
        let is_committed = request.isolation == Isolation::ReadCommitted as i8;
        let end = if is_committed { fetched.last_stable_offset } else { fetched.high_watermark };
        let exist = request.partitions.iter().any(|wanted| wanted.offset < end);
        exist && fetched.error.is_none() && fetched.records.is_empty()
    };
    let deadline = cluster.runtime.clock.now().plus(REMOTE_READ_TIMEOUT);
    loop {
        let fetched = fetch(cluster, leader, topic, request).await?.pop();
        if !fetched.as_ref().is_some_and(lacks_records) || !is_tiered(cluster, topic).await {
            return Ok(fetched);
        }
        if cluster.runtime.clock.now() >= deadline {
            return Err(AttemptError::Retriable(format!(
                "topic '{topic}': the leader has not read the records from its bucket within {} s; see 'quorate doctor'",
                REMOTE_READ_TIMEOUT.as_secs()
            )));
        }
        cluster.runtime.clock.sleep(REMOTE_READ_BACKOFF).await;
    }
}

/// Describes the error of a partition of `topic` in a response to Fetch.
pub(crate) async fn read_error(
    cluster: &mut ClusterClient,
    topic: &str,
    error: ErrorCode,
    subject: &str,
) -> AttemptError {
    if error == ErrorCode::KAFKA_STORAGE_ERROR && is_tiered(cluster, topic).await {
        return AttemptError::Retriable(format!(
            "{subject}: the leader cannot read the records from its bucket or its disk; its log names the cause"
        ));
    }
    AttemptError::new(error, subject, None)
}

/// The outcomes of batches above the last stable offset.
async fn unstable_outcomes(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: i32,
    leader: i32,
    batches: &[Batch<'_>],
) -> Result<Vec<Outcome>, AttemptError> {
    let mut outcomes = by_markers(batches);
    if outcomes.contains(&Outcome::Unknown) {
        let open = open_at(cluster, topic, [(leader, vec![partition])].into()).await?;
        for (header, outcome) in batches.iter().map(Batch::header).zip(&mut outcomes) {
            let own = open.iter().find(|open| open.producer_id == header.producer_id.0);
            if own.is_some_and(|open| open.first_offset <= header.base_offset.0) {
                *outcome = Outcome::Open;
            }
        }
    }
    Ok(outcomes)
}

/// Returns the current leaders of a topic. Fails for another topic of that name, whose offsets mean other records.
pub(crate) async fn describe_again(
    cluster: &mut ClusterClient,
    topic: &TopicDescription,
) -> Result<TopicDescription, AttemptError> {
    let current = cluster.topic(&topic.name, false).await?;
    if current.id != topic.id {
        return Err(AttemptError::Fatal(format!("topic '{}' was deleted and created again", topic.name)));
    }
    Ok(current)
}

/// Sends a request for partitions of `topic` to their leader, by name if that lacks topic ids.
pub(crate) async fn fetch(
    cluster: &mut ClusterClient,
    leader: i32,
    topic: &str,
    request: &FetchRequest,
) -> Result<Vec<FetchedPartition>, AttemptError> {
    let client = cluster.broker(leader).await?;
    let mut request = request.clone();
    for partition in &mut request.partitions {
        if let TopicRef::Id(id) = partition.topic {
            partition.topic = client.topic_ref(ApiKey::FETCH, topic, id);
        }
    }
    let response = cluster.call(leader, &client, client.fetch(&request, REQUEST_TIMEOUT)).await?;
    AttemptError::check(response.error, &format!("topic '{topic}'"), None)?;
    Ok(response.partitions)
}
