//! Lets a consumer read from its leaders in turn, so that one without records or without a response does not stop the others.

use std::collections::BTreeMap;

use super::fetch::{Chunk, Fetch};
use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::{Isolation, TopicPartition},
};

/// The time that one round over all leaders waits for new records (`fetch.max.wait.ms`).
const MAX_WAIT_MS: usize = 500;
/// The limit of a response, and of each partition in it. A larger first batch is returned whole.
pub(crate) const MAX_BYTES: i32 = 4 << 20;

pub(crate) struct Rotation {
    /// Selects the next leader and partition.
    fetches: usize,
    /// The number of fetches since one has returned records.
    empty_fetches: usize,
}

impl Rotation {
    pub(crate) fn starting_at(turn: usize) -> Self {
        Self { fetches: turn, empty_fetches: 0 }
    }

    /// The last fetch was empty although there are records to read.
    pub(crate) fn skip_wait(&mut self) {
        self.empty_fetches = 0;
    }

    /// Fetches those partitions of the next leader that have a `position`. There are none if no such partition has a leader.
    pub(crate) async fn fetch(
        &mut self,
        cluster: &mut ClusterClient,
        topics: &[TopicDescription],
        isolation: Isolation,
        position: impl Fn(&TopicPartition) -> Option<i64>,
    ) -> Result<Vec<(TopicPartition, Option<Chunk>)>, AttemptError> {
        let mut led = BTreeMap::<i32, Vec<_>>::new();
        for topic in topics {
            for described in topic.partitions.iter().filter(|partition| partition.leader >= 0) {
                let partition = (topic.name.clone(), described.index);
                let Some(at) = position(&partition) else { continue };
                led.entry(described.leader).or_default().push((partition, at));
            }
        }
        let (count, turn) = (led.len().max(1), self.fetches);
        self.fetches = turn.wrapping_add(1);
        let mut wanted = led.into_values().nth(turn % count).unwrap_or_default();
        // The first partition may fill the response, so each round starts with another one.
        let first = turn / count % wanted.len().max(1);
        wanted.rotate_left(first);
        let max_wait_ms = if self.empty_fetches < count { 0 } else { MAX_WAIT_MS.div_ceil(count) as i32 };
        let fetch = Fetch { bytes: MAX_BYTES, max_wait_ms, ..Fetch::new(isolation, MAX_BYTES) };
        let chunks = fetch.run(cluster, topics, &wanted).await?;
        let has_records = chunks.iter().flatten().any(|chunk| !chunk.fetched.bytes.is_empty());
        self.empty_fetches = if has_records { 0 } else { self.empty_fetches.saturating_add(1) };
        Ok(wanted.into_iter().map(|(partition, _)| partition).zip(chunks).collect())
    }
}
