//! The state that the task of a fetch connection shares with its followers.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{replica::Replica, work_queue::WorkQueue};
use crate::{ids::PartitionId, runtime::Moment};

pub(crate) enum FetchUpdate {
    /// The replica starts or stops fetching over this connection, or has another position.
    Replica(Arc<Replica>),
    /// The follower has a higher synced end.
    Synced(PartitionId),
}

#[derive(Default)]
pub(crate) struct FetcherLink {
    pub(crate) updates: WorkQueue<FetchUpdate>,
    last_contact: AtomicU64,
}

impl FetcherLink {
    pub(crate) fn record_contact(&self, now: Moment) {
        self.last_contact.store(now.0, Ordering::Relaxed);
    }

    /// The time of the leader's last response; before the first one, the time at which the connection was needed.
    pub(crate) fn last_contact(&self) -> Moment {
        Moment(self.last_contact.load(Ordering::Relaxed))
    }
}
