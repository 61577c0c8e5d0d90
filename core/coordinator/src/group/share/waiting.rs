//! Responds to the requests that wait for share coordinators.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_protocol::errors::ErrorCode;

use super::{ShareUpdate, sessions::Waiting};
use crate::{
    RequestId,
    group::{request::Response, scope::Timeout},
};

/// The time that a join waits for its partitions. It stays below the heartbeat interval that clients begin with.
const JOIN_WAIT_MAX: Duration = Duration::from_millis(500);

/// The time that another request waits: its changes may follow others, and it stays below the clients' 30 s.
const CHANGE_WAIT_MAX: Duration = Duration::from_secs(20);

/// The number of waiting requests of a group: one for each member of the largest group. Further joins get their response at once,
/// and other requests COORDINATOR_NOT_AVAILABLE.
const WAITING_REQUESTS_MAX: usize = 1000;

impl ShareUpdate<'_, '_> {
    pub(super) fn may_wait(&self) -> bool {
        self.sessions.waiting.len() < WAITING_REQUESTS_MAX
    }

    /// Responds to a request once its changes are stored, which may be at once.
    pub(super) fn wait(&mut self, request: RequestId, waiting: Waiting) {
        if !self.complete(request, &waiting, &BTreeMap::new(), false) {
            let time = if matches!(waiting, Waiting::Join(_)) { JOIN_WAIT_MAX } else { CHANGE_WAIT_MAX };
            let timeout = Timeout::ShareRequest(self.id.clone(), request);
            self.scope.timers.schedule(self.scope.context.now.plus(time), timeout);
            self.sessions.waiting.insert(request, waiting);
        }
    }

    /// Responds to the requests whose changes are stored, or have failed with `errors`.
    pub(super) fn complete_requests(&mut self, errors: &BTreeMap<PartitionId, ErrorCode>) {
        let mut waiting = std::mem::take(&mut self.sessions.waiting);
        waiting.retain(|request, waiting| !self.complete(*request, waiting, errors, false));
        self.sessions.waiting = waiting;
    }

    /// Responds to a request that has waited too long, if it still waits.
    pub(in crate::group) fn time_out(&mut self, request: RequestId) {
        if let Some(waiting) = self.sessions.waiting.remove(&request) {
            self.complete(request, &waiting, &BTreeMap::new(), true);
        }
    }

    /// Returns false if the request continues to wait.
    fn complete(
        &mut self,
        request: RequestId,
        waiting: &Waiting,
        errors: &BTreeMap<PartitionId, ErrorCode>,
        is_late: bool,
    ) -> bool {
        let unfinished = |error: Option<&ErrorCode>| {
            error.copied().or(is_late.then_some(ErrorCode::COORDINATOR_NOT_AVAILABLE))
        };
        let topics = self.group.topics();
        let initialized = |id: PartitionId| {
            let is_pending =
                topics.get(&id.topic).is_some_and(|topic| topic.initializing.contains_key(&id.index));
            if is_pending { unfinished(errors.get(&id)) } else { Some(ErrorCode::NONE) }
        };
        let deleted = |topic: TopicId| {
            let first =
                errors.range(PartitionId { topic, index: 0 }..=PartitionId { topic, index: i32::MAX }).next();
            let is_pending = topics.get(&topic).is_some_and(|topic| topic.is_deleting);
            if is_pending { unfinished(first.map(|(_, error)| error)) } else { Some(ErrorCode::NONE) }
        };
        let response = match waiting {
            Waiting::Join(member) if self.awaits_partitions(member) && !is_late => None,
            Waiting::Join(member) => Some(self.reconcile(member, true)),
            Waiting::Reset(parts) => codes(parts, initialized).map(Response::AlterShareOffsets).map(Ok),
            Waiting::TopicDeletion(parts) => codes(parts, deleted).map(Response::DeleteShareOffsets).map(Ok),
            Waiting::GroupDeletion => {
                let codes: Option<Vec<ErrorCode>> = topics.keys().copied().map(deleted).collect();
                codes.map(|codes| self.delete_records(&codes))
            }
        };
        response.map(|response| self.scope.output.responses.push((request, response))).is_some()
    }

    /// Completes the deletion of the group, after that of its states has ended with `codes`.
    fn delete_records(&mut self, codes: &[ErrorCode]) -> Result<Response, ErrorCode> {
        if let Some(error) = codes.iter().find(|code| !code.is_none()) {
            return Err(*error);
        }
        // A member or a reset has come in between.
        if !self.group.is_empty() || !self.group.topics().is_empty() {
            return Err(ErrorCode::NON_EMPTY_GROUP);
        }
        self.group.tombstones().into_iter().for_each(|tombstone| self.write(tombstone));
        Ok(Response::DeleteGroup(()))
    }
}

/// Returns the code of each part of a request; `None` while one has no result.
fn codes<T: Copy>(
    parts: &[Result<T, ErrorCode>],
    result: impl Fn(T) -> Option<ErrorCode>,
) -> Option<Vec<ErrorCode>> {
    parts.iter().map(|part| part.map_or_else(Some, &result)).collect()
}
