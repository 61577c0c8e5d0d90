//! Reads one partition of a topic at a time, with the outcome of each transaction.

use std::{collections::BTreeMap, slice, time::Duration};

use super::{
    batches::whole_batches,
    fetch::{Chunk, Fetch, FetchedBatches},
    outcome::{Outcome, by_markers},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, subject},
    offsets::{Isolation, list_offsets},
    status::is_tiered,
    transactions::{DescribedProducer, producers_at},
};

/// Limits the wait for records that a leader loads from its bucket.
const REMOTE_READ_TIMEOUT: Duration = Duration::from_secs(20);
const REMOTE_READ_BACKOFF: Duration = Duration::from_millis(20);

/// Reads at any offset of a topic, up to the high watermark.
pub struct TopicReader {
    /// Described again only after an error, as a topic may have thousands of partitions.
    pub topic: TopicDescription,
}

impl TopicReader {
    /// Describes an existing topic.
    pub async fn try_open(cluster: &mut ClusterClient, name: &str) -> Result<Self, Error> {
        Ok(Self { topic: cluster.with_retries(async |cluster| cluster.topic(name, false).await).await? })
    }

    /// As [`list_offsets`], by partition.
    pub async fn try_offsets(
        &mut self,
        cluster: &mut ClusterClient,
        partitions: &[i32],
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let partitions = partitions.iter().map(|index| (self.topic.name.clone(), *index)).collect();
        let found = self.retry(cluster, async |reader, cluster| {
            list_offsets(cluster, slice::from_ref(&reader.topic), &partitions, timestamp).await
        });
        Ok(found.await?.into_iter().map(|((_, index), offset)| (index, offset)).collect())
    }

    /// Reads `max_bytes`, or one larger batch. Returns `None` if `offset` is not in the log.
    pub async fn try_read(
        &mut self,
        cluster: &mut ClusterClient,
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Option<FetchedBatches>, Error> {
        self.retry(cluster, async |reader, cluster| {
            reader.read_once(cluster, partition, offset, max_bytes).await
        })
        .await
    }

    pub(super) async fn retry<T>(
        &mut self,
        cluster: &mut ClusterClient,
        attempt: impl AsyncFn(&Self, &mut ClusterClient) -> Result<T, AttemptError>,
    ) -> Result<T, Error> {
        let mut is_retry = false;
        let result = cluster.with_retries(async |cluster| {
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
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Option<FetchedBatches>, AttemptError> {
        self.topic.select(Some(partition)).map_err(AttemptError::Fatal)?;
        // Only the first level lists aborted transactions, and only the second reads beyond an open one.
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let chunk = self.fetch_from_any_tier(cluster, isolation, partition, offset, max_bytes).await?;
            let Some(mut chunk) = chunk.filter(|chunk| !(0..=offset).contains(&chunk.high_watermark)) else {
                return Ok(None);
            };
            if isolation == Isolation::ReadUncommitted {
                chunk.fetched.outcomes = by_markers(&Vec::from_iter(chunk.batches()));
            }
            if chunk.fetched.outcomes.contains(&Outcome::Unknown) {
                let producers = self.producers(cluster, &[partition]).await?.unwrap_or_default();
                let first_offsets = BTreeMap::from_iter(
                    producers.iter().map(|(_, state)| (state.producer_id.0, state.current_txn_start_offset)),
                );
                let FetchedBatches { bytes, outcomes } = &mut chunk.fetched;
                for (batch, outcome) in whole_batches(bytes).map_while(Result::ok).zip(outcomes) {
                    let first = first_offsets.get(&batch.header().producer_id.0);
                    if first.is_some_and(|first| (0..=batch.header().base_offset.0).contains(first)) {
                        *outcome = Outcome::Open;
                    }
                }
            }
            if !chunk.fetched.outcomes.is_empty() {
                return Ok(Some(chunk.fetched));
            } else if !chunk.is_unstable_at(offset) {
                break;
            }
        }
        Err(AttemptError::Retriable(format!(
            "{}: the leader returns no records; 'quorate quota list' shows whether a quota applies",
            subject(&self.topic.name, partition)
        )))
    }

    /// Repeats the fetch while the leader loads the records from its bucket.
    async fn fetch_from_any_tier(
        &self,
        cluster: &mut ClusterClient,
        isolation: Isolation,
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Option<Chunk>, AttemptError> {
        let lacks_records = |chunk: &Chunk| {
            let is_stable = isolation == Isolation::ReadCommitted;
            let end = if is_stable { chunk.last_stable_offset } else { chunk.high_watermark };
            offset < end && chunk.fetched.bytes.is_empty()
        };
        let (topic, deadline) = (&self.topic.name, cluster.runtime.clock.now().plus(REMOTE_READ_TIMEOUT));
        let (fetch, wanted) = (Fetch::new(isolation, max_bytes), [((topic.clone(), partition), offset)]);
        loop {
            let fetched = fetch.run(cluster, slice::from_ref(&self.topic), &wanted).await?.pop().flatten();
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

    pub(super) async fn producers(
        &self,
        cluster: &mut ClusterClient,
        partitions: &[i32],
    ) -> Result<Option<Vec<DescribedProducer>>, AttemptError> {
        let mut led = BTreeMap::<i32, Vec<i32>>::new();
        for &index in partitions {
            led.entry(self.topic.leader(index)?).or_default().push(index);
        }
        let mut producers = Vec::new();
        for (leader, indexes) in led {
            match producers_at(cluster, &self.topic.name, leader, indexes).await {
                // Kafka before 2.8 lacks DescribeProducers. The fetch reports a denial.
                Err(AttemptError::Fatal(_) | AttemptError::Denied(_)) => return Ok(None),
                described => producers.extend(described?),
            }
        }
        Ok(Some(producers))
    }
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
