//! Finds records by timestamp in both tiers. Manifest and indexes have the largest timestamps, so a search loads about one block.

use std::{cmp::Reverse, sync::Arc, task::Poll};

use quorate_protocol::{batch::Batches, errors::ErrorCode};
use tokio::sync::Semaphore;

use super::{
    RemoteReads,
    blocks::LoadedBlock,
    cache::Waiter,
    reader::{BucketReader, RemoteRecords},
};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::PrefetchTarget,
    partition::{
        replica::{FoundOffset, Isolation, OffsetSpec, Replica, search_batch},
        work_queue::WorkQueue,
    },
    runtime::TaskScope,
    tiered::{
        manifest::RemoteSegment,
        segment::{Block, SegmentIndex},
    },
};

/// The order of the records that a search accepts: the lowest is its result.
type Rank = (Reverse<i64>, Offset);

impl RemoteReads {
    /// As [`Replica::list_offset_with`] for a timestamp or the largest one, in both tiers.
    pub(crate) async fn search(
        &self,
        replica: &Arc<Replica>,
        wanted: OffsetSpec,
        epoch: LeaderEpoch,
        isolation: Option<Isolation>,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let log_start = || {
            let found = replica.list_offset_with(OffsetSpec::Earliest, epoch, isolation);
            found
                .map_err(|error| error.error_code())?
                .map(|found| found.offset)
                .ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)
        };
        log_start()?;
        // In this order, a segment that is deleted from the disk meanwhile is searched in the bucket.
        let mut best = self.search_local(replica, wanted, epoch).await?;
        let woken = Arc::new(WorkQueue::default());
        loop {
            let start = log_start()?;
            // A tool that compares replicas gets the local records of a follower.
            let is_remote = |local_start: &Offset| {
                start < *local_start && (isolation.is_some() || replica.progress().leads)
            };
            let Some(local_start) = replica.tiering().local_start().filter(is_remote) else { break };
            match self.remote_records(replica, start, local_start, &Waiter::new(&woken, 0)) {
                Poll::Ready(records) => {
                    let (records, tasks) = (
                        records.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?,
                        &self.replication.node.runtime.tasks,
                    );
                    let search = Search { wanted, start, best };
                    best = search
                        .run(&self.reader, &records, (tasks, &self.searches))
                        .await
                        .ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?
                        .best;
                    break;
                }
                Poll::Pending => drop(woken.take().await),
            }
        }
        best.map_or(Ok(None), |found| if_visible(replica, found, epoch, isolation))
    }

    /// Searches up to the log end, because an invisible record with the largest timestamp hides all others.
    async fn search_local(
        &self,
        replica: &Arc<Replica>,
        wanted: OffsetSpec,
        epoch: LeaderEpoch,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let target = match wanted {
            OffsetSpec::ForTimestamp(timestamp) => PrefetchTarget::Timestamp(timestamp),
            _ => PrefetchTarget::MaxTimestampOfLog,
        };
        self.replication.storage.prefetch(vec![(replica.clone(), target)], usize::MAX).await;
        // The semaphore is never closed.
        let _permit = self.searches.acquire().await;
        let (replica, tasks) = (replica.clone(), &self.replication.node.runtime.tasks);
        let found = tasks.run_blocking(move || replica.list_offset_with(wanted, epoch, None)).await;
        found.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?.map_err(|error| {
            tracing::debug!("no offset is listed: {error}");
            error.error_code()
        })
    }
}

/// Returns an offset if the reader can fetch it, and fails if a new leader cannot decide that yet (KIP-207).
pub(crate) fn if_visible(
    replica: &Replica,
    found: FoundOffset,
    epoch: LeaderEpoch,
    isolation: Option<Isolation>,
) -> Result<Option<FoundOffset>, ErrorCode> {
    let progress = replica.progress();
    if isolation
        .is_some_and(|isolation| found.offset < isolation.end(progress.high_watermark, progress.last_stable))
    {
        return Ok(Some(found));
    }
    let end =
        replica.list_offset_with(OffsetSpec::Latest, epoch, isolation).map_err(|error| error.error_code())?;
    Ok(end.is_some_and(|end| found.offset < end.offset).then_some(found))
}

/// A search among the records from `start` on.
#[derive(Clone, Copy)]
pub(super) struct Search {
    pub(super) wanted: OffsetSpec,
    pub(super) start: Offset,
    pub(super) best: Option<FoundOffset>,
}

impl Search {
    /// Improves the result with the records in the bucket. `None` if they cannot be read.
    pub(super) async fn run(
        mut self,
        reader: &BucketReader,
        records: &RemoteRecords,
        (tasks, threads): (&TaskScope, &Semaphore),
    ) -> Option<Self> {
        let mut last_segment = None;
        while let Some(segment) = self.next_segment(records, &mut last_segment) {
            let (index, mut last_block) = (reader.index(records, &segment).await?, None);
            while let Some(block) = self.next_block(records, &index, &mut last_block) {
                let loaded = reader.block(records, &segment, &block).await?;
                // The semaphore is never closed.
                let _permit = threads.acquire().await;
                self = tasks.run_blocking(move || self.in_block(&loaded)).await??;
            }
        }
        Some(self)
    }

    fn next_segment(&self, records: &RemoteRecords, last: &mut Option<Rank>) -> Option<RemoteSegment> {
        let segments = records.segments_from(self.start);
        self.most_promising(segments.map(|segment| (segment.max_timestamp, segment.base, *segment)), last)
    }

    fn next_block(
        &self,
        records: &RemoteRecords,
        index: &SegmentIndex,
        last: &mut Option<Rank>,
    ) -> Option<Block> {
        let blocks = records.blocks_from(index, self.start);
        self.most_promising(blocks.map(|block| (block.max_timestamp, block.offsets.start, block)), last)
    }

    /// Returns the best part after `last` that may improve the result. Each comes with its largest timestamp and its first
    /// offset. The record with that timestamp may be deleted.
    fn most_promising<T>(
        &self,
        parts: impl Iterator<Item = (i64, Offset, T)>,
        last: &mut Option<Rank>,
    ) -> Option<T> {
        let ranked = parts
            .filter_map(|(timestamp, offset, part)| Some((self.improved_rank(timestamp, offset)?, part)));
        let (rank, part) = ranked.filter(|(rank, _)| Some(*rank) > *last).min_by_key(|(rank, _)| *rank)?;
        *last = Some(rank);
        Some(part)
    }

    fn in_block(mut self, loaded: &LoadedBlock) -> Option<Self> {
        let content = Some(loaded.content()).filter(|content| !content.is_empty())?;
        for batch in Batches::of(&content) {
            let batch = batch.ok()?;
            let header = batch.header();
            if header.next_offset() > self.start
                && self.improved_rank(header.max_timestamp, header.base_offset).is_some()
            {
                let found = search_batch(&batch, self.wanted, self.start).ok()?;
                self.best = found
                    .filter(|found| self.improved_rank(found.timestamp, found.offset).is_some())
                    .or(self.best);
            }
        }
        Some(self)
    }

    /// Returns the rank of a record if it is better than the result so far.
    fn improved_rank(&self, timestamp: i64, offset: Offset) -> Option<Rank> {
        let rank = |timestamp: i64, offset| match self.wanted {
            OffsetSpec::ForTimestamp(since) => (timestamp >= since).then_some((Reverse(0), offset)),
            _ => (timestamp >= 0).then_some((Reverse(timestamp), offset)),
        };
        let best = self.best.and_then(|best| rank(best.timestamp, best.offset));
        rank(timestamp, offset).filter(|rank| best.is_none_or(|best| *rank < best))
    }
}
