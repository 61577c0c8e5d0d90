//! Commits offsets, at once or in a transaction.

use quorate_protocol::errors::ErrorCode;

use super::{
    groups::Group,
    offset_imports::local_value,
    record::{GroupRecord, OffsetCommitKey},
    request::{CommitOffsets, Response},
    shard::GroupShard,
};
use crate::{Context, Output, RequestId};

/// An error for the whole request, or one for each of the first partitions.
type Validated = Result<Vec<ErrorCode>, ErrorCode>;

impl GroupShard {
    pub(super) fn commit_offsets(
        &mut self,
        id: RequestId,
        request: CommitOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        let validated = self.validate_commit(&request);
        let mut output = self.decide(context, |groups, scope| {
            if let Some(group) = groups.get_mut(&request.group).filter(|_| validated.is_ok()) {
                group.renew_session_after_commit(&request.identity, scope);
            }
        });
        match validated {
            Ok(errors) => self.write_offsets(id, request, errors, context, &mut output),
            Err(error) => output.fail(id, error),
        }
        output
    }

    /// The request comes from the member's producer, so it does not renew the session.
    pub(super) fn commit_transactional_offsets(
        &self,
        id: RequestId,
        request: CommitOffsets,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output::default();
        match self.validate_transactional_commit(&request) {
            Ok(()) => self.write_offsets(id, request, Vec::new(), context, &mut output),
            Err(ErrorCode::STALE_MEMBER_EPOCH) if !request.supports_group_id_not_found => {
                output.fail(id, ErrorCode::ILLEGAL_GENERATION);
            }
            Err(error) => output.fail(id, error),
        }
        output
    }

    fn validate_commit(&self, request: &CommitOffsets) -> Validated {
        match self.groups.get(&request.group) {
            Some(Group::Classic(group)) => group.validate_commit(&request.identity, request.generation)?,
            Some(Group::Consumer(group)) => return group.validate_commit(request),
            Some(Group::Share(_)) => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(Group::Streams(group)) => return group.validate_commit(request, false),
            None if request.generation < 0 => {}
            // Offsets alone make a group without members, as after an import. The sender then joins it.
            None if self.offsets.has_group(&request.group) => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
            None if request.supports_group_id_not_found => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => return Err(ErrorCode::ILLEGAL_GENERATION),
        }
        Ok(Vec::new())
    }

    fn validate_transactional_commit(&self, request: &CommitOffsets) -> Result<(), ErrorCode> {
        let CommitOffsets { identity, generation, .. } = request;
        // Producers before KIP-447 send only the group id.
        let is_anonymous = *generation < 0 && identity.member.is_empty() && identity.instance.is_none();
        let errors = match self.groups.get(&request.group) {
            Some(Group::Share(_)) => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            _ if is_anonymous => return Ok(()),
            Some(Group::Consumer(group)) if !group.is_empty() => {
                let validate = group.commit_validator(&identity.member, *generation)?;
                request.offsets.iter().map(|offset| validate(offset.topic_id, offset.partition)).collect()
            }
            Some(Group::Streams(group)) => group.validate_commit(request, true)?,
            _ => match self.validate_commit(request) {
                // The member and its generation are valid, and the next owner waits for the transaction.
                Ok(_) | Err(ErrorCode::REBALANCE_IN_PROGRESS) => return Ok(()),
                Err(error) => return Err(error),
            },
        };
        errors.into_iter().find(|error| !error.is_none()).map_or(Ok(()), Err)
    }

    /// Adds the response, and a record for each partition without an error.
    fn write_offsets(
        &self,
        id: RequestId,
        request: CommitOffsets,
        mut errors: Vec<ErrorCode>,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        errors.resize(request.offsets.len(), ErrorCode::NONE);
        for (commit, error) in
            request.offsets.into_iter().zip(&mut errors).filter(|(_, error)| error.is_none())
        {
            // Despite the name of the config, Kafka counts the characters of a Java string.
            if commit.value.metadata.encode_utf16().count() > self.config.offset_metadata_bytes_max {
                *error = ErrorCode::OFFSET_METADATA_TOO_LARGE;
                continue;
            }
            let group = request.group.clone();
            let key = OffsetCommitKey { group, topic: commit.topic.clone(), partition: commit.partition };
            let value = local_value(context.image, commit);
            output.records.push(GroupRecord::OffsetCommit(key, Some(value)).encode());
        }
        output.respond(id, Response::CommitOffsets(errors));
    }
}
