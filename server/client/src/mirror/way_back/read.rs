//! Reads the committed records of many partitions at once, while the caller writes the previous ones.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::Offset;
use quorate_protocol::{
    apis::ApiKey,
    client::{Client, ClientError},
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchResponse,
    topics::TopicRef,
};
use tokio::sync::oneshot;

use super::{chunk::Chunk, side::Side};
use crate::{
    cluster::{AttemptError, REQUEST_TIMEOUT},
    offsets::{EARLIEST, Isolation, TopicPartition},
};

/// The records of one read, from all leaders. The first batch of each response may exceed it.
const READ_BYTES: usize = 16 << 20;
/// Above Kafka's default of `max.message.bytes`: only the first partition of a response gets a larger batch.
const PARTITION_BYTES_MIN: usize = (1 << 20) + 1024;
/// Far below the limit of elements in a request. The others follow when these are complete.
const PARTITIONS_MAX: usize = 2000;

pub(super) type Chunks = BTreeMap<TopicPartition, Chunk>;

/// Fetch requests in flight.
pub(super) struct Read(Vec<LeaderRead>);

struct LeaderRead {
    client: Client,
    /// The name and the first offset of each partition in the request.
    partitions: BTreeMap<(TopicRef, i32), (TopicPartition, i64)>,
    response: oneshot::Receiver<Result<FetchResponse, ClientError>>,
}

impl Read {
    /// `positions` are below the last stable offsets.
    pub(super) async fn begin(
        side: &mut Side<'_>,
        mut positions: Vec<(TopicPartition, i64)>,
    ) -> Result<Self, AttemptError> {
        positions.truncate(PARTITIONS_MAX);
        let share = |parts: usize| {
            i32::try_from((READ_BYTES / parts.max(1)).max(PARTITION_BYTES_MIN)).unwrap_or(i32::MAX)
        };
        let partition_bytes = share(positions.len());
        let leaders = side.by_leader(positions).await?;
        let (max_bytes, mut reads) = (share(leaders.len()), Vec::new());
        for (client, positions) in leaders {
            let isolation = Isolation::ReadCommitted as i8;
            let mut request = FetchRequest { isolation, max_bytes, ..FetchRequest::default() };
            let mut partitions = BTreeMap::new();
            for (partition, from) in positions {
                let topic = side.topic_ref(&client, ApiKey::FETCH, &partition.0);
                request.partitions.push(FetchPartition::new(
                    topic.clone(),
                    partition.1,
                    Offset(from),
                    partition_bytes,
                ));
                partitions.insert((topic, partition.1), (partition, from));
            }
            let ((sender, response), leader) = (oneshot::channel(), client.clone());
            side.cluster.runtime.tasks.spawn(async move {
                drop(sender.send(leader.fetch(&request, REQUEST_TIMEOUT).await));
            });
            reads.push(LeaderRead { client, partitions, response });
        }
        Ok(Self(reads))
    }

    /// Returns the partitions that have advanced, and fails if none has.
    pub(super) async fn finish(self, side: &mut Side<'_>) -> Result<Chunks, AttemptError> {
        let first = self.0.first().and_then(|read| read.partitions.values().next()).cloned();
        let (mut chunks, mut out_of_range) = (Chunks::new(), BTreeMap::new());
        for LeaderRead { client, mut partitions, response } in self.0 {
            let closed = || Err(ClientError::Closed(client.endpoint().to_owned()));
            let response = side.cluster.check_result(&client, response.await.unwrap_or_else(|_| closed()))?;
            AttemptError::check(response.error, &format!("Fetch from {}", client.endpoint()), None)?;
            for fetched in response.partitions {
                let Some((partition, from)) = partitions.remove(&(fetched.topic, fetched.index)) else {
                    continue;
                };
                if fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE {
                    out_of_range.insert(partition, from);
                    continue;
                }
                let subject = side.subject(&partition);
                AttemptError::check(fetched.error, &subject, None)?;
                let bytes = fetched.records.to_bytes().map_err(|error| error.to_string());
                let chunk =
                    bytes.and_then(|bytes| Chunk::new(&bytes, fetched.aborted.unwrap_or_default(), from));
                let chunk = chunk.map_err(|problem| AttemptError::Fatal(format!("{subject}: {problem}")))?;
                chunks.extend((chunk.end > from).then_some((partition, chunk)));
            }
        }
        let partitions = BTreeSet::from_iter(out_of_range.keys().cloned());
        for (partition, start) in side.offsets(&partitions, EARLIEST, Isolation::ReadUncommitted).await? {
            if out_of_range.get(&partition).is_some_and(|from| *from < start) {
                chunks.insert(partition, Chunk::empty(start));
            }
        }
        match first {
            Some((partition, from)) if chunks.is_empty() => Err(AttemptError::Retriable(format!(
                "{} returns no committed record from offset {from} on: check its replicas, open transactions and quotas",
                side.subject(&partition)
            ))),
            _ => Ok(chunks),
        }
    }
}
