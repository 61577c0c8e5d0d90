//! Requests that wait for the markers of the previous transaction, or for a producer id.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use quorate_consensus::runtime::Moment;

use super::{metadata::TransactionalId, rules::ProducerRequest};
use crate::RequestId;

/// Far above the time for markers, and far below the request timeouts of clients.
const HOLD_TIME_MAX: Duration = Duration::from_secs(1);

/// A producer has at most five requests in flight to each broker.
const REQUESTS_PER_ID_MAX: usize = 256;

/// The limit for all ids of a shard.
const REQUESTS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct HeldRequest {
    pub(super) id: RequestId,
    pub(super) request: ProducerRequest,
    pub(super) deadline: Moment,
}

/// A queue for each transactional id, so that no request overtakes a held one.
#[derive(Debug, Default)]
pub(super) struct HeldRequests {
    queues: BTreeMap<TransactionalId, VecDeque<HeldRequest>>,
    count: usize,
}

impl HeldRequests {
    /// Queues a request. Above the limits its deadline is `now`: it is decided only if it need not wait.
    pub(super) fn push(
        &mut self,
        transactional_id: &TransactionalId,
        id: RequestId,
        request: ProducerRequest,
        now: Moment,
    ) {
        let queue = self.queues.entry(transactional_id.clone()).or_default();
        let may_wait = queue.len() < REQUESTS_PER_ID_MAX && self.count < REQUESTS_MAX;
        queue.push_back(HeldRequest {
            id,
            request,
            deadline: if may_wait { now.plus(HOLD_TIME_MAX) } else { now },
        });
        self.count += 1;
    }

    pub(super) fn take(&mut self, transactional_id: &str) -> VecDeque<HeldRequest> {
        let queue = self.queues.remove(transactional_id).unwrap_or_default();
        self.count -= queue.len();
        queue
    }

    /// Returns the requests of [`Self::take`] that still wait.
    pub(super) fn put_back(&mut self, transactional_id: &TransactionalId, queue: VecDeque<HeldRequest>) {
        if !queue.is_empty() {
            self.count += queue.len();
            self.queues.insert(transactional_id.clone(), queue);
        }
    }

    /// Removes a request, and returns its transactional id.
    pub(super) fn cancel(&mut self, id: RequestId) -> Option<TransactionalId> {
        let (transactional_id, _) =
            self.queues.iter().find(|(_, queue)| queue.iter().any(|held| held.id == id))?;
        let transactional_id = transactional_id.clone();
        let mut queue = self.take(&transactional_id);
        queue.retain(|held| held.id != id);
        self.put_back(&transactional_id, queue);
        Some(transactional_id)
    }
}
