//! Waits for the progress of a replica. A record changes it three times, and most tasks need only one of these changes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    task::Wake,
};

use tokio::sync::Notify;

use super::{Progress, Replica};
use crate::partition::wakeups;

/// The changes of [`Progress`] that wake a task. Each includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Interest {
    /// The fields that records do not change, such as the leader epoch and the log start offset.
    Role,
    /// The high watermark and the last stable offset.
    Committed,
    /// The log end offset, the open transactions and the cached start.
    Appended,
    /// The synced end.
    Synced,
}

impl Interest {
    /// Returns the first interest that includes the change.
    fn in_change(before: &Progress, now: &Progress) -> Self {
        let Progress { synced_end, log_end, open_transactions, cached_start, .. } = *now;
        let synced = Progress { synced_end, ..*before };
        let appended = Progress { log_end, open_transactions, cached_start, ..synced };
        let committed =
            Progress { high_watermark: now.high_watermark, last_stable: now.last_stable, ..appended };
        let steps = [(synced, Self::Synced), (appended, Self::Appended), (committed, Self::Committed)];
        steps.iter().find(|(step, _)| step == now).map_or(Self::Role, |(_, interest)| *interest)
    }
}

/// The tasks in [`Replica::wait_for`].
#[derive(Default)]
pub(super) struct Waiters {
    by_interest: [Notify; 4],
    /// A bit for each interest whose change has not woken its tasks yet.
    changed: AtomicU8,
}

impl Waiters {
    /// Wakes the tasks that a published change concerns.
    pub(super) fn notify(self: &Arc<Self>, before: &Progress, now: &Progress) {
        self.notify_from(Interest::in_change(before, now));
    }

    /// Wakes the tasks that wait for the disk, without a change of the progress.
    pub(super) fn notify_synced(self: &Arc<Self>) {
        self.notify_from(Interest::Synced);
    }

    fn notify_from(self: &Arc<Self>, first: Interest) {
        self.changed.fetch_or(1 << first as u8, Ordering::AcqRel);
        wakeups::wake(self.clone().into());
    }

    #[expect(clippy::indexing_slicing, reason = "there is an entry for each interest")]
    fn of(&self, interest: Interest) -> &Notify {
        &self.by_interest[interest as usize]
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let first = self.changed.swap(0, Ordering::AcqRel).trailing_zeros();
        self.by_interest.iter().skip(first as usize).for_each(Notify::notify_waiters);
    }
}

impl Replica {
    /// Waits until the progress meets a condition on the fields of `interest`, and returns it. The future is cancel safe, and
    /// does not keep the replica from being evicted.
    pub(crate) fn wait_for<C: Fn(&Progress) -> bool>(
        &self,
        interest: Interest,
        condition: C,
    ) -> impl Future<Output = Progress> + use<C> {
        let (waiters, published) = (self.waiters.clone(), self.watch());
        async move {
            loop {
                // Created before the progress is read, so that every later change wakes it.
                let changed = waiters.of(interest).notified();
                let progress = *published.borrow();
                if condition(&progress) {
                    return progress;
                }
                changed.await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, task::Context};

    use super::{Interest::*, *};
    use crate::{ids::Offset, partition::wakeups::tests::WakeCount};

    #[test]
    fn a_change_wakes_only_the_tasks_whose_interest_includes_it() {
        let (before, one) = (Progress::default(), Offset(1));
        let changes = [
            (Progress { leads: true, log_end: one, ..before }, Role),
            (Progress { truncations: 1, ..before }, Role),
            (Progress { high_watermark: one, synced_end: one, ..before }, Committed),
            (Progress { last_stable: one, ..before }, Committed),
            (Progress { log_end: one, ..before }, Appended),
            (Progress { synced_end: one, ..before }, Synced),
        ];
        for (now, first) in changes {
            for interest in [Role, Committed, Appended, Synced] {
                let (waiters, count) = (Arc::new(Waiters::default()), Arc::new(WakeCount::default()));
                let waiting = pin!(waiters.of(interest).notified());
                assert!(waiting.poll(&mut Context::from_waker(&count.clone().into())).is_pending());
                waiters.notify(&before, &now);
                assert_eq!(count.get(), usize::from(interest >= first), "{interest:?} {now:?}");
            }
        }
    }
}
