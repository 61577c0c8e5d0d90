//! Announces partitions with [first records](crate::partition::first_records) to a follower whose session lacks them,
//! because its replicas may be dormant. Only the session of its first fetcher has announcements.
//!
//! Announcements are not acknowledged. They are repeated, also in new sessions, until the follower fetches the partition
//! or the records are committed without it.

use std::time::Duration;

use crate::{
    ids::PartitionId,
    partition::first_records::{FirstRecords, Uncommitted},
    runtime::{Moment, watch},
};

/// The first request after this time repeats the announcements.
const REPEAT_INTERVAL: Duration = Duration::from_millis(250);

/// The announcements of one session.
#[derive(Default)]
pub(super) struct Announcements {
    /// `None` in a session without announcements.
    uncommitted: Option<watch::Receiver<Uncommitted>>,
    /// Partitions with a lower number have been checked.
    next_number: u64,
    /// No addition was seen since the last check, so that a request needs no lock of the partitions.
    is_checked: bool,
    repeated_at: Moment,
    /// The partitions for the next response.
    pub(super) pending: Vec<PartitionId>,
}

impl Announcements {
    pub(super) fn begin_request(&mut self, now: Moment) {
        if now.since(self.repeated_at) >= REPEAT_INTERVAL {
            self.repeated_at = now;
            self.repeat();
        }
    }

    /// Makes [`Announcements::collect`] check all partitions again.
    pub(super) fn repeat(&mut self) {
        (self.next_number, self.is_checked) = (0, false);
    }

    /// Checks the new partitions, and adds those that are missing in the session to the next response.
    pub(super) fn collect(
        &mut self,
        first_records: &FirstRecords,
        is_missing: impl Fn(&PartitionId) -> bool,
    ) {
        let uncommitted = self.uncommitted.get_or_insert_with(|| first_records.watch());
        if std::mem::replace(&mut self.is_checked, true) && !uncommitted.has_changed().unwrap_or(false) {
            return;
        }
        let uncommitted = uncommitted.borrow_and_update();
        self.pending.extend(uncommitted.since(self.next_number).filter(is_missing));
        self.next_number = uncommitted.next_number();
    }

    /// Waits for a new partition; `None` in a session without announcements. Cancel safe.
    pub(super) async fn changed(&mut self) -> Option<()> {
        self.uncommitted.as_mut()?.changed().await.ok()?;
        self.is_checked = false;
        Some(())
    }
}
