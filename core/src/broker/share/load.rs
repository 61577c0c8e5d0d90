//! Loads a share-partition, and checks that its stored state has not been replaced since.
//!
//! A reset or a deletion needs a group without members, so its next member adds the partition to a session. Each addition
//! therefore waits for a check that begins after it. The other sessions continue meanwhile. A session can also outlive its
//! membership, so a request that follows a pause of its session, or a time without writes, waits for a check too.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    errors::ErrorCode,
    share::{StoredState, UNRESOLVED_OFFSET},
};

use super::partition::{REPLACED, SharePartition, client_error};
use crate::{
    ids::LeaderEpoch,
    metadata::share::OffsetReset,
    partition::{
        replica::{Isolation, OffsetSpec, Replica},
        share::{InFlightRecords, truncate},
        wakeups,
    },
    runtime::Moment,
};

/// The pause before a load is repeated. A new leader's high watermark is known after a fetch of its followers.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// After this time without a confirmed write or check, the next request needs a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The same, for a session that has paused this long. Leaving a group, its reset and joining it again take longer.
const PAUSE: Duration = Duration::from_millis(500);

/// The use of a share-partition by a session.
#[derive(Clone)]
pub(super) struct Subscription {
    pub(super) partition: Arc<SharePartition>,
    /// The number of the check that the session waits for.
    pub(super) check: u64,
    /// The time of the last response.
    pub(super) last_used: Moment,
}

impl Subscription {
    /// Returns whether a request in this leader epoch can use it without another check.
    pub(super) fn is_valid(&self, epoch: LeaderEpoch) -> bool {
        let (state, now) = (self.partition.lock(), self.partition.now());
        let age_max = if now.since(self.last_used) < PAUSE { CHECK_INTERVAL } else { PAUSE };
        let is_confirmed = state.completed_checks < self.check || now.since(state.confirmed) < age_max;
        self.partition.leader_epoch == epoch && state.closed.is_none() && is_confirmed
    }
}

impl SharePartition {
    pub(super) fn subscribe(self: &Arc<Self>) -> Subscription {
        let mut state = self.lock();
        if state.requested_checks == state.completed_checks {
            self.spawn(self.clone().run_checks());
        }
        state.requested_checks += 1;
        state.is_idle = false;
        Subscription { partition: self.clone(), check: state.requested_checks, last_used: self.now() }
    }

    async fn run_checks(self: Arc<Self>) {
        let mut resolved = None;
        loop {
            let (requested, is_loaded) = {
                let state = self.lock();
                (state.requested_checks, state.records.is_some())
            };
            match if is_loaded { self.check().await } else { self.load(&mut resolved).await } {
                Ok(()) if self.complete_checks(requested) => return,
                Ok(()) => {}
                // Clients treat these errors of a ShareFetch as fatal, or refresh their metadata in vain.
                Err(ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::OFFSET_NOT_AVAILABLE) => {
                    // The cache and this task have the other references.
                    let is_used = Arc::strong_count(&self) > 2;
                    if self.closed().is_some() || !is_used {
                        return self.close(REPLACED);
                    }
                    self.context.node.runtime.clock.sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return self.close(error),
            }
        }
    }

    /// Returns whether no further check is requested.
    fn complete_checks(self: &Arc<Self>, completed: u64) -> bool {
        let _wakeups = wakeups::defer();
        let mut state = self.lock();
        (state.completed_checks, state.confirmed) = (completed, self.now());
        state.waiters.wake_all();
        self.start_tasks(&mut state);
        state.requested_checks == completed || state.closed.is_some()
    }

    async fn check(&self) -> Result<(), ErrorCode> {
        let ((state_epoch, start_offset), is_written) = {
            let state = self.lock();
            (state.loaded, state.is_written)
        };
        let stored = self.context.share_state.summarize(&self.id).await.map_err(client_error)?;
        if stored.leader_epoch > self.leader_epoch {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        // A group that is deleted and created again may reach the same state epoch, and a deposed leader may write its state.
        let is_new = stored.leader_epoch < self.leader_epoch
            || (stored.written_epoch.is_none() && (is_written || stored.start_offset != start_offset));
        if is_new || stored.state_epoch != state_epoch { Err(REPLACED) } else { Ok(()) }
    }

    /// `resolved` keeps the start offset of an attempt, because a later one would skip the records in between.
    async fn load(&self, resolved: &mut Option<i64>) -> Result<(), ErrorCode> {
        let stored = self.context.share_state.read(&self.id, self.leader_epoch).await;
        if matches!(stored, Err(ErrorCode::INVALID_REQUEST)) {
            // The group coordinator initializes a partition only once, and members get only UNKNOWN_SERVER_ERROR.
            tracing::warn!(
                group = ?self.id.group,
                "{}-{} is not delivered, because the share group has no state for it. If this lasts, the state is lost: stop \
                 the members, and run 'quorate group reset-offsets'",
                self.replica()?.topic,
                self.id.partition.index
            );
        }
        let mut stored = stored.map_err(client_error)?;
        let is_unresolved = stored.start_offset <= UNRESOLVED_OFFSET;
        let mut is_lowered = false;
        if is_unresolved {
            stored.start_offset = match *resolved {
                Some(offset) => offset,
                None => *resolved.insert(self.resolve_start().await?),
            };
        } else if let Some(written) = stored.written_epoch.filter(|written| *written < self.leader_epoch) {
            is_lowered = self.lower(&mut stored, written)?;
        }
        let records = InFlightRecords::load(&stored, self.leader_epoch, &self.rules());
        if is_unresolved || is_lowered {
            let mut update = records.snapshot();
            update.replaces = is_lowered;
            self.write(update).await?;
        }
        let mut state = self.lock();
        state.loaded = (stored.state_epoch, stored.start_offset);
        state.is_written |= stored.written_epoch.is_some();
        state.records = state.closed.is_none().then_some(records);
        Ok(())
    }

    /// Removes the state of records that an unclean election or a resync has replaced. Returns whether there was any.
    fn lower(&self, stored: &mut StoredState, written: LeaderEpoch) -> Result<bool, ErrorCode> {
        let (replica, partition) = (self.replica()?, self.id.partition);
        // The epochs of a mirror's own leaders are not in its log.
        let in_log = replica.inspect_log(|log, _| log.end_offset_for_epoch(written));
        let in_log = in_log.map_err(|error| error.error_code())?.map(|epoch| epoch.end.0);
        // The log is that of this epoch's leader only if the replica still leads.
        self.replica()?;
        let image = self.context.node.image();
        let resynced = image.mirrors.partition(partition).and_then(|copy| copy.truncated_since(written));
        let Some(end) = in_log.into_iter().chain(resynced).min() else { return Ok(false) };
        let is_lowered = truncate(stored, end);
        if is_lowered {
            tracing::warn!(
                group = ?self.id.group,
                "{}-{}: the log was truncated to offset {end} after leader epoch {written}. The share group gets the records \
                 from that offset on",
                replica.topic,
                partition.index
            );
        }
        Ok(is_lowered)
    }

    /// Applies `share.auto.offset.reset`.
    async fn resolve_start(&self) -> Result<i64, ErrorCode> {
        let (replica, epoch, context) = (self.replica()?, self.leader_epoch, &self.context);
        let isolation = Some(Isolation::ReadUncommitted);
        let reset = OffsetReset::of(&context.node.image(), &self.id.group);
        let bound = if reset == OffsetReset::Earliest { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let bound = replica.list_offset_with(bound, epoch, isolation).map_err(|error| error.error_code())?;
        let bound = bound.ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)?.offset.0;
        let OffsetReset::ByDuration(age) = reset else { return Ok(bound) };
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let since = context.node.runtime.clock.wall_ms().saturating_sub(age_ms).max(0);
        let found =
            context.remote_reads.search(&replica, OffsetSpec::ForTimestamp(since), epoch, isolation).await?;
        Ok(found.map_or(bound, |found| found.offset.0))
    }

    /// Returns the replica, if it leads in this epoch and its log is in service: the end of a damaged log is not that of the
    /// partition.
    fn replica(&self) -> Result<Arc<Replica>, ErrorCode> {
        let replica =
            self.context.replication.replica(self.id.partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        self.progress_of(&replica)?;
        Ok(replica)
    }
}
