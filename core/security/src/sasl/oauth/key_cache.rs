//! Passes key sets from the task that fetches them to logins, and requests for a newer set back.

use std::sync::Arc;

use quorate_consensus::runtime::watch;

use super::key_set::KeySet;

/// The latest key set, which is empty before the first fetch.
#[derive(Debug, Default)]
pub struct KeyCache {
    requested: watch::Sender<RefreshRequest>,
    fetched: watch::Sender<(RefreshRequest, Arc<KeySet>)>,
}

/// The number of a request for newer keys. A fetch serves all requests that precede its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RefreshRequest(u64);

impl KeyCache {
    /// Returns after a successful fetch that has started after this call. The caller limits the time.
    pub async fn refresh(&self) {
        self.requested.send_modify(|request| request.0 += 1);
        let request = self.latest_request();
        // The sender outlives the wait.
        drop(self.fetched.subscribe().wait_for(|(served, _)| *served >= request).await);
    }

    #[must_use]
    pub fn latest_request(&self) -> RefreshRequest {
        *self.requested.borrow()
    }

    /// Waits for a request after `served`.
    pub async fn requested_after(&self, served: RefreshRequest) {
        drop(self.requested.subscribe().wait_for(|request| *request > served).await);
    }

    /// Replaces the keys. `served` is the latest request before the start of the fetch.
    pub fn store(&self, served: RefreshRequest, keys: KeySet) {
        self.fetched.send_replace((served, Arc::new(keys)));
    }

    pub(super) fn current(&self) -> Arc<KeySet> {
        self.fetched.borrow().1.clone()
    }
}
