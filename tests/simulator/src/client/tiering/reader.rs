//! A consumer that jumps to old offsets and times of a topic. After the faults it reads each partition from its start.

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};
use quorate_core::protocol::{
    batch::Batches,
    bodies::{
        BrokerId, ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    client::Client,
    errors::ErrorCode,
    fetch::FetchPartition,
    topics::TopicRef,
};

use super::{EARLIEST, EARLIEST_LOCAL, LATEST_OFFSET, LATEST_TIERED, Read, Response};
use crate::{
    client::{
        ClusterClient, REQUEST_TIMEOUT, SharedHistory,
        consumer::{Mode, fetch},
        read_committed::committed_batches,
    },
    topics::Topic,
};

pub(super) struct Reader {
    topic: Topic,
    client: ClusterClient,
    history: SharedHistory,
    /// The time of a batch that it has read.
    timestamp: i64,
}

/// The leader of a partition in one epoch.
struct Leader {
    id: PartitionId,
    epoch: LeaderEpoch,
    connection: Client,
    /// A last stable offset that it has had.
    stable: Offset,
}

impl Reader {
    pub(super) fn new(topic: Topic, client: ClusterClient, history: SharedHistory) -> Self {
        history.lock().tiering.running.insert(format!("the reader of {}", topic.name));
        Self { topic, client, history, timestamp: 0 }
    }

    pub(super) async fn run(mut self) {
        while !self.history.lock().finishing {
            self.client.pause().await;
            if self.jump().await.is_none() {
                self.client.invalidate(&self.topic);
            }
        }
        for index in 0..self.topic.partitions {
            while self.read_all(index).await.is_none() {
                self.client.invalidate(&self.topic);
                self.client.pause().await;
            }
        }
        self.history.lock().tiering.running.remove(&format!("the reader of {}", self.topic.name));
    }

    async fn jump(&mut self) -> Option<()> {
        let rng = self.client.rng.clone();
        let leader = self.leader(self.client.any_partition(&self.topic)).await?;
        match rng.below(8) {
            0 => {
                let special = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED];
                self.list(&leader, *special.get(rng.below(3) as usize)?).await.map(drop)
            }
            1 | 2 => self.list(&leader, self.timestamp + rng.below(2).cast_signed()).await.map(drop),
            _ if leader.stable == Offset(0) => Some(()),
            _ => {
                let from = Offset(rng.below(leader.stable.0.unsigned_abs()).cast_signed());
                self.fetch(&leader, from, 100 << rng.below(8)).await.map(drop)
            }
        }
    }

    async fn read_all(&mut self, index: i32) -> Option<()> {
        let leader = self.leader(index).await?;
        let mut next = self.list(&leader, EARLIEST).await??.0;
        while next < leader.stable {
            let end = self.fetch(&leader, next, 4000).await?;
            if std::mem::replace(&mut next, end) == end {
                self.client.pause().await;
            }
        }
        self.list(&leader, self.timestamp).await.map(drop)
    }

    async fn leader(&mut self, index: i32) -> Option<Leader> {
        let metadata = self.client.metadata(&self.topic).await?;
        let (endpoint, epoch) = metadata.leaders.get(&index)?;
        let (id, connection) =
            (PartitionId { topic: metadata.topic, index }, self.client.connection(endpoint).await?);
        let leader = Leader { id, epoch: *epoch, connection, stable: Offset(0) };
        Some(Leader { stable: self.list(&leader, LATEST_OFFSET).await??.0, ..leader })
    }

    /// Returns the offset after the last batch.
    async fn fetch(&mut self, leader: &Leader, from: Offset, max_bytes: i32) -> Option<Offset> {
        let mut partition =
            FetchPartition::new(TopicRef::Id(leader.id.topic), leader.id.index, from, max_bytes);
        partition.leader_epoch = leader.epoch;
        let mode = if self.client.rng.below(3) == 0 { Mode::Once } else { Mode::Committed };
        let Some(fetched) = fetch(&leader.connection, partition, mode).await else {
            self.client.disconnect(leader.connection.endpoint());
            return None;
        };
        if fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE {
            self.record(leader, Response::OutOfRange(from));
        }
        let bytes = fetched.records.to_bytes().ok().filter(|_| fetched.error.is_none())?;
        let last = Batches::of(&bytes).map_while(Result::ok).last().map(|batch| *batch.header());
        self.timestamp = last.map_or(self.timestamp, |last| last.max_timestamp);
        let committed = (mode == Mode::Committed)
            .then(|| committed_batches(&fetched, &bytes).map(|batch| batch.header().base_offset).collect());
        self.record(leader, Response::Fetched { from, bytes, committed });
        Some(last.map_or(from, |last| last.next_offset()))
    }

    /// Returns the offset and the time of a record with `read_committed`; `None` after an error.
    async fn list(&mut self, leader: &Leader, timestamp: i64) -> Option<Option<(Offset, i64)>> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(leader.id.index)
            .with_current_leader_epoch(leader.epoch.0)
            .with_timestamp(timestamp);
        let topic =
            ListOffsetsTopic::default().with_name(topic_name(self.topic.name)).with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_isolation_level(1);
        let response = leader.connection.call(&request.with_topics(vec![topic]), REQUEST_TIMEOUT).await;
        let response = response.inspect_err(|_| self.client.disconnect(leader.connection.endpoint())).ok()?;
        let listed = response.topics.first()?.partitions.first().filter(|listed| listed.error_code == 0)?;
        let found = (listed.offset >= 0).then_some((Offset(listed.offset), listed.timestamp));
        if timestamp != LATEST_OFFSET {
            self.record(leader, Response::Listed { timestamp, found, stable: leader.stable });
        }
        Some(found)
    }

    fn record(&self, leader: &Leader, response: Response) {
        self.history.lock().tiering.reads.push(Read { id: leader.id, epoch: leader.epoch, response });
    }
}
