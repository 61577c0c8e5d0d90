//! A replica of a partition on this node: its log, its role and its producer states under one lock. Watchers follow its
//! progress. A replica has no task: the node's tasks take long work from the [`WorkQueues`].
//!
//! Each role has a folder and a type: `Leader` and `Follower` exist only while the locked replica has that role, and `Mirror` and
//! `Tiering` add to either, and keep their state private. The other files match on `Role` where the roles differ, and call `Mirror`
//! and `Tiering` at each change.

mod alter_partition;
mod backup;
mod clean;
mod close;
mod committed;
mod damage;
mod evict;
mod fetch_watchers;
mod flush;
mod follower;
mod future_log;
mod isolation;
mod last_copy;
mod leader;
mod list_offsets;
mod local_read;
mod lock;
mod mirror;
mod offset_order;
mod prefetch;
mod producers;
mod progress;
mod read;
mod repair;
mod reserve;
mod retention;
mod size;
mod sync;
mod sync_state;
mod tiering;
mod waiters;

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicI64, Ordering},
};

use crate::runtime::watch;
use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use quorate_protocol::fetch_response::EpochEndOffset;

use crate::{
    ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionId},
    log::{Log, ReadError, Unusable, producer_states::ProducerStates},
    metadata::image::Partition,
    runtime::{Clock, Moment},
};

use damage::DamageRecovery;
pub(crate) use fetch_watchers::FetchWatch;
use fetch_watchers::FetchWatchers;
pub(crate) use flush::Flush;
pub use follower::{FetchedData, FollowError, Position};
pub use future_log::{CopiedChunk, CopyError, FutureLog};
pub use isolation::Isolation;
pub use leader::{AckError, Acks, AppendedBatch, AppendedMarkers, DeleteRecordsError, ProduceError};
pub(crate) use list_offsets::search_batch;
pub use list_offsets::{FoundOffset, ListError, OffsetSpec};
pub use local_read::LocalRead;
use mirror::ReplicaMirror;
pub(crate) use mirror::{MirrorError, MirrorPosition, PartitionMirror};
pub use progress::Progress;
pub(crate) use read::Located;
pub use read::{FetchError, FetchQuery, LogReadResult, NotServed, Reader};
pub(crate) use repair::RepairStep;
use reserve::ReserveUse;
pub use sync::FullSync;
use sync_state::SyncState;
pub(crate) use tiering::{AttachError, TieredStart, Tiers, Trigger, Upload, UploadError};
use tiering::{PublishedTiers, TieringState};
pub(crate) use waiters::Interest;
use waiters::Waiters;

pub use super::transactions::{TransactionError, VerificationGuard};
pub use crate::log::producer_states::OpenTransaction;

use super::{
    first_records::FirstRecords, leader::LeaderState, outages::Outages, settings::Settings, traffic::Traffic,
    wakeups, work_queue::WorkQueue,
};

pub struct Replica {
    pub partition: PartitionId,
    pub topic: Arc<str>,
    node: NodeId,
    clock: Clock,
    queues: WorkQueues,
    settings: ArcSwap<Settings>,
    pub traffic: Traffic,
    state: Mutex<State>,
    progress: watch::Sender<Progress>,
    waiters: Arc<Waiters>,
    fetch_watchers: FetchWatchers,
    outages: OnceLock<Arc<Outages>>,
    /// Set from the request of a sync for acknowledgements to its end, so that one runs at a time.
    is_syncing: AtomicBool,
    /// The throttled producers of the batches below this offset may resume.
    resumed_end: AtomicI64,
    /// Set while a follower waits for the disk with its lock held, see [`Replica::lock_unless_truncating`].
    is_truncating: AtomicBool,
    published_tiers: PublishedTiers,
    in_alter_partition: AtomicBool,
    in_fetch_updates: AtomicBool,
    in_checkpoint: AtomicBool,
}

/// Queues of work for the node's tasks. A replica is in each queue at most once.
#[derive(Clone, Default)]
pub struct WorkQueues {
    /// Replicas whose unsynced batches fit into an entry of the WAL. Each log directory has a queue.
    pub wal: Arc<WorkQueue<Arc<Replica>>>,
    /// Replicas with files to sync. Each log directory has a queue.
    pub sync: Arc<WorkQueue<Arc<Replica>>>,
    /// Replicas whose offsets have changed since the last checkpoint. Each log directory has a queue.
    pub checkpoint: Arc<WorkQueue<Arc<Replica>>>,
    /// Replicas that must send an AlterPartition request.
    pub alter_partition: Arc<WorkQueue<Arc<Replica>>>,
    /// Followers that start or stop fetching, or whose log was truncated.
    pub fetch_updates: Arc<WorkQueue<Arc<Replica>>>,
    /// Leaders whose followers may be dormant and lack records.
    pub first_records: Arc<FirstRecords>,
}

struct State {
    log: Log,
    producers: ProducerStates,
    high_watermark: Offset,
    role: Role,
    damage_recovery: DamageRecovery,
    /// Set while a follower copies a compacted log, see [`removed_tombstones`](super::removed_tombstones).
    cleaned_end: Option<EpochEndOffset>,
    syncs: SyncState,
    reserve: ReserveUse,
    mirror: ReplicaMirror,
    tiering: TieringState,
    /// See [`backup`].
    is_backed_up: bool,
    /// The partition epoch in the image of the settings, see [`Replica::reconfigure`].
    settings_epoch: PartitionEpoch,
    /// See [`offset_order`].
    has_unordered_offsets: bool,
}

enum Role {
    /// No metadata has been applied yet.
    None,
    Leader(Box<LeaderState>),
    Follower(Following),
    /// The log is being moved. The replica resumes in this role, see [`Replica::close`].
    Closed(Box<Role>),
    /// The replica was removed from this node, evicted, or succeeded by its moved copy.
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Following {
    leader: NodeId,
    epoch: LeaderEpoch,
}

impl Replica {
    /// Creates a replica with an open log. It serves nothing before [`Replica::apply_partition_state`].
    ///
    /// # Errors
    /// The producer states cannot be read from the log. A damaged log is not an error: it is out of service.
    pub fn new(
        partition: PartitionId,
        topic: Arc<str>,
        mut log: Log,
        settings: impl Into<Arc<Settings>>,
        (node, clock): (NodeId, Clock),
        queues: WorkQueues,
    ) -> Result<Arc<Self>, ReadError> {
        let settings: Arc<Settings> = settings.into();
        let producers =
            if log.unusable().is_some() { Ok(ProducerStates::default()) } else { log.load_producer_states() };
        let mut producers = match producers {
            Err(ReadError::Unusable(Unusable::Damaged(_))) => ProducerStates::default(),
            other => other?,
        };
        producers.expire_recovered(clock.wall_ms(), settings.producer_expiration, log.active_start());
        producers.expire_before_gap(clock.wall_ms(), settings.producer_expiration);
        log.reconfigure(settings.log);
        let high_watermark = log.local_start();
        let damage_recovery = DamageRecovery::opened(log.unusable().is_some_and(Unusable::is_damage));
        let state = State {
            log,
            producers,
            high_watermark,
            role: Role::None,
            damage_recovery,
            cleaned_end: None,
            syncs: SyncState::default(),
            reserve: ReserveUse::of(&topic),
            mirror: ReplicaMirror::default(),
            tiering: TieringState::default(),
            is_backed_up: false,
            settings_epoch: PartitionEpoch(0),
            has_unordered_offsets: false,
        };
        let progress = watch::Sender::new(state.progress());
        Ok(Arc::new(Self {
            partition,
            topic,
            node,
            clock,
            queues,
            settings: ArcSwap::new(settings),
            traffic: Traffic::default(),
            state: Mutex::new(state),
            progress,
            waiters: Arc::default(),
            fetch_watchers: FetchWatchers::default(),
            outages: OnceLock::new(),
            is_syncing: AtomicBool::new(false),
            resumed_end: AtomicI64::new(0),
            is_truncating: AtomicBool::new(false),
            published_tiers: PublishedTiers::new(),
            in_alter_partition: AtomicBool::new(false),
            in_fetch_updates: AtomicBool::new(false),
            in_checkpoint: AtomicBool::new(false),
        }))
    }

    /// Restores the high watermark of the previous process, limited by the log end offset. Consumers see the same
    /// records at once; the log is never truncated to it.
    pub fn restore_high_watermark(&self, kept: Offset) {
        let mut state = self.state.lock();
        state.high_watermark = kept.min(state.log.end_offset()).max(state.log.local_start());
        self.publish(&state);
    }

    /// Subscribes to the progress. Receivers see the last of several changes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    #[must_use]
    pub fn progress(&self) -> Progress {
        *self.progress.borrow()
    }

    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        self.settings.load_full()
    }

    pub(crate) fn is_topic_synced(&self) -> bool {
        self.settings.load().is_synced()
    }

    /// Records in `outages` whenever this replica is out of service, from now on.
    pub(crate) fn report_to(&self, outages: &Arc<Outages>) {
        let outages = self.outages.get_or_init(|| outages.clone());
        if self.progress().is_out_of_service {
            outages.record();
        }
    }

    /// True if this replica takes no records for lack of disk space.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.state.lock().is_disk_full()
    }

    /// Applies the partition's state in the metadata: the replica becomes leader or follower, or keeps its role.
    /// `active` returns the epoch of a broker that is neither fenced nor shutting down. State of an older leader epoch
    /// is ignored.
    pub fn apply_partition_state(
        self: &Arc<Self>,
        wanted: &Partition,
        active: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) {
        self.apply_with_mirror(wanted, PartitionMirror::default(), &[], active);
    }

    /// As [`Replica::apply_partition_state`], for any topic. `mirror` and the `demoted` followers are from the same image as
    /// `wanted`.
    pub(crate) fn apply_with_mirror(
        self: &Arc<Self>,
        wanted: &Partition,
        mirror: PartitionMirror,
        demoted: &[NodeId],
        active: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) {
        let now = self.clock.now();
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.is_stopped() || wanted.leader_epoch < state.leader_epoch() {
            return;
        }
        let was_usable = state.log.unusable().is_none();
        self.mirror().apply(state, wanted, mirror);
        self.repair(state, wanted);
        let is_repaired = !was_usable && state.log.unusable().is_none();
        let followed = state.following();
        let may_lead = !state.damage_recovery.may_lack_records
            && !state.awaits_resync()
            && !state.is_needed_and_interrupted(&self.settings.load());
        if wanted.leader_epoch > state.leader_epoch() || wanted.leader != self.node {
            state.tiering.end_leadership();
        }
        match &mut state.role {
            Role::Leader(leader) if wanted.leader == self.node && leader.epoch() == wanted.leader_epoch => {
                leader.apply_partition_state(wanted, now, active);
                leader.set_demoted(demoted);
                leader.check_positions(state.high_watermark);
            }
            _ if wanted.leader == self.node && !may_lead => {
                state.decline_leadership(wanted.leader_epoch);
            }
            _ if wanted.leader == self.node => {
                let start = state.log.end_offset();
                state.log.assign_epoch_start_offset(wanted.leader_epoch);
                let limits = self.settings.load().leader;
                let mut leader = LeaderState::begin(self.node, wanted, start, limits, now, active);
                leader.set_demoted(demoted);
                if state.awaits_manifest(wanted) || state.awaits_backup(wanted, &self.settings.load()) {
                    leader.hold();
                }
                tracing::debug!(
                    "{}-{}: leader in epoch {} from offset {start}",
                    self.topic,
                    self.partition.index,
                    wanted.leader_epoch
                );
                state.role = Role::Leader(Box::new(leader));
            }
            _ => {
                let following = Following { leader: wanted.leader, epoch: wanted.leader_epoch };
                state.role = Role::Follower(following);
            }
        }
        self.mirror().begin_role(state, now);
        if is_repaired || state.following() != followed {
            self.traffic.set_follower_lag(0);
            self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        }
        self.advance_and_notify(guard, now);
    }

    /// Updates the brokers that may be in an ISR, and requests the positions of followers that may join now: they send
    /// no fetch for an idle partition.
    pub fn brokers_changed(self: &Arc<Self>, active: impl Fn(NodeId) -> Option<BrokerEpoch>) {
        let Ok(mut guard) = self.lock_unless_truncating() else { return };
        let high_watermark = guard.high_watermark;
        if let Role::Leader(leader) = &mut guard.role {
            leader.brokers_changed(active);
            leader.check_positions(high_watermark);
        }
        self.advance_and_notify(guard, self.clock.now());
    }

    /// Applies settings. `epoch` is the partition epoch in their image.
    ///
    /// The high watermark waits until the leader knows the ISR of that epoch. An older, larger ISR could satisfy a lowered
    /// `min.insync.replicas` while the current one does not, and the high watermark would pass a replica in the ELR.
    pub fn reconfigure(self: &Arc<Self>, settings: impl Into<Arc<Settings>>, epoch: PartitionEpoch) {
        let settings: Arc<Settings> = settings.into();
        let mut guard = self.state.lock();
        if settings.unclean_election && !self.settings.load().unclean_election {
            guard.damage_recovery.retry_withdrawal();
        }
        let changes_durability = self.is_topic_synced() != settings.is_synced();
        if changes_durability && guard.following().is_some() {
            // From the next request on, the leader may count all records, which must survive this process.
            guard.log.move_buffers_to_page_cache();
        }
        self.settings.store(settings.clone());
        if changes_durability && guard.following().is_some() {
            self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        }
        guard.settings_epoch = epoch;
        guard.log.reconfigure(settings.log);
        if let Role::Leader(leader) = &mut guard.role {
            leader.reconfigure(settings.leader);
            // The ack end offsets of the followers have another meaning now.
            if changes_durability {
                leader.request_positions();
            }
        }
        self.advance_and_notify(guard, self.clock.now());
    }

    /// Ends the replica's service after the partition was removed, closes its files, and wakes its watchers. Log regions
    /// that were returned before stay readable.
    pub fn mark_removed(self: &Arc<Self>) {
        let mut guard = self.state.lock();
        guard.role = Role::Removed;
        guard.log.close_files();
        guard.syncs.count_unsynced(0);
        self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        self.publish(&guard);
    }

    /// An alias of [`Replica::is_stopped`].
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.is_stopped()
    }

    /// Returns whether the replica is closed or removed.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.lock_unless_truncating().is_ok_and(|state| state.is_stopped())
    }

    /// Handles timeouts: removes members of the ISR that have fallen behind, advances the high watermark past replicas
    /// that did not join, requests positions of followers that may join, and removes expired producer states.
    pub fn tick(self: &Arc<Self>) {
        let now = self.clock.now();
        let settings = self.settings.load();
        let Ok(mut guard) = self.lock_unless_truncating() else { return };
        if let Some(mut leader) = guard.leader() {
            leader.tick(&settings, now);
        }
        self.mirror().abort_copied_transactions(&mut guard, now);
        guard.log.age_cached_tail();
        guard.producers.expire(now, settings.producer_expiration);
        self.advance_and_notify(guard, now);
    }

    /// Completes each change under the lock: advances the high watermark, enqueues the replica for requests and syncs,
    /// and wakes watchers.
    fn advance_and_notify(self: &Arc<Self>, mut guard: MutexGuard<'_, State>, now: Moment) {
        let (settings, _wakeups) = (self.settings.load(), wakeups::defer());
        if guard.log.health().is_offline() && !guard.is_stopped() {
            guard.log.mark_offline();
        }
        // The fetcher drops a replica that it finds out of service.
        if guard.tolerate_failed_read(&settings, now) && guard.following().is_some() {
            self.enqueue(&self.in_fetch_updates, &self.queues.fetch_updates);
        }
        guard.delay_withdrawal(now);
        guard.advance(&settings, now);
        guard.follow_source_start();
        self.check_offset_order(&mut guard);
        let has_alter_partition = matches!(&guard.role, Role::Leader(leader) if leader.has_alter_partition());
        if has_alter_partition || guard.has_report(&settings) || guard.must_reopen(&settings) {
            self.enqueue(&self.in_alter_partition, &self.queues.alter_partition);
        }
        if self.publish(&guard) && guard.log.has_dir() {
            self.enqueue(&self.in_checkpoint, &self.queues.checkpoint);
        }
        self.request_sync(&mut guard, &settings);
        self.tiering().request_retention(&mut guard);
        drop(guard); // Before the wake-ups.
    }

    /// Adds the replica to a queue, unless it is in it.
    fn enqueue(self: &Arc<Self>, is_in_it: &AtomicBool, list: &WorkQueue<Arc<Self>>) {
        if !is_in_it.swap(true, Ordering::AcqRel) {
            list.push(self.clone());
        }
    }

    /// Returns whether the progress has changed.
    fn publish(&self, state: &State) -> bool {
        self.published_tiers.update(state);
        let (now, _wakeups) = (self.valid_progress(state), wakeups::defer());
        self.progress.send_if_modified(|before| {
            let has_first_records = now.has_first_records(&state.mirror);
            if before.has_first_records(&state.mirror) != has_first_records {
                self.queues.first_records.set(self.partition, has_first_records);
            }
            if now.is_out_of_service
                && !before.is_out_of_service
                && let Some(outages) = self.outages.get()
            {
                outages.record();
            }
            if *before != now {
                self.waiters.notify(before, &now);
                self.fetch_watchers.notify(before, &now);
            }
            std::mem::replace(before, now) != now
        })
    }
}

impl State {
    /// Returns whether the files must not change: those of a closed replica are being moved, and the directory of a removed
    /// one may belong to a new topic with the same name.
    fn is_stopped(&self) -> bool {
        matches!(self.role, Role::Closed(_) | Role::Removed)
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(following) => following.epoch,
            Role::None | Role::Closed(_) | Role::Removed => LeaderEpoch::NONE,
        }
    }

    fn following(&self) -> Option<Following> {
        if let Role::Follower(following) = self.role { Some(following) } else { None }
    }

    fn ack_end(&self, settings: &Settings) -> Offset {
        ack_end(&self.log, settings)
    }

    /// Advances a leader's high watermark, and the last stable offset.
    fn advance(&mut self, settings: &Settings, now: Moment) {
        let ack_end = self.ack_end(settings);
        if let Role::Leader(leader) = &self.role
            && self.log.unusable().is_none()
            && leader.in_sync().partition_epoch() >= self.settings_epoch
        {
            self.high_watermark = leader.high_watermark(self.high_watermark, ack_end, now);
        }
        self.producers.advance(self.high_watermark, now);
    }
}

/// Returns the ack end offset, see [`super`](crate::partition).
fn ack_end(log: &Log, settings: &Settings) -> Offset {
    if settings.is_synced() { log.synced_end() } else { log.end_offset() }
}

#[cfg(test)]
#[path = "replica_test.rs"]
mod tests;
