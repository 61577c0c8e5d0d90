//! The tiering role: a replica whose oldest records move to the bucket. The [log](crate::log::Log) has its offsets.
//!
//! A leader gets the manifest in [`attach`], and provides the segments in [`upload`]. Its followers learn the tiered end offset in
//! [`follow`], and all replicas delete their oldest segments in [`retention`].

mod attach;
mod follow;
mod retention;
mod upload;

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};

pub(crate) use attach::AttachError;
pub(crate) use follow::TieredStart;
pub(crate) use retention::Trigger;
pub(crate) use upload::{Upload, UploadError};

use super::{Replica, Role, State};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::DiskFailure,
    partition::tier_settings::{BucketUse, TierSettings},
    tiered::manifest::RemoteLog,
};

/// The published local start of a replica that is not tiered.
const NOT_TIERED: i64 = -1;

/// An append to a hanging disk holds the lock for longer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// The offsets and sizes of a tiered replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tiers {
    pub(crate) tiered_epoch: u32,
    /// `Some` on a leader that may change the bucket: also a recovering one, but none whose offsets are out of order.
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    /// The leader may lack records that the bucket has, and serves nothing before [`Tiering::attach`].
    pub(crate) is_recovering: bool,
    pub(crate) log_start: Offset,
    pub(crate) local_start: Offset,
    /// `None` unless the bucket is known to have records.
    pub(crate) tiered_end: Option<Offset>,
    pub(crate) local_bytes: u64,
    /// The size of the records that are not uploaded.
    pub(crate) pending_bytes: u64,
    /// The size of the closed segments whose upload is due; 0 on a follower.
    pub(crate) lag_bytes: u64,
    /// The time since the first of them became due.
    pub(crate) lag: Duration,
    /// [`Tiering::next_upload`] has a segment to return or to roll.
    pub(crate) is_upload_due: bool,
    pub(crate) has_remote_only_records: bool,
}

#[derive(Clone)]
struct ReplicaTiers {
    settings: TierSettings,
    /// See [`TierSettings::frozen`].
    is_frozen: bool,
    /// No upload was due here before this time.
    since_ms: i64,
    /// The manifest, on a leader that has attached it in its epoch.
    remote: Option<Arc<RemoteLog>>,
    /// The follower loads its state from the bucket, and does not fetch.
    is_starting: bool,
    /// The bucket has failed an empty log that ends here, so it copies the leader's.
    copies_from: Option<Offset>,
    /// The log start offset and the end of the deletable records at the last request of a retention.
    requested_retention: Option<(Offset, Offset)>,
    is_retention_queued: bool,
    /// The records below have left the local retention while this replica had them.
    expired_end: Offset,
}

/// The part of tiering that the lock of the replica guards.
#[derive(Default)]
pub(super) struct TieringState {
    /// `None` unless the topic is tiered.
    tiers: Option<Box<ReplicaTiers>>,
}

impl TieringState {
    /// Returns the state for the replica that continues this one after a move.
    pub(super) fn resumed(&self) -> Self {
        let mut tiers = self.tiers.clone();
        if let Some(tiers) = &mut tiers {
            (tiers.is_starting, tiers.requested_retention, tiers.is_retention_queued) = (false, None, false);
        }
        Self { tiers }
    }

    /// Drops the manifest, which the next leader has to fence.
    pub(super) fn end_leadership(&mut self) {
        self.tiers.iter_mut().for_each(|tiers| tiers.remote = None);
    }

    /// Returns whether a follower is in a [`TieredStart`].
    pub(super) fn suspends_fetches(&self) -> bool {
        self.tiers.as_ref().is_some_and(|tiers| tiers.is_starting)
    }
}

/// The part of tiering that is read without the lock.
pub(super) struct PublishedTiers {
    local_start: AtomicI64,
    /// The last result of [`Tiering::describe`].
    description: Mutex<Option<Box<Tiers>>>,
}

impl PublishedTiers {
    pub(super) fn new() -> Self {
        Self { local_start: AtomicI64::new(NOT_TIERED), description: Mutex::default() }
    }

    pub(super) fn update(&self, state: &State) {
        if state.tiering.tiers.is_some() {
            self.local_start.store(state.log.local_start().0, Ordering::Release);
        }
    }
}

/// The operations of tiered storage on a replica.
pub(crate) struct Tiering<'a> {
    replica: &'a Arc<Replica>,
}

impl Replica {
    pub(crate) fn tiering(self: &Arc<Self>) -> Tiering<'_> {
        Tiering { replica: self }
    }
}

impl Tiering<'_> {
    /// Applies the settings of the topic. It precedes the first role.
    pub(crate) fn configure(&self, usage: BucketUse) {
        let mut guard = self.replica.state.lock();
        let state = &mut *guard;
        let was_backed_up = std::mem::replace(&mut state.is_backed_up, usage.is_backed_up);
        let unknown_epoch = state.log.tiered().remote_only_epoch().filter(|epoch| *epoch > usage.last_epoch);
        let settings = unknown_epoch.map(TierSettings::frozen).or(usage.tiers);
        if let Role::Leader(leader) = &mut state.role
            && was_backed_up
            && !usage.is_any()
        {
            leader.release();
        } else if state.is_stopped()
            || (settings.is_none() && state.tiering.tiers.is_none() && !state.log.is_tiered())
        {
            return;
        }
        state.log.tiered_mut().set_epoch(settings.map(|settings| settings.tiered_epoch));
        state.high_watermark = state.high_watermark.max(state.log.local_start());
        match (&mut state.tiering.tiers, settings) {
            (Some(tiers), Some(settings)) if tiers.settings.tiered_epoch == settings.tiered_epoch => {
                (tiers.settings, tiers.is_frozen, tiers.requested_retention) =
                    (settings, unknown_epoch.is_some(), None);
            }
            (tiers, _) => {
                *tiers = settings.map(|settings| {
                    Box::new(ReplicaTiers {
                        expired_end: Offset(0),
                        is_frozen: unknown_epoch.is_some(),
                        settings,
                        since_ms: self.replica.clock.wall_ms(),
                        remote: None,
                        is_starting: false,
                        copies_from: None,
                        requested_retention: None,
                        is_retention_queued: false,
                    })
                });
                match &mut state.role {
                    Role::Leader(leader) if settings.is_none() => leader.release(),
                    Role::Follower(_) => self
                        .replica
                        .enqueue(&self.replica.in_fetch_updates, &self.replica.queues.fetch_updates),
                    _ => {}
                }
            }
        }
        if settings.is_none() {
            self.replica.published_tiers.local_start.store(NOT_TIERED, Ordering::Release);
        }
        self.replica.advance_and_notify(guard, self.replica.clock.now());
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.local_start().is_some()
    }

    /// Returns the local start without the lock; `None` unless the topic is tiered.
    pub(crate) fn local_start(&self) -> Option<Offset> {
        Some(self.replica.published_tiers.local_start.load(Ordering::Acquire))
            .filter(|start| *start != NOT_TIERED)
            .map(Offset)
    }

    /// Returns `None` unless the topic is tiered. Waits for no disk: while the lock is held, it returns its last result.
    pub(crate) fn describe(&self) -> Option<Tiers> {
        self.local_start()?;
        let Some(state) = self.replica.state.try_lock_for(LOCK_TIMEOUT) else {
            return self.replica.published_tiers.description.lock().as_deref().copied();
        };
        self.refresh(&state)
    }

    /// Must follow a fall of the log start offset on a leader, or the manifest could follow the earlier one.
    pub(super) fn refresh(&self, state: &State) -> Option<Tiers> {
        let tiers = state.describe_tiers(self.replica.clock.wall_ms())?;
        **self.replica.published_tiers.description.lock().get_or_insert_with(|| Box::new(tiers)) = tiers;
        Some(tiers)
    }

    /// Returns the manifest of a leader that has attached it in its epoch.
    pub(crate) fn remote_log(&self) -> Option<Arc<RemoteLog>> {
        self.replica.lock_unless_truncating().ok()?.tiering.tiers.as_ref()?.remote.clone()
    }

    /// Returns the leader epoch of an offset in either tier; [`LeaderEpoch::NONE`] if it is unknown.
    pub(crate) fn leader_epoch_of(&self, offset: Offset) -> LeaderEpoch {
        let epoch = self.replica.inspect_log(|log, _| log.epochs().epoch_for_offset(offset));
        epoch.ok().flatten().unwrap_or(LeaderEpoch::NONE)
    }

    /// Returns the reason why the end of tiering would delete records within the local retention: a replica that has started from
    /// the bucket, or was short of space, lacks them. Blocks.
    pub(crate) fn disable_conflict(&self) -> Option<String> {
        let mut state = self.replica.state.lock();
        let ReplicaTiers { settings, remote, expired_end, .. } = *state.tiering.tiers.clone()?;
        let Ok(leader) = state.leading(LeaderEpoch::NONE) else {
            return Some("it has no leader that serves".to_owned());
        };
        let starts =
            Vec::from_iter(leader.local_starts().chain([(self.replica.node, Some(state.log.local_start()))]));
        let start = match &remote {
            Some(remote) => {
                let limits = (settings.local_retention_ms, settings.local_retention_bytes);
                state.retention_start(remote, limits, self.replica.clock.wall_ms()).ok()
            }
            // Only the manifest shows which records have left the local retention.
            None => None,
        };
        // The end of the uploads lifts the local retention, and is no wish to keep what that has deleted.
        let start = start
            .max(settings.is_copy_disabled.then_some(expired_end))
            .unwrap_or_default()
            .max(state.log.log_start());
        // Each replica deletes its own segments, which may end inside of this one.
        let segment = remote.as_ref().and_then(|remote| remote.segment_of(start));
        let kept = segment.map_or(start, |segment| segment.end.plus(-1).max(start));
        let has_uploads = state.log.tiered().end().is_none_or(|end| end > kept);
        starts.into_iter().find_map(|(node, start)| match start {
            None => has_uploads.then(|| format!("its replica on broker {node} is not in sync, and may lack records")),
            Some(start) => (start > kept).then(|| {
                format!("its replica on broker {node} lacks the records below offset {start}, which the local retention keeps")
            }),
        })
    }

    /// Makes the log start offset and the tiered end offset of a tiered replica durable. Blocks.
    pub(crate) fn store_offsets(&self) -> Result<(), DiskFailure> {
        if self.is_enabled() { store_tiers(&mut self.replica.state.lock()) } else { Ok(()) }
    }
}

/// As [`Tiering::store_offsets`]. Releases the lock meanwhile.
fn store_tiers(state: &mut MutexGuard<'_, State>) -> Result<(), DiskFailure> {
    let Some(write) = state.log.tiered().begin_checkpoint().filter(|_| !state.is_stopped()) else {
        return Ok(());
    };
    let result = MutexGuard::unlocked(state, || write.run());
    if state.is_stopped() { Ok(()) } else { state.log.tiered_mut().finish_checkpoint(&write, result) }
}

impl State {
    fn describe_tiers(&self, now_ms: i64) -> Option<Tiers> {
        let tiers = self.tiering.tiers.as_ref()?;
        let leader = match &self.role {
            Role::Leader(leader) if !self.has_unordered_offsets => Some(leader),
            _ => None,
        };
        let uploads = leader.is_some() && !tiers.settings.is_copy_disabled;
        let backlog = self.upload_backlog(&tiers.settings, now_ms);
        let due_since_ms = backlog.due_since_ms.filter(|_| uploads);
        let lag_ms = due_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms.max(tiers.since_ms)));
        Some(Tiers {
            tiered_epoch: tiers.settings.tiered_epoch,
            leader_epoch: leader.map(|leader| leader.epoch()),
            is_recovering: leader.is_some_and(|leader| leader.is_held()),
            log_start: self.log.log_start(),
            local_start: self.log.local_start(),
            tiered_end: self.log.tiered().end().filter(|end| *end > self.log.log_start()),
            local_bytes: self.log.size_bytes(),
            pending_bytes: backlog.bytes,
            lag_bytes: due_since_ms.map_or(0, |_| backlog.due_bytes),
            lag: Duration::from_millis(lag_ms.try_into().unwrap_or(0)),
            is_upload_due: due_since_ms.is_some() || (uploads && self.is_roll_due(&tiers.settings, now_ms)),
            has_remote_only_records: self.log.tiered().has_remote_only_records(),
        })
    }

    /// Returns the manifest if this replica leads in `epoch`, and has attached it.
    fn attached(&self, epoch: LeaderEpoch) -> Option<&Arc<RemoteLog>> {
        let leads = matches!(&self.role, Role::Leader(leader) if leader.epoch() == epoch);
        self.tiering.tiers.as_ref().filter(|_| leads)?.remote.as_ref()
    }
}
