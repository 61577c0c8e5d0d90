//! Truncations that a leader's response requires. Each takes several fsyncs, so they run beside each other and leave the
//! fetcher's thread to the other leaders.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_protocol::{
    errors::ErrorCode,
    fetch_response::{EpochEndOffset, FetchedPartition},
};

use crate::{
    ids::{Offset, PartitionId},
    partition::replica::{FetchedData, FollowError, Position, Replica},
    runtime::TaskScope,
};

/// Concurrent truncations of one fetcher.
const THREADS_MAX: usize = 16;

pub(super) struct Truncation {
    replica: Arc<Replica>,
    requested: Position,
    target: Target,
}

enum Target {
    Diverging(EpochEndOffset),
    LeaderStart {
        offset: Offset,
        lacks_tombstones: bool,
    },
    /// The leader's log starts inside of the first batch of this response, which is appended after the truncation.
    FirstBatch(Box<FetchedPartition>),
}

impl Truncation {
    /// Returns the truncation that the response to a fetch from `requested` requires, if any.
    pub(super) fn of(
        replica: &Arc<Replica>,
        requested: Position,
        fetched: &FetchedPartition,
    ) -> Option<Self> {
        let target = match fetched.error {
            ErrorCode::NONE if starts_inside_batch(&requested, fetched) => {
                Target::FirstBatch(Box::new(fetched.clone()))
            }
            ErrorCode::NONE => Target::Diverging(fetched.diverging?),
            ErrorCode::OFFSET_OUT_OF_RANGE if fetched.log_start >= Offset(0) => Target::LeaderStart {
                offset: fetched.log_start,
                lacks_tombstones: fetched.removed_tombstones_end.is_some(),
            },
            _ => return None,
        };
        Some(Self { replica: replica.clone(), requested, target })
    }

    fn run(self) -> (PartitionId, Result<(), FollowError>) {
        let result = match self.target {
            Target::Diverging(leader) => self.replica.truncate(&self.requested, leader).map(drop),
            Target::LeaderStart { offset, lacks_tombstones } => {
                self.replica.truncate_fully_and_start_at(&self.requested, offset, lacks_tombstones)
            }
            Target::FirstBatch(fetched) => {
                let records = fetched.records.to_bytes().unwrap_or_default();
                self.replica.append_with_tiers(
                    &self.requested,
                    &FetchedData::of(&fetched, &records),
                    fetched.tiers,
                )
            }
        };
        (self.replica.partition, result)
    }
}

fn starts_inside_batch(requested: &Position, fetched: &FetchedPartition) -> bool {
    let has_batch =
        |records: Bytes| FetchedData::of(fetched, &records).batch_around(requested.offset).is_some();
    requested.log_start == requested.offset && fetched.records.to_bytes().is_ok_and(has_batch)
}

/// Returns the results once all truncations have ended. The session must not append to their logs meanwhile.
pub(super) async fn run_all(
    tasks: &TaskScope,
    truncations: Vec<Truncation>,
) -> Vec<(PartitionId, Result<(), FollowError>)> {
    let running = stream::iter(truncations).map(|truncation| tasks.run_blocking(|| truncation.run()));
    running.buffer_unordered(THREADS_MAX).filter_map(std::future::ready).collect().await
}
