//! A consumer's incremental fetch session (KIP-227). It reads only the headers of batches.

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use quorate_consensus::ids::Offset;
use quorate_protocol::{
    apis::ApiKey,
    batch::{BatchError, BatchHeader, Batches},
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchResponse,
    topics::TopicRef,
};

use crate::{
    cluster::{Partition, Route, find},
    connection::{Connection, check},
};

pub(crate) const VERSION: i16 = 17;

// The defaults of Kafka's consumer.
const WAIT_MS_MAX: i32 = 500;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
pub(crate) const PARTITION_BYTES_MAX: i32 = 1 << 20;

pub(crate) struct Session {
    /// The next request, with the partitions whose position has changed.
    request: FetchRequest,
    positions: Vec<FetchPartition>,
}

impl Session {
    pub(crate) fn new(route: &Route, partition_bytes: i32, start: fn(&Partition) -> i64) -> Self {
        let position = |partition: &Partition| {
            FetchPartition::new(
                TopicRef::Id(route.topic),
                partition.index,
                Offset(start(partition)),
                partition_bytes,
            )
        };
        let request = FetchRequest {
            max_wait_ms: WAIT_MS_MAX,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            ..FetchRequest::default()
        };
        Self { request, positions: route.partitions.iter().map(position).collect() }
    }

    /// Queues the next request, which is a full one until the broker grants a session.
    pub(crate) fn queue(&mut self, connection: &mut Connection) {
        if self.request.session_id == 0 {
            self.request.session_epoch = 0;
            self.request.partitions.clone_from(&self.positions);
        }
        let mut body = BytesMut::with_capacity(128);
        self.request.encode(&mut body, VERSION);
        connection.queue(ApiKey::FETCH, VERSION, &[body.freeze()]);
        self.request.partitions.clear();
        self.request.session_epoch = self.request.session_epoch.checked_add(1).unwrap_or(1);
    }

    /// Calls `consume` with the partition and header of each whole batch. It returns the offset to continue at.
    pub(crate) fn advance(
        &mut self,
        body: &Bytes,
        consume: &mut dyn FnMut(i32, &BatchHeader) -> Result<Offset>,
    ) -> Result<()> {
        let response = FetchResponse::decode(body, VERSION)?;
        check(response.error).context("Fetch failed")?;
        self.request.session_id = response.session_id;
        for fetched in &response.partitions {
            let index = fetched.index;
            check(fetched.error).with_context(|| format!("Fetch failed for partition {index}"))?;
            let position = find(&mut self.positions, index, |position| position.index)?;
            let before = position.offset;
            for batch in Batches::of(&fetched.records.to_bytes()?) {
                let header = match batch {
                    Err(BatchError::Incomplete { .. }) => break,
                    batch => *batch?.header(),
                };
                ensure!(
                    header.next_offset() > position.offset,
                    "partition {index} returned an earlier batch"
                );
                position.offset = consume(index, &header)?;
                if position.offset != header.next_offset() {
                    break;
                }
            }
            if position.offset != before {
                self.request.partitions.push(position.clone());
            }
        }
        Ok(())
    }
}
