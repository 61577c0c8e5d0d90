//! Reads the offsets and the stored batches of many partitions at once, from Quorate or from a source.

use std::collections::BTreeMap;

use quorate_protocol::{bodies::list_offsets_request::ListOffsetsPartition, errors::ErrorCode};

pub use crate::records::Chunk;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, subject},
    offsets::{EARLIEST, Isolation, LATEST, PARTITIONS_PER_REQUEST, TopicPartition, list_request},
    records::Fetch,
};

/// Above the default of `max.message.bytes`.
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

impl Reader {
    /// Describes existing topics.
    ///
    /// # Errors
    /// The message for the user, as for the other methods.
    pub async fn try_open(cluster: &mut ClusterClient, names: &[String]) -> Result<Self, Error> {
        Ok(Self {
            topics: Box::pin(cluster.with_retries(async |cluster| describe(cluster, names).await)).await?,
        })
    }

    /// In order of their names.
    pub fn topics(&self) -> &[TopicDescription] {
        &self.topics
    }

    pub fn topic(&self, name: &str) -> Option<&TopicDescription> {
        TopicDescription::find(&self.topics, name)
    }

    /// Returns a bound of all partitions.
    pub async fn try_offsets(
        &mut self,
        cluster: &mut ClusterClient,
        bound: Bound,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut is_retry = false;
        let listed = cluster.with_retries(async |cluster| {
            self.update(cluster, &mut is_retry).await?;
            offsets(cluster, &self.topics, bound).await
        });
        Box::pin(listed).await
    }

    /// Reads about 1 MB from each of some distinct partitions, from all leaders concurrently. Returns the chunks in the order
    /// of `wanted`, with `None` for an offset that is out of range.
    pub async fn try_read(
        &mut self,
        cluster: &mut ClusterClient,
        wanted: &[(TopicPartition, i64)],
        is_read_committed: bool,
    ) -> Result<Vec<Option<Chunk>>, Error> {
        let mut is_retry = false;
        let isolation = if is_read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let read = cluster.with_retries(async |cluster| {
            self.update(cluster, &mut is_retry).await?;
            Fetch::new(isolation, PARTITION_BYTES_MAX).run(cluster, &self.topics, wanted).await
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
            led.entry(topic.leader(partition.index)?).or_default().push((&topic.name, requested));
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

async fn describe(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Vec<TopicDescription>, AttemptError> {
    let mut topics = cluster.topics(Some(names), false).await?;
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(topics)
}

fn missing(topic: &str, index: i32) -> AttemptError {
    AttemptError::Retriable(format!("{}: missing in the response", subject(topic, index)))
}
