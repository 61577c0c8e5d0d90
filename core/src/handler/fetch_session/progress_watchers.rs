//! Watches the progress of the replicas that a fetch reads.

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{AbortHandle, Abortable, BoxFuture},
    stream::FuturesUnordered,
};

use crate::partition::replica::{Interest, Progress, Replica};

/// Waits for progress in many replicas at once.
pub(super) struct ProgressWatchers {
    waits: FuturesUnordered<Abortable<BoxFuture<'static, usize>>>,
    /// True for followers, which read up to the log end offset.
    is_replica: bool,
}

/// One watch of [`ProgressWatchers`]. It fires once, and ends when it is dropped.
pub(super) struct Watch(AbortHandle);

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl ProgressWatchers {
    pub(super) fn new(is_replica: bool) -> Self {
        Self { waits: FuturesUnordered::new(), is_replica }
    }

    /// Watches a replica for the slot at `place`, starting with its current progress.
    pub(super) fn add(&mut self, place: usize, replica: &Replica) -> Watch {
        let (handle, registration) = AbortHandle::new_pair();
        self.waits.push(Abortable::new(wait(place, replica, self.is_replica), registration));
        Watch(handle)
    }

    /// Returns the place of a slot whose replica has made progress, if there is one.
    pub(super) fn poll(&mut self) -> Option<usize> {
        self.next().now_or_never()
    }

    /// Waits for the next replica that makes progress, and returns its slot's place.
    pub(super) async fn next(&mut self) -> usize {
        while let Some(fired) = self.waits.next().await {
            if let Ok(place) = fired {
                return place;
            }
        }
        std::future::pending().await
    }

    /// The number of watches in memory.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.waits.len()
    }
}

fn wait(place: usize, replica: &Replica, is_replica: bool) -> BoxFuture<'static, usize> {
    let seen = replica.progress();
    let is_move = move |now: &Progress| {
        now.leads != seen.leads
            || now.leader_epoch != seen.leader_epoch
            || now.high_watermark != seen.high_watermark
            || now.last_stable != seen.last_stable
            || now.log_start != seen.log_start
            || (is_replica && now.log_end != seen.log_end)
            || (is_replica && now.position_checks != seen.position_checks)
    };
    let interest = if is_replica { Interest::Appended } else { Interest::Committed };
    // A removed replica counts as progress, because the next read returns an error.
    Box::pin(replica.wait_for(interest, is_move).map(move |_| place))
}
