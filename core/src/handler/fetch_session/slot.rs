//! One partition of a fetch: its position, the offsets that the client has received, and the pending response.

use std::sync::Arc;

use quorate_protocol::{
    errors::ErrorCode,
    fetch::FetchPartition,
    fetch_response::{FetchedPartition, LeaderTiers},
    outgoing::{FramePart, TransferableRecords},
    topics::TopicRef,
};

use super::{fetcher::Fetcher, replica_selector::Route};
use crate::{
    broker::{
        Broker,
        remote_reads::{RemoteReads, Tier, Waiter},
    },
    handler::partitions::{find_replica, find_topic},
    ids::{NodeId, Offset},
    metadata::Image,
    partition::{
        last_request::LastRequest,
        replica::{FetchError, FetchQuery, FetchWatch, Isolation, Located, LogReadResult, Reader, Replica},
        work_queue::WorkQueue,
    },
    security::authorizer::{Caller, Operation},
};

/// The level of the logger of Fetch applies to its reads too.
const LOGGER: &str = "quorate_core::handler::fetch::slot";

/// One partition of a fetch.
pub(super) struct Slot {
    /// The partition and its fetch position, from the last request that named it.
    pub(super) wanted: FetchPartition,
    /// Orders the partitions of a response. One whose records were sent moves to the end, so that none starves.
    pub(super) turn: u64,
    /// The replica that was read last; `None` if this node has none.
    pub(super) replica: Option<Arc<Replica>>,
    /// Selected before each read.
    pub(super) route: Route,
    /// Watches the replica's progress; `None` once it has made some.
    pub(super) watch: Option<FetchWatch>,
    /// The result of the last read for the current request.
    pub(super) outcome: Option<ReadResult>,
    /// The offsets that the client has received; `None` if it may have none.
    pub(super) known: Option<Offsets>,
    /// The last request whose response had records of this partition; `None` once the client has fetched beyond them,
    /// which acknowledges them.
    pub(super) sent_in: Option<u64>,
    /// True if the leader has processed the follower's position in `wanted`.
    pub(super) is_reported: bool,
}

/// The offsets of a partition in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start: Offset,
    tiers: Option<LeaderTiers>,
}

/// The result of reading a partition.
pub(super) struct ReadResult {
    pub(super) fetched: FetchedPartition,
    /// True if the log has more records than `fetched`.
    has_more: bool,
    tier: Tier,
}

/// The facts of a session that its reads need.
#[derive(Clone, Copy)]
pub(super) struct ReadContext<'a> {
    pub(super) fetcher: Fetcher,
    pub(super) isolation: Isolation,
    pub(super) last_request: &'a LastRequest,
    /// `None` before the start of the node.
    pub(super) remote_reads: Option<&'a Arc<RemoteReads>>,
    /// Receives the place of a partition whose records have arrived from the bucket.
    pub(super) progressed: &'a Arc<WorkQueue<usize>>,
}

/// The bytes that a partition may add to the response (KIP-74).
#[derive(Clone, Copy, Debug)]
pub(super) enum ByteLimit {
    None,
    Bytes(usize),
    /// At most these bytes, or one larger batch: the response has no records yet.
    FirstBatch(usize),
}

impl ByteLimit {
    /// Returns the limit for the next partition of a response with `bytes`.
    pub(super) fn left(bytes_max: usize, bytes: usize) -> Self {
        if bytes == 0 { Self::FirstBatch(bytes_max) } else { Self::Bytes(bytes_max.saturating_sub(bytes)) }
    }
}

impl ReadResult {
    fn without_records(fetched: FetchedPartition) -> Self {
        Self { fetched, has_more: false, tier: Tier::Local }
    }

    /// True if a read at the same position returns nothing until the replica makes progress.
    pub(super) fn is_idle(&self) -> bool {
        !self.needs_action() && self.fetched.records.is_empty() && !self.has_more
    }

    /// True for an error, a diverging epoch and a preferred read replica.
    fn needs_action(&self) -> bool {
        let FetchedPartition { error, diverging, preferred_replica, .. } = &self.fetched;
        !error.is_none() || diverging.is_some() || *preferred_replica != NodeId::NONE
    }

    /// Returns the offsets for the client; `None` after an error, so that they are sent again.
    pub(super) fn offsets(&self) -> Option<Offsets> {
        let FetchedPartition { error, high_watermark, last_stable_offset, log_start, tiers, .. } =
            self.fetched;
        error.is_none().then_some(Offsets { high_watermark, last_stable_offset, log_start, tiers })
    }
}

impl Slot {
    pub(super) fn new(wanted: FetchPartition, turn: u64) -> Self {
        Self {
            wanted,
            turn,
            replica: None,
            route: Route::LeaderOnly,
            watch: None,
            outcome: None,
            known: None,
            sent_in: None,
            is_reported: false,
        }
    }

    /// Sets the position from a request that names the partition. A follower may have dropped the last response, so its request
    /// defines the offsets that it has. A consumer, which sends no log start offset, gets none again: after a response without
    /// records kafka-python forgets its leader epoch, and would miss a truncation.
    pub(super) fn update(&mut self, wanted: FetchPartition) {
        if wanted.high_watermark.is_some() || wanted.log_start >= Offset(0) {
            self.known = self.known.zip(wanted.high_watermark).map(|(known, high_watermark)| Offsets {
                high_watermark: known.high_watermark.min(high_watermark),
                log_start: known.log_start.min(wanted.log_start),
                tiers: None,
                ..known
            });
        }
        if wanted.offset > self.wanted.offset {
            self.sent_in = None;
        }
        self.wanted = FetchPartition { topic: self.wanted.topic.clone(), ..wanted };
        self.is_reported = false;
    }

    /// Returns the partition's replica, if the caller may read it.
    pub(super) fn find_replica(
        &self,
        broker: &Broker,
        image: &Image,
        caller: &Caller,
    ) -> Result<Arc<Replica>, ErrorCode> {
        find_replica(
            broker,
            find_topic(image, caller, Operation::Read, &self.wanted.topic)?,
            self.wanted.index,
        )
    }

    /// Reads the partition at its position.
    pub(super) fn read(
        &mut self,
        replica: &Arc<Replica>,
        place: usize,
        context: ReadContext<'_>,
        limit: ByteLimit,
    ) {
        let ReadContext { fetcher, isolation, last_request, remote_reads, progressed } = context;
        let wanted = &self.wanted;
        let own_max = usize::try_from(wanted.max_bytes).unwrap_or(0);
        let limit = if matches!(self.route, Route::Redirect(_)) { ByteLimit::None } else { limit };
        let (max_bytes, at_least_one) = match limit {
            ByteLimit::None => (0, false),
            ByteLimit::Bytes(bytes) => (bytes.min(own_max), false),
            ByteLimit::FirstBatch(bytes) => (bytes.min(own_max), true),
        };
        let query = FetchQuery {
            reader: self.reader(replica, fetcher, last_request),
            from: wanted.offset,
            leader_epoch: wanted.leader_epoch,
            last_epoch: wanted.last_epoch,
            max_bytes: u32::try_from(max_bytes).unwrap_or(u32::MAX),
            at_least_one,
        };
        let (is_replica, local_start) =
            (fetcher != Fetcher::Consumer, wanted.local_start.unwrap_or_default());
        let result = match remote_reads.filter(|_| !is_replica) {
            Some(reads) => reads.read(replica, &query, isolation, || Waiter::new(progressed, place)),
            None => replica.locate_for(&query, isolation, local_start).map(|located| match located {
                Located::Local(result) => (result, Tier::Local),
                Located::Remote { offsets, .. } if is_replica => (offsets, Tier::Moved),
                Located::Remote { offsets, .. } => (offsets, Tier::Failed),
            }),
        };
        self.is_reported = true;
        let mut outcome = outcome(wanted, result, is_replica);
        if let Fetcher::Replica { node, .. } = fetcher {
            replica.tiering().complete_response(
                node,
                wanted,
                outcome.tier == Tier::Moved,
                &mut outcome.fetched,
            );
        }
        if let Route::Redirect(follower) = self.route
            && !outcome.needs_action()
        {
            outcome.fetched.preferred_replica = follower;
        }
        self.outcome = Some(outcome);
    }

    fn reader(&self, replica: &Replica, fetcher: Fetcher, last_request: &LastRequest) -> Reader {
        match fetcher {
            Fetcher::Consumer if self.route == Route::AnyReplica => Reader::ConsumerOfAnyReplica,
            Fetcher::Consumer => Reader::Consumer,
            Fetcher::Replica { node, broker_epoch, .. } => {
                let FetchPartition {
                    log_start, synced_end, cleaned_end, committed_end, is_disk_full, ..
                } = self.wanted;
                let synced_end =
                    synced_end.filter(|_| self.wanted.counts_only_synced() || replica.is_topic_synced());
                let last_request = last_request.clone();
                Reader::Replica {
                    node,
                    broker_epoch,
                    log_start,
                    synced_end,
                    cleaned_end,
                    committed_end,
                    is_disk_full,
                    last_request,
                }
            }
        }
    }

    /// Sets an error. The next request looks the partition up again.
    pub(super) fn fail(&mut self, error: ErrorCode) {
        let fetched = FetchedPartition::failed(self.wanted.topic.clone(), self.wanted.index, error);
        (self.replica, self.watch) = (None, None);
        self.outcome = Some(ReadResult::without_records(fetched));
    }

    /// True if records were sent in the response to a request after `acknowledged`.
    pub(super) fn is_in_flight(&self, acknowledged: u64) -> bool {
        self.sent_in.is_some_and(|request| request > acknowledged)
    }

    pub(super) fn is_watching(&self, replica: &Arc<Replica>) -> bool {
        self.watch.is_some() && self.replica.as_ref().is_some_and(|watched| Arc::ptr_eq(watched, replica))
    }

    /// The bytes of records that were read.
    pub(super) fn bytes(&self) -> usize {
        self.outcome.as_ref().map_or(0, |outcome| outcome.fetched.records.len())
    }

    /// True if waiting would add no records to those that were read. Records from the bucket do not wait in its cache.
    pub(super) fn is_limited(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| match outcome.tier {
            Tier::Local => outcome.has_more,
            Tier::Remote { .. } | Tier::Moved => true,
            Tier::Loading | Tier::Failed => false,
        })
    }

    /// True if the records are on their way from the bucket.
    pub(super) fn is_loading(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.tier == Tier::Loading)
    }

    /// True if the bucket cannot be read.
    pub(super) fn is_unreadable(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.tier == Tier::Failed)
    }

    /// The bytes of the bucket's cache that the records keep.
    pub(super) fn pinned_bytes(&self) -> usize {
        match self.outcome {
            Some(ReadResult { tier: Tier::Remote { pinned_bytes }, .. }) => pinned_bytes,
            _ => 0,
        }
    }

    /// True if only the bucket has the records at the position.
    pub(super) fn is_remote(&self, replica: &Arc<Replica>) -> bool {
        replica.tiering().local_start().is_some_and(|start| self.wanted.offset < start)
    }

    /// Treats the last read as if the log had no more records.
    pub(super) fn set_idle(&mut self) {
        if let Some(outcome) = &mut self.outcome {
            outcome.has_more = false;
        }
    }

    /// True if the result has anything that the client of a session has not received.
    pub(super) fn has_changes(&self, outcome: &ReadResult) -> bool {
        outcome.needs_action() || !outcome.fetched.records.is_empty() || self.known != outcome.offsets()
    }

    /// True if the response is sent before `min_bytes` are available, because the client has to act.
    pub(super) fn is_urgent(&self) -> bool {
        // A consumer beyond the end of a copy would repeat its fetch at once.
        let waits_for_copy = |outcome: &ReadResult| {
            outcome.fetched.error == ErrorCode::OFFSET_NOT_AVAILABLE
                && self.replica.as_ref().is_some_and(|replica| replica.progress().leads)
        };
        !self.is_unreadable()
            && self.outcome.as_ref().is_some_and(|outcome| outcome.needs_action() && !waits_for_copy(outcome))
    }

    /// True if the result raises the high watermark of a follower.
    pub(super) fn raises_high_watermark(&self) -> bool {
        let Some(outcome) = &self.outcome else { return false };
        let known = self.known.map(|known| known.high_watermark).or(self.wanted.high_watermark);
        // A follower's high watermark is limited by its log end offset.
        let reached = outcome.fetched.high_watermark.min(self.wanted.offset);
        known.is_some_and(|known| reached > known)
    }
}

fn outcome(
    wanted: &FetchPartition,
    result: Result<(LogReadResult, Tier), FetchError>,
    is_replica: bool,
) -> ReadResult {
    let (topic, index) = (wanted.topic.clone(), wanted.index);
    let (result, tier) = match result {
        Ok((_, Tier::Failed)) => {
            let fetched = FetchedPartition::failed(topic, index, ErrorCode::KAFKA_STORAGE_ERROR);
            let fetched = FetchedPartition { aborted: None, ..fetched };
            return ReadResult { fetched, has_more: false, tier: Tier::Failed };
        }
        Ok(read) => read,
        Err(error) => return ReadResult::without_records(failed(topic, index, &error, is_replica)),
    };
    let mut fetched = FetchedPartition::failed(topic, index, ErrorCode::NONE);
    fetched.high_watermark = result.high_watermark;
    fetched.last_stable_offset = result.last_stable;
    fetched.aborted = result.aborted;
    fetched.log_start = result.log_start;
    fetched.diverging = result.diverging;
    fetched.removed_tombstones_end = result.removed_tombstones_end;
    fetched.cleaned_end = result.cleaned_end;
    if let Some(region) = result.region {
        fetched.records = TransferableRecords([FramePart::File(region)].into_iter().collect());
    }
    ReadResult { fetched, has_more: result.has_more, tier }
}

fn failed(topic: TopicRef, index: i32, error: &FetchError, is_replica: bool) -> FetchedPartition {
    let mut fetched = FetchedPartition::failed(topic, index, error.error_code());
    fetched.aborted = None;
    match error {
        FetchError::Storage(storage) => {
            tracing::warn!(target: LOGGER, "partition {index} of a topic cannot be read: {storage}");
        }
        // A follower whose log ends before the leader's log start offset continues there.
        FetchError::OutOfRange { start, .. } if is_replica => fetched.log_start = *start,
        FetchError::LacksTombstones { start, removed_end, .. } => {
            (fetched.log_start, fetched.removed_tombstones_end) = (*start, Some(*removed_end));
        }
        _ => {}
    }
    fetched
}
