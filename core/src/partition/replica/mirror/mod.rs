//! The mirror role: a replica whose log is or was a copy of another cluster's.
//!
//! - Each change of a topic's mirror state raises its leader epochs. That voids the responses in flight, and a follower has
//!   the promotion before it fetches a batch of that epoch.
//! - Batches keep the source's leader epochs, and the partition's own epoch is at least 2¹⁵ above them (`epochs`). So no
//!   epoch has writers in both clusters, and the epochs in committed offsets stay valid.
//! - Every replica drops its producer states when its log reaches the epoch of the promotion. A copied producer id is
//!   harmless then, whatever ids this cluster allocates.
//! - A `resync` truncates a copy that has diverged. If the leader epochs cannot distinguish the two histories, the topic gets
//!   a new id instead, and is copied again.

mod append;
mod epochs;
mod resync;

use std::sync::Arc;

use quorate_protocol::{fetch_response::EpochEndOffset, transaction::TransactionResult};

pub(crate) use append::{MirrorError, MirrorPosition};

use super::{
    Acks, OpenTransaction, Progress, Replica, Role, State,
    leader::{Writers, marker_of},
};
use crate::{
    ids::{LeaderEpoch, Offset, PartitionId, ProducerId},
    log::{AppendClass, MirrorConfig},
    metadata::{Image, image::Partition, mirror::MirrorState},
    runtime::Moment,
};

const LOGGER: &str = "quorate_core::partition::replica::mirror_state";

/// Limits the producers that the report of a failover lists for a partition.
const ABORTED_MAX: usize = 1000;

/// The part of a partition's metadata that concerns mirrors. The default is that of a topic that was never mirrored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionMirror {
    pub(super) state: Option<MirrorState>,
    /// The first leader epoch of this cluster's producers, and the log end offset before it.
    pub(super) promotion: Option<EpochEndOffset>,
    pub(super) truncate_to: Option<Offset>,
    /// The leader epoch that began with the last truncation by a resync.
    pub(super) resync_epoch: Option<LeaderEpoch>,
    /// See [`ReplicaMirror::unreturned`].
    pub(super) unreturned: Option<Offset>,
}

impl PartitionMirror {
    pub(crate) fn of(image: &Image, partition: PartitionId) -> Self {
        let mirrored = image.mirrors.partition(partition);
        let promotion = mirrored.and_then(|mirrored| mirrored.promotion);
        let may_return = image.mirrors.topics.get(&partition.topic).is_some_and(|topic| topic.may_return());
        Self {
            unreturned: may_return.then(|| Offset(promotion.map_or(0, |at| at.end))),
            state: image.mirrors.state(partition.topic),
            promotion: promotion
                .map(|at| EpochEndOffset { epoch: LeaderEpoch(at.leader_epoch), end: Offset(at.end) }),
            truncate_to: mirrored.and_then(|mirrored| mirrored.truncate_to).map(Offset),
            resync_epoch: mirrored
                .and_then(|mirrored| mirrored.truncated_epochs.keys().next_back())
                .map(|epoch| LeaderEpoch(*epoch)),
        }
    }

    pub(crate) fn log_config(self) -> MirrorConfig {
        MirrorConfig { is_copy: self.state.is_some_and(MirrorState::is_copy), promotion: self.promotion }
    }
}

/// A replica's part in a mirror.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaMirror {
    state: Option<MirrorState>,
    /// Set while a resync has elected this replica, see [`resync`].
    truncate_to: Option<Offset>,
    /// That of [`PartitionMirror`], while no other replica depends on this log.
    resync_epoch: Option<LeaderEpoch>,
    /// The log start offset in the last response of the source in this leader epoch.
    source_start: Offset,
    aborted: Vec<ProducerId>,
    /// The first offset that the source lacks while the way back is open. The cleaner keeps the tombstones from there on.
    unreturned: Option<Offset>,
}

impl ReplicaMirror {
    fn is_mirroring(&self) -> bool {
        self.state == Some(MirrorState::Mirroring)
    }

    fn is_copy(&self) -> bool {
        self.state.is_some_and(MirrorState::is_copy)
    }

    /// False for a copy. Its source decides the leader epochs, the log start offset and the retention, so a truncation loses nothing.
    pub(super) fn has_own_history(&self) -> bool {
        !self.is_copy()
    }

    /// Returns whether the markers of the open transactions will be copied.
    pub(super) fn supplies_markers(&self) -> bool {
        self.is_copy() && self.state != Some(MirrorState::FailingOver)
    }

    pub(super) fn writers(&self) -> Writers {
        Writers {
            has_producers: self.state.is_none_or(MirrorState::is_writable),
            has_coordinators: !self.is_copy(),
        }
    }

    /// Returns the offset from which the log cleaner keeps all tombstones.
    pub(super) fn kept_tombstones_start(&self) -> Offset {
        self.unreturned.unwrap_or(Offset(i64::MAX))
    }

    /// Returns whether the log has started above 0 without a record. Followers may be dormant until they have reported that start.
    pub(super) fn has_restarted(&self, progress: &Progress) -> bool {
        self.state.is_some()
            && progress.high_watermark == progress.log_start
            && progress.low_watermark == Offset(0)
    }
}

/// The operations of a mirror on a replica.
pub(crate) struct Mirror<'a> {
    replica: &'a Arc<Replica>,
}

impl Replica {
    pub(crate) fn mirror(self: &Arc<Self>) -> Mirror<'_> {
        Mirror { replica: self }
    }
}

impl Mirror<'_> {
    /// Precedes the change of the role.
    pub(super) fn apply(&self, state: &mut State, wanted: &Partition, mirror: PartitionMirror) {
        if wanted.leader_epoch > state.leader_epoch() {
            state.mirror.source_start = Offset(0);
        }
        (state.mirror.state, state.mirror.unreturned) = (mirror.state, mirror.unreturned);
        state.mirror.truncate_to =
            mirror.truncate_to.filter(|_| wanted.recovering && wanted.leader == self.replica.node);
        self.apply_resync_epoch(state, wanted, mirror.resync_epoch);
        let before = state.log.mirror();
        state.log.set_mirror(mirror.log_config());
        let has_passed = mirror.promotion.is_some_and(|at| state.log.latest_epoch() >= Some(at.epoch));
        if has_passed && before.promotion != mirror.promotion && state.log.unusable().is_none() {
            // An error takes the log out of service.
            let _ = self.replica.reload_producers(state);
        }
    }

    /// Follows the change of the role.
    pub(super) fn begin_role(&self, state: &mut State, now: Moment) {
        if state.mirror.is_mirroring() {
            state.mirror.aborted.clear();
            state.log.remove_empty_epoch();
        }
        if matches!(state.role, Role::Leader(_))
            && state.log.promotion_after(state.log.end_offset()).is_some()
        {
            state.producers.drop_copied();
        }
        self.abort_copied_transactions(state, now);
    }

    /// Makes a leader abort the transactions whose markers will not be copied: all in a failover, and after a promotion those
    /// whose markers an unclean election has lost. The next tick repeats an attempt that fails.
    pub(super) fn abort_copied_transactions(&self, state: &mut State, now: Moment) {
        let (is_failover, promotion) =
            (state.mirror.state == Some(MirrorState::FailingOver), state.log.mirror().promotion);
        if !is_failover && promotion.is_none() {
            return;
        }
        let Some(Ok(written)) = state.leader().map(|leader| leader.begin_append(Acks::Leader)) else {
            return;
        };
        let is_copied = |open: &OpenTransaction| {
            let epoch = state.log.epochs().epoch_for_offset(open.first);
            is_failover || epoch.zip(promotion).is_some_and(|(epoch, promotion)| epoch < promotion.epoch)
        };
        let abort = |open| marker_of(open, TransactionResult::Abort);
        let markers: Vec<_> = state.producers.open_transactions(now).filter(is_copied).map(abort).collect();
        let has_offsets = written.end.0.checked_add_unsigned(markers.len() as u64).is_some();
        if markers.is_empty() || !has_offsets || state.log.health().is_full_for(AppendClass::InternalCleanup)
        {
            return;
        }
        let (topic, index, count) = (&self.replica.topic, self.replica.partition.index, markers.len());
        let Some(mut leader) = state.leader() else { return };
        if let Err(error) = leader.write_markers(&markers, self.replica.clock.wall_ms()) {
            return tracing::warn!(
                target: LOGGER,
                "{topic}-{index}: the open transactions of the source were not aborted: {error}"
            );
        }
        tracing::warn!(
            target: LOGGER,
            "{topic}-{index}: aborted {count} transactions that were open in the copy of the source"
        );
        let room = ABORTED_MAX.saturating_sub(state.mirror.aborted.len());
        state.mirror.aborted.extend(markers.iter().take(room).map(|marker| marker.producer));
        if let Role::Leader(leader) = &mut state.role {
            leader.appended(written.base_offset, state.log.end_offset(), now);
        }
    }
}
