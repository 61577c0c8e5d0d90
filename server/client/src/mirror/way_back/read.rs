//! Reads the committed records of many partitions at once, while the caller writes the previous ones.

use std::collections::{BTreeMap, BTreeSet};

use super::{chunk::Chunk, side::Side};
use crate::{
    cluster::AttemptError,
    offsets::{EARLIEST, Isolation, TopicPartition},
    records::{Fetch, InFlight},
};

/// The records of one read, from all leaders. The first batch of each response may exceed it.
const READ_BYTES: i32 = 16 << 20;
/// Above Kafka's default of `max.message.bytes`: only the first partition of a response gets a larger batch.
const PARTITION_BYTES_MIN: i32 = (1 << 20) + 1024;
/// Far below the limit of elements in a request. The others follow when these are complete.
const PARTITIONS_MAX: usize = 2000;

pub(super) type Chunks = BTreeMap<TopicPartition, Chunk>;

/// Fetch requests in flight.
pub(super) struct Read {
    positions: Vec<(TopicPartition, i64)>,
    requests: InFlight,
}

impl Read {
    /// `positions` are below the last stable offsets.
    pub(super) async fn begin(
        side: &mut Side<'_>,
        mut positions: Vec<(TopicPartition, i64)>,
    ) -> Result<Self, AttemptError> {
        positions.truncate(PARTITIONS_MAX);
        let partition_bytes = PARTITION_BYTES_MIN.max(READ_BYTES / positions.len().max(1) as i32);
        let fetch = Fetch {
            bytes: READ_BYTES,
            checks_epoch: true,
            ..Fetch::new(Isolation::ReadCommitted, partition_bytes)
        };
        let requests =
            fetch.send(side.cluster, side.topics, &positions).await.map_err(|error| side.locate(error))?;
        Ok(Self { positions, requests })
    }

    /// Returns the partitions that have advanced, and fails if none has.
    pub(super) async fn finish(self, side: &mut Side<'_>) -> Result<Chunks, AttemptError> {
        let (first, mut chunks, mut out_of_range) =
            (self.positions.first().cloned(), Chunks::new(), BTreeMap::new());
        let received = self.requests.receive(side.cluster).await.map_err(|error| side.locate(error))?;
        for ((partition, from), read) in self.positions.into_iter().zip(received) {
            let Some(read) = read else {
                out_of_range.insert(partition, from);
                continue;
            };
            let invalid = |problem| AttemptError::Fatal(format!("{}: {problem}", side.subject(&partition)));
            let chunk = Chunk::new(&read.fetched, from).map_err(invalid)?;
            chunks.extend((chunk.end > from).then_some((partition, chunk)));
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
