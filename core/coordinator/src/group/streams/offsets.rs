//! Checks the members that commit and fetch offsets.

use quorate_protocol::errors::ErrorCode;

use super::group::StreamsGroup;
use crate::group::{
    request::{CommitOffsets, FetchOffsets, OffsetCommit},
    topology::tasks::{Role, Task},
};

impl StreamsGroup {
    /// Checks a commit. Its epoch can be older than the member's, if all its tasks were assigned by then: so a transaction
    /// survives a rebalance that takes no task from the member. As in Kafka, one stale partition fails the whole request.
    pub(in crate::group) fn validate_commit(
        &self,
        request: &CommitOffsets,
        is_transactional: bool,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let epoch = request.generation;
        if epoch < 0 && self.is_empty() {
            return Ok(Vec::new());
        }
        let (_, member) = self.member(&request.identity.member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if !is_transactional && !request.supports_group_id_not_found {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let assignment_epoch = |offset: &OffsetCommit| {
            let subtopology = self.topology()?.reader_of(&offset.topic)?.clone();
            member.current.assignment_epoch(&Task {
                role: Role::Active,
                subtopology,
                partition: offset.partition,
            })
        };
        let was_assigned = |offset| assignment_epoch(offset).is_some_and(|assigned| assigned <= epoch);
        let is_valid = epoch == member.current.epoch
            || (epoch < member.current.epoch && request.offsets.iter().all(was_assigned));
        if is_valid { Ok(Vec::new()) } else { Err(ErrorCode::STALE_MEMBER_EPOCH) }
    }

    /// Checks the member epoch of a fetch. Kafka Streams repeats it with its new epoch.
    pub(in crate::group) fn validate_fetch(&self, request: &FetchOffsets) -> Result<(), ErrorCode> {
        let Some((id, epoch)) = &request.member else { return Ok(()) };
        let (_, member) = self.member(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if *epoch == member.current.epoch { Ok(()) } else { Err(ErrorCode::STALE_MEMBER_EPOCH) }
    }
}
