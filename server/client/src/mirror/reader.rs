//! Reads the offsets and the stored batches of many partitions at once, from Quorate or from a source.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_consensus::ids::Offset;
use quorate_protocol::{
    apis::ApiKey,
    batch::Batch,
    bodies::{
        ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{AbortedTransaction, FetchedPartition},
};

use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription},
    offsets::{EARLIEST, LATEST, PARTITIONS_PER_REQUEST, TopicPartition},
    records::{AbortedTransactions, Outcome, whole_batches},
};

/// Above the default of `max.message.bytes`. A larger batch is returned only for the first partition of a leader.
const PARTITION_BYTES_MAX: i32 = 1_100_000;
/// The replica id for which ListOffsets returns the log end instead of the high watermark.
const DEBUGGING_REPLICA: i32 = -2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bound {
    LogStart,
    LastStable,
    HighWatermark,
    /// Includes the records that only the leader has.
    LogEnd,
}

/// The topics of one cluster, which are described again after an error.
pub struct Reader {
    topics: Vec<TopicDescription>,
}

/// Consecutive batches of a partition, possibly none. The first may begin before the requested offset.
pub struct Chunk {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    bytes: Bytes,
    aborted: Vec<AbortedTransaction>,
}

impl Chunk {
    pub fn batches(&self) -> impl Iterator<Item = Batch<'_>> {
        whole_batches(&self.bytes).flatten()
    }

    /// Returns the batches that a consumer with `read_committed` gets, if the chunk was read in that way.
    pub fn committed_batches(&self) -> Vec<Batch<'_>> {
        let mut aborted = AbortedTransactions::new(self.aborted.clone());
        let committed = self.batches().filter(|batch| aborted.outcome(batch) == Outcome::Committed);
        committed.filter(|batch| !batch.header().attributes.is_control()).collect()
    }

    /// Returns the offset after the last batch.
    pub fn end(&self) -> Option<i64> {
        self.batches().last().map(|batch| batch.header().next_offset().0)
    }

    fn new(fetched: FetchedPartition, subject: &str) -> Result<Option<Self>, AttemptError> {
        if fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE {
            return Ok(None);
        }
        AttemptError::check(fetched.error, subject, None)?;
        let bytes = fetched.records.to_bytes().map_err(|error| AttemptError::Retriable(error.to_string()))?;
        if let Some(error) = whole_batches(&bytes).find_map(Result::err) {
            return Err(AttemptError::Fatal(format!("{subject}: invalid records: {error}")));
        }
        Ok(Some(Self {
            high_watermark: fetched.high_watermark.0,
            last_stable_offset: fetched.last_stable_offset.0,
            aborted: fetched.aborted.unwrap_or_default(),
            bytes,
        }))
    }
}

impl Reader {
    /// Describes existing topics.
    ///
    /// # Errors
    /// The message for the user, as for the other methods.
    pub async fn open(cluster: &mut ClusterClient, names: &[String]) -> Result<Self, String> {
        Ok(Self { topics: Box::pin(cluster.retry(async |cluster| describe(cluster, names).await)).await? })
    }

    /// In order of their names.
    pub fn topics(&self) -> &[TopicDescription] {
        &self.topics
    }

    pub fn topic(&self, name: &str) -> Option<&TopicDescription> {
        self.topics.get(self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?)
    }

    /// Returns a bound of all partitions.
    pub async fn offsets(
        &mut self,
        cluster: &mut ClusterClient,
        bound: Bound,
    ) -> Result<BTreeMap<TopicPartition, i64>, String> {
        let mut is_retry = false;
        let listed = cluster.retry(async |cluster| {
            self.update(cluster, &mut is_retry).await?;
            offsets(cluster, &self.topics, bound).await
        });
        Box::pin(listed).await
    }

    /// Reads about 1 MB from each of some distinct partitions, from all leaders concurrently. Returns the chunks in the order
    /// of `wanted`, with `None` for an offset that is out of range.
    pub async fn read(
        &mut self,
        cluster: &mut ClusterClient,
        wanted: &[(TopicPartition, i64)],
        is_read_committed: bool,
    ) -> Result<Vec<Option<Chunk>>, String> {
        let mut is_retry = false;
        let read = cluster.retry(async |cluster| {
            self.update(cluster, &mut is_retry).await?;
            self.read_once(cluster, wanted, is_read_committed).await
        });
        Box::pin(read).await
    }

    async fn update(&mut self, cluster: &mut ClusterClient, is_retry: &mut bool) -> Result<(), AttemptError> {
        if !std::mem::replace(is_retry, true) {
            return Ok(());
        }
        let names = Vec::from_iter(self.topics.iter().map(|topic| topic.name.clone()));
        let topics = describe(cluster, &names).await?;
        if let Some((_, topic)) = self.topics.iter().zip(&topics).find(|(before, now)| before.id != now.id) {
            return Err(AttemptError::Fatal(format!("topic '{}' was deleted and created again", topic.name)));
        }
        self.topics = topics;
        Ok(())
    }

    async fn read_once(
        &self,
        cluster: &mut ClusterClient,
        wanted: &[(TopicPartition, i64)],
        is_read_committed: bool,
    ) -> Result<Vec<Option<Chunk>>, AttemptError> {
        let (mut requests, mut places) = (BTreeMap::new(), Vec::new());
        for ((name, index), offset) in wanted {
            let topic = self.topic(name).ok_or_else(|| missing(name, *index))?;
            let leader = leader(topic, *index)?;
            let client = cluster.broker(leader).await?;
            let topic = client.topic_ref(ApiKey::FETCH, name, topic.id);
            let empty = FetchRequest { isolation: is_read_committed.into(), ..FetchRequest::default() };
            let (_, request) = requests.entry(leader).or_insert((client, empty));
            request.partitions.push(FetchPartition::new(
                topic.clone(),
                *index,
                Offset(*offset),
                PARTITION_BYTES_MAX,
            ));
            places.push((topic, *index));
        }
        let calls = requests.values().map(|(client, request)| client.fetch(request, REQUEST_TIMEOUT));
        let mut fetched = BTreeMap::new();
        for ((client, _), response) in requests.values().zip(join_all(calls).await) {
            let response = cluster.check_result(client, response)?;
            AttemptError::check(response.error, "Fetch", None)?;
            fetched.extend(
                response.partitions.into_iter().map(|found| ((found.topic.clone(), found.index), found)),
            );
        }
        // A broker that applies a quota omits the partitions.
        let empty =
            || Chunk { high_watermark: -1, last_stable_offset: -1, bytes: Bytes::new(), aborted: Vec::new() };
        let chunks =
            wanted.iter().zip(places).map(|(((name, index), _), place)| match fetched.remove(&place) {
                Some(found) => Chunk::new(found, &subject(name, *index)),
                None => Ok(Some(empty())),
            });
        chunks.collect()
    }
}

/// Requests a bound of all partitions of `topics`. The leader epochs are checked, because followers report their log ends too.
///
/// # Errors
/// [`AttemptError`], also for the error of a single partition.
pub async fn offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    bound: Bound,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let mut led = BTreeMap::<i32, Vec<(&str, ListOffsetsPartition)>>::new();
    for topic in topics {
        for partition in &topic.partitions {
            let requested = ListOffsetsPartition::default()
                .with_partition_index(partition.index)
                .with_current_leader_epoch(partition.epoch)
                .with_timestamp(if bound == Bound::LogStart { EARLIEST } else { LATEST });
            led.entry(leader(topic, partition.index)?).or_default().push((&topic.name, requested));
        }
    }
    let replica = if bound == Bound::LogEnd { DEBUGGING_REPLICA } else { -1 };
    let mut offsets = BTreeMap::new();
    for (leader, partitions) in &led {
        for partitions in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let request = list_request(partitions)
                .with_replica_id(replica.into())
                .with_isolation_level(i8::from(bound == Bound::LastStable));
            let response = cluster.send_to(*leader, &request).await?;
            let listed = response
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |found| (topic, found)));
            for (topic, found) in listed {
                let index = found.partition_index;
                AttemptError::check(ErrorCode(found.error_code), &subject(&topic.name, index), None)?;
                offsets.insert((topic.name.to_string(), index), found.offset);
            }
        }
    }
    let mut requested =
        led.values().flatten().map(|(name, requested)| ((*name).to_owned(), requested.partition_index));
    requested
        .find(|key| !offsets.contains_key(key))
        .map_or(Ok(offsets), |(name, index)| Err(missing(&name, index)))
}

fn list_request(partitions: &[(&str, ListOffsetsPartition)]) -> ListOffsetsRequest {
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|partitions| {
        ListOffsetsTopic::default()
            .with_name(topic_name(partitions.first().map_or("", |first| first.0)))
            .with_partitions(partitions.iter().map(|(_, requested)| requested.clone()).collect())
    });
    ListOffsetsRequest::default().with_topics(topics.collect())
}

async fn describe(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Vec<TopicDescription>, AttemptError> {
    let mut topics = cluster.topics(Some(names), false).await?;
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(topics)
}

fn leader(topic: &TopicDescription, index: i32) -> Result<i32, AttemptError> {
    let partition = topic.partition(index).ok_or_else(|| missing(&topic.name, index))?;
    partition.reachable_leader().map_err(|error| AttemptError::new(error, &subject(&topic.name, index), None))
}

fn missing(topic: &str, index: i32) -> AttemptError {
    AttemptError::Retriable(format!("{}: missing in the response", subject(topic, index)))
}

fn subject(topic: &str, index: i32) -> String {
    format!("partition {index} of topic '{topic}'")
}
