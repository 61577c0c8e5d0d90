//! Runs decisions about share groups.

use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use super::{
    groups::Group,
    request::{GroupId, Response},
    scope::GroupScope,
    shard::GroupShard,
    share::ShareUpdate,
};
use crate::{Context, Output, RequestId, ShareStateChanges};

impl GroupShard {
    /// Runs a decision about a share group, which may not exist yet. After an error, it has no records.
    fn decide_share(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
        decision: impl FnOnce(&mut ShareUpdate<'_, '_>) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let records = output.records.len();
        let mut scope = GroupScope { context, config: &self.config, timers: &mut self.timers, output };
        let group = self.groups.share(id).cloned().unwrap_or_default();
        let assignment_epoch = group.target().epoch;
        let sessions = self.share_sessions.entry(id.clone()).or_default();
        let mut draft = ShareUpdate { id, group, sessions, config: &self.share_config, scope: &mut scope };
        let result = decision(&mut draft);
        if result.is_err() {
            draft.scope.output.records.truncate(records);
        } else {
            let is_assigned = draft.group.target().epoch > assignment_epoch && !draft.group.is_empty();
            self.new_assignments += u64::from(is_assigned);
            if draft.has_changes_to_send() {
                self.changing_share_groups.insert(id.clone());
            }
        }
        if draft.sessions.is_idle(context.now) {
            self.share_sessions.remove(id);
        }
        result
    }

    /// Runs a change of a share group that cannot fail.
    pub(super) fn update_share(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
        change: impl FnOnce(&mut ShareUpdate<'_, '_>),
    ) {
        let changed = self.decide_share(id, context, output, |group| {
            change(group);
            Ok(())
        });
        debug_assert_eq!(changed, Ok(()));
    }

    /// Runs a request. Unless it fails, the decision responds to it, now or later.
    pub(super) fn request_share(
        &mut self,
        request: RequestId,
        id: &GroupId,
        context: &Context<'_>,
        decision: impl FnOnce(&mut ShareUpdate<'_, '_>) -> Result<(), ErrorCode>,
    ) -> Output<Response> {
        let mut output = Output::default();
        let result = match self.groups.get(id) {
            Some(Group::Share(_)) => self.decide_share(id, context, &mut output, decision),
            None if !self.offsets.has_group(id) => self.decide_share(id, context, &mut output, decision),
            _ => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        };
        if let Err(error) = result {
            output.fail(request, error);
        }
        output
    }

    /// The changes are those of the applied records, so none is sent for a record whose append has failed.
    pub(super) fn begin_share_state_changes(
        &mut self,
        id: &GroupId,
        image: &Image,
    ) -> Option<ShareStateChanges> {
        self.groups.share(id)?.begin_changes(id, self.share_sessions.entry(id.clone()).or_default(), image)
    }

    pub(super) fn remove_deleted_share_topics(
        &mut self,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        let has_deleted_topic = |id: &&GroupId| {
            let mut topics = self.groups.share(id).into_iter().flat_map(|group| group.topics().keys());
            topics.any(|topic| !context.image.topics.contains_key(topic))
        };
        for id in self.groups.logged.keys().filter(has_deleted_topic).cloned().collect::<Vec<_>>() {
            self.update_share(&id, context, output, |group| group.remove_deleted_topics());
        }
    }
}
