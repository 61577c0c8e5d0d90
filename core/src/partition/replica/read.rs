//! Reads for consumers and followers, and the check whether their logs diverge from the leader's.
//!
//! A read takes a snapshot of the segments under the replica's lock, and finds and verifies its batches without it. It holds
//! the lock throughout only for the newest batches, or if it has failed on a snapshot, or if its snapshots were outdated
//! repeatedly.

use std::sync::Arc;

use quorate_protocol::{
    errors::ErrorCode,
    fetch_response::{AbortedTransaction, EpochEndOffset},
    outgoing::FileRegion,
};
use thiserror::Error;

use crate::{
    ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset},
    log::{Fetched, LogSnapshot, ReadError, ReadKind, ReadRequest, SnapshotError},
    partition::{
        last_request::LastRequest,
        leader::{FollowerError, LeaderState},
    },
};

use super::{Isolation, Replica, Role, State};

/// A read that truncations, deletions or the log cleaner have outdated this often is done under the lock.
const SNAPSHOTS_MAX: usize = 3;

/// The replica does not serve the partition.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum NotServed {
    /// Another node is the leader, or none, or the leader has not recovered from an unclean election.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The request has an older leader epoch (KIP-320).
    #[error("leader epoch {requested} is older than the current epoch {current}")]
    FencedLeaderEpoch { requested: LeaderEpoch, current: LeaderEpoch },
    /// The request has a newer leader epoch than this node.
    #[error("leader epoch {requested} is newer than the current epoch {current}")]
    UnknownLeaderEpoch { requested: LeaderEpoch, current: LeaderEpoch },
    /// The leader's log is damaged or its disk has failed, so that its log end is not that of the partition.
    #[error("the log of the leader is out of service")]
    OutOfService,
}

impl NotServed {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FENCED_LEADER_EPOCH,
            Self::UnknownLeaderEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
            Self::OutOfService => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

#[derive(Clone, Debug)]
pub enum Reader {
    /// A client, which reads up to the high watermark.
    Consumer,
    /// A client that a follower serves too, up to its own high watermark (KIP-392).
    ConsumerOfAnyReplica,
    /// A follower, authenticated by its connection, which reads up to the log end.
    Replica {
        node: NodeId,
        broker_epoch: BrokerEpoch,
        /// The follower's log start offset. Its log is empty if it fetches from there.
        log_start: Offset,
        /// Synced end of the follower's log; `None` if the request lacks it, or both replicas take the topic for
        /// `replicated`. They differ until both have applied a change of the durability.
        synced_end: Option<Offset>,
        /// See [`removed_tombstones`](crate::partition::removed_tombstones).
        cleaned_end: Option<EpochEndOffset>,
        /// The end of the records that the follower does not truncate.
        committed_end: Option<EpochEndOffset>,
        is_disk_full: bool,
        /// The follower's fetch session.
        last_request: LastRequest,
    },
}

impl Reader {
    fn kind(&self, isolation: Isolation) -> ReadKind {
        match (self, isolation) {
            (Self::Replica { .. }, _) => ReadKind::Batches,
            (_, Isolation::ReadCommitted) => ReadKind::Committed,
            (_, Isolation::ReadUncommitted) => ReadKind::Records,
        }
    }
}

/// A Fetch request for one partition.
#[derive(Clone, Debug)]
pub struct FetchQuery {
    pub reader: Reader,
    pub from: Offset,
    /// Leader epoch that the reader knows; [`LeaderEpoch::NONE`] matches any.
    pub leader_epoch: LeaderEpoch,
    /// Leader epoch of the reader's last record; [`LeaderEpoch::NONE`] if the request does not have it.
    pub last_epoch: LeaderEpoch,
    /// Maximum size of the returned batches.
    pub max_bytes: u32,
    /// Returns the first batch even if it is larger than `max_bytes`.
    pub at_least_one: bool,
}

/// Result of a [`FetchQuery`].
#[derive(Clone, Debug)]
pub struct LogReadResult {
    /// Position of the batches in the segment; `None` if there are none, or the first one exceeds the limit.
    pub region: Option<FileRegion>,
    /// The log has more batches for this reader than `region` contains.
    pub has_more: bool,
    /// The end offset of the last epoch that both logs have, if the reader's log diverges from this one (KIP-595). Then
    /// `region` is `None`.
    pub diverging: Option<EpochEndOffset>,
    pub high_watermark: Offset,
    pub last_stable: Offset,
    /// The aborted transactions that may have records in `region`; `None` with [`Isolation::ReadUncommitted`].
    pub aborted: Option<Vec<AbortedTransaction>>,
    pub log_start: Offset,
    /// The log lacks tombstones below this offset, see [`Log::removed_tombstones_end`](crate::log::Log). `None` if a
    /// follower has fetched beyond it.
    pub removed_tombstones_end: Option<Offset>,
    /// The cleaned end of the follower's log with these records.
    pub cleaned_end: Option<EpochEndOffset>,
}

impl LogReadResult {
    fn with_batches(self, Fetched { data, aborted }: Fetched) -> Self {
        Self { region: data.region, has_more: data.has_more, aborted: self.aborted.map(|_| aborted), ..self }
    }
}

/// The tier that has the batches of a read.
#[derive(Clone, Debug)]
pub(crate) enum Located {
    /// They were read from the disk, or there are none yet.
    Local(LogReadResult),
    /// Only the bucket has those below `local_start`. `offsets` has no batches.
    Remote { offsets: LogReadResult, local_start: Offset },
}

/// The result of the part of a read that holds the lock.
#[expect(
    clippy::large_enum_variant,
    reason = "it is only returned, and a box would cost each read an allocation"
)]
pub(super) enum ReadStep {
    Done(Located),
    /// The batches have to be read from the snapshot.
    Deferred(LogReadResult, LogSnapshot, ReadRequest, ReadKind),
}

#[derive(Debug, Error)]
pub enum FetchError {
    /// The partition is not served here, or not to this reader.
    #[error(transparent)]
    NotServed(#[from] NotServed),
    /// The offset is not in the log. A follower restarts at the log start.
    #[error("offset {requested} is out of range: the log has offsets from {start} to {end}")]
    OutOfRange { requested: Offset, start: Offset, end: Offset },
    /// The follower's log may lack tombstones that the log cleaner has removed here. It must copy the log from its start.
    #[error(
        "tombstones below offset {removed_end} were removed, and the log of the follower ends at {requested}"
    )]
    LacksTombstones { requested: Offset, start: Offset, removed_end: Offset },
    /// The log of this follower lacks the reader's last record. Only the leader can decide that the reader has diverged. Or a
    /// mirror has not copied that record yet.
    #[error("the offset is not available on this replica yet")]
    NotAvailable,
    /// The metadata of this node has no such replica; that of the sender may be newer.
    #[error("the sender has no replica in the leader's metadata")]
    UnknownReplica,
    /// The log is out of service, or the disk has failed.
    #[error(transparent)]
    Storage(ReadError),
}

impl From<ReadError> for FetchError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::OutOfRange { offset, start, end } => {
                Self::OutOfRange { requested: offset, start, end }
            }
            other => Self::Storage(other),
        }
    }
}

impl From<FollowerError> for FetchError {
    fn from(reason: FollowerError) -> Self {
        match reason {
            FollowerError::UnknownReplica => Self::UnknownReplica,
            FollowerError::StaleBrokerEpoch => Self::NotServed(NotServed::NotLeader),
        }
    }
}

impl FetchError {
    /// Returns Kafka's error code.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::NotServed(reason) => reason.error_code(),
            Self::OutOfRange { .. } | Self::LacksTombstones { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
            Self::NotAvailable => ErrorCode::OFFSET_NOT_AVAILABLE,
            Self::UnknownReplica => ErrorCode::UNKNOWN_LEADER_EPOCH,
            Self::Storage(_) => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

impl Replica {
    /// Returns the available batches, and records the position of a follower. To wait for more, callers use
    /// [`Replica::watch`] and read again.
    ///
    /// # Errors
    /// [`FetchError`].
    pub fn read(self: &Arc<Self>, query: &FetchQuery) -> Result<LogReadResult, FetchError> {
        self.read_with(query, Isolation::ReadUncommitted)
    }

    /// As [`Replica::read`], with the isolation level of a consumer. Offsets, batches and aborted transactions are from one
    /// moment, so that neither a marker nor the log cleaner comes between them. Files are read without the lock.
    ///
    /// It reads only the disk: for an offset that only the bucket has, the result has `has_more` and no batches.
    ///
    /// # Errors
    /// [`FetchError`].
    pub fn read_with(
        self: &Arc<Self>,
        query: &FetchQuery,
        isolation: Isolation,
    ) -> Result<LogReadResult, FetchError> {
        let (Located::Local(result) | Located::Remote { offsets: result, .. }) =
            self.locate(query, isolation)?;
        Ok(result)
    }

    /// As [`Replica::read_with`], for any topic.
    pub(crate) fn locate(
        self: &Arc<Self>,
        query: &FetchQuery,
        isolation: Isolation,
    ) -> Result<Located, FetchError> {
        self.locate_for(query, isolation, Offset(0))
    }

    /// As [`Replica::locate`], for a reader that has the records below `reader_local_start` only in the bucket.
    pub(crate) fn locate_for(
        self: &Arc<Self>,
        query: &FetchQuery,
        isolation: Isolation,
        reader_local_start: Offset,
    ) -> Result<Located, FetchError> {
        let mut snapshots_left = SNAPSHOTS_MAX;
        loop {
            let (result, mut snapshot, request, kind) =
                match self.begin_read(query, isolation, reader_local_start, snapshots_left > 0)? {
                    ReadStep::Done(located) => return Ok(located),
                    ReadStep::Deferred(result, snapshot, request, kind) => (result, snapshot, request, kind),
                };
            let read = snapshot.read(request, kind);
            let mut state = self.lock_unless_truncating()?;
            if state.is_stopped() {
                return Err(NotServed::NotLeader.into());
            }
            match state.log.finish_read(&snapshot, read) {
                Ok(read) => return Ok(Located::Local(result.with_batches(read))),
                Err(SnapshotError::Outdated) => snapshots_left -= 1,
                Err(SnapshotError::Failed) => snapshots_left = 0,
            }
        }
    }

    /// The part of a read under the lock. With `may_defer`, batches that need a lookup or a verification are left to the caller.
    pub(super) fn begin_read(
        self: &Arc<Self>,
        query: &FetchQuery,
        isolation: Isolation,
        reader_local_start: Offset,
        may_defer: bool,
    ) -> Result<ReadStep, FetchError> {
        let now = self.clock.now();
        let mut guard = self.lock_unless_truncating()?;
        let state = &mut *guard;
        state.check_reader(query)?;
        if state.is_ahead_of_copy(query) {
            return Err(FetchError::NotAvailable);
        }
        let log_start = state.log.log_start();
        let mut result = LogReadResult {
            region: None,
            has_more: false,
            diverging: None,
            high_watermark: state.high_watermark,
            last_stable: state.last_stable(),
            aborted: (isolation == Isolation::ReadCommitted).then(Vec::new),
            log_start,
            removed_tombstones_end: None,
            cleaned_end: None,
        };
        if let Some(diverging) = state.divergence(query, reader_local_start)? {
            if let Reader::Replica { node, committed_end: Some(committed), .. } = query.reader
                && state.must_yield_to(committed)
            {
                self.resign_as_incomplete(guard, node, committed.end);
                return Err(NotServed::NotLeader.into());
            }
            result.diverging = Some(diverging);
            return Ok(ReadStep::Done(Located::Local(result)));
        }
        let end = state.log.end_offset();
        if query.from < log_start || query.from > end {
            return Err(FetchError::OutOfRange { requested: query.from, start: log_start, end });
        }
        let local_start = state.log.local_start();
        if query.from < local_start {
            let offsets = LogReadResult { has_more: true, ..result };
            return Ok(ReadStep::Done(Located::Remote { offsets, local_start }));
        }
        let mut below = isolation.end(result.high_watermark, result.last_stable);
        if let (Reader::Replica { .. }, Some(mut leader)) = (&query.reader, state.leader()) {
            let settings = self.settings.load();
            leader.record_fetch(query, &settings, now, &mut result)?;
            state.advance(&settings, now);
            self.check_offset_order(state);
            result.high_watermark = state.high_watermark;
            result.last_stable = state.last_stable();
            below = end;
        }
        let FetchQuery { from, max_bytes, at_least_one, .. } = *query;
        let request = ReadRequest { from, below, max_bytes, at_least_one };
        let kind = query.reader.kind(isolation);
        if let Some(snapshot) = may_defer.then(|| state.log.begin_read(request, kind)).flatten() {
            self.advance_and_notify(guard, now);
            return Ok(ReadStep::Deferred(result, snapshot, request, kind));
        }
        let read = match kind {
            ReadKind::Batches => {
                state.read_for_follower(request).map(|data| Fetched { data, aborted: Vec::new() })
            }
            ReadKind::Records | ReadKind::Committed => state.log.read_as(request, kind),
        };
        self.advance_and_notify(guard, now);
        Ok(ReadStep::Done(Located::Local(result.with_batches(read?))))
    }

    /// Returns the end offset of an epoch in the leader's log, for readers that search where their log diverges
    /// (KIP-320).
    ///
    /// # Errors
    /// [`NotServed`].
    pub fn epoch_end(
        &self,
        leader_epoch: LeaderEpoch,
        requested: LeaderEpoch,
    ) -> Result<Option<EpochEndOffset>, NotServed> {
        let state = self.lock_unless_truncating()?;
        state.leading(leader_epoch)?;
        Ok(state.end_offset_for_epoch(requested))
    }
}

impl State {
    fn check_reader(&self, query: &FetchQuery) -> Result<(), FetchError> {
        if !matches!(query.reader, Reader::ConsumerOfAnyReplica) {
            let is_follower = matches!(query.reader, Reader::Replica { .. });
            match self.leading(query.leader_epoch) {
                Err(NotServed::OutOfService) if is_follower && self.serves_intact_batches() => {}
                leader => _ = leader?,
            }
        } else if self.leading_or_following(query.leader_epoch)?.is_none()
            && query.from >= self.log.log_start()
            && !matches!(self.divergence(query, Offset(i64::MAX)), Ok(None))
        {
            return Err(FetchError::NotAvailable);
        }
        Ok(())
    }

    /// As [`State::leading`]; `None` on a follower in the requested epoch.
    pub(super) fn leading_or_following(
        &self,
        requested: LeaderEpoch,
    ) -> Result<Option<&LeaderState>, NotServed> {
        match self.leading(requested) {
            Err(NotServed::NotLeader) if self.following().is_some() => {
                self.log.unusable().map_or(Ok(None), |_| Err(NotServed::OutOfService))
            }
            leader => leader.map(Some),
        }
    }

    /// Returns the leader state if the epoch matches and the log is readable. The end of a damaged log must not be
    /// returned: followers would truncate records that only they have.
    pub(super) fn leading(&self, requested: LeaderEpoch) -> Result<&LeaderState, NotServed> {
        let Role::Leader(leader) = &self.role else {
            // A follower knows the leader epoch, so that it can reject a reader with another one.
            let current = self.leader_epoch();
            return Err(match &self.role {
                Role::Follower(_) if requested != LeaderEpoch::NONE && requested < current => {
                    NotServed::FencedLeaderEpoch { requested, current }
                }
                Role::Follower(_) if requested > current => {
                    NotServed::UnknownLeaderEpoch { requested, current }
                }
                _ => NotServed::NotLeader,
            });
        };
        let current = leader.epoch();
        match requested {
            LeaderEpoch::NONE => {}
            requested if requested < current => {
                return Err(NotServed::FencedLeaderEpoch { requested, current });
            }
            requested if requested > current => {
                return Err(NotServed::UnknownLeaderEpoch { requested, current });
            }
            _ => {}
        }
        if leader.is_recovering() {
            return Err(NotServed::NotLeader);
        }
        if self.log.unusable().is_some() {
            return Err(NotServed::OutOfService);
        }
        Ok(leader)
    }

    /// Returns whether a follower outside of the ISR has only records that this log has deleted together with their
    /// epochs. They may have diverged, so the follower must delete them before it joins.
    fn is_unverifiable(&self, query: &FetchQuery) -> bool {
        let (Role::Leader(leader), Reader::Replica { node, log_start, .. }) = (&self.role, &query.reader)
        else {
            return false;
        };
        query.from == self.log.log_start()
            && *log_start < query.from
            && self.log.epochs().entries().first().is_some_and(|first| query.last_epoch < first.epoch)
            && !leader.in_sync().may_contain(*node)
    }

    /// Returns the end offset of the last common epoch if the log of the reader diverges from this one (KIP-595). A request
    /// of a consumer without its last epoch is not checked.
    fn divergence(
        &self,
        query: &FetchQuery,
        reader_local_start: Offset,
    ) -> Result<Option<EpochEndOffset>, FetchError> {
        let comparable_end = self.comparable_end(&query.reader).max(reader_local_start);
        if query.last_epoch == LeaderEpoch::NONE {
            // A follower without local batches may not know the epochs of those in the bucket.
            let has_batches = reader_local_start < query.from;
            return Ok(self.divergence_without_epochs(query, comparable_end).filter(|_| has_batches));
        }
        let (start, end) = (self.log.log_start(), self.log.end_offset());
        let out_of_range = FetchError::OutOfRange { requested: query.from, start, end };
        let Some(own) = self.common_end(query.last_epoch) else { return Err(out_of_range) };
        if query.from < start || self.is_unverifiable(query) {
            return Err(out_of_range);
        }
        let own = EpochEndOffset { end: own.end.min(comparable_end), ..own };
        Ok((own.epoch < query.last_epoch || own.end < query.from).then_some(own))
    }

    /// Returns the offset up to which a log with records of `epoch` can match this one.
    pub(super) fn common_end(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        let mut own = self.end_offset_for_epoch(epoch)?;
        // Retention raises the start of the first epoch in the log. A position that has diverged must not match because of that.
        if let Role::Leader(leader) = &self.role
            && epoch < leader.epoch()
        {
            own.end = own.end.min(self.own_epoch_start(leader));
        }
        Some(own)
    }
}
