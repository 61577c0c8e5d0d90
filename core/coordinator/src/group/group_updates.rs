//! The events that consumer, share and streams groups have in common: elections, timeouts and changes of topics.

use std::time::Duration;

use quorate_metadata::{Image, diff};

use super::{
    groups::{Group, LoggedGroup},
    request::{GroupId, MemberId, Response},
    scope::Timeout,
    shard::GroupShard,
};
use crate::{Context, Output};

/// The time until the groups handle a change of topics. Topics are often created one after the other.
pub(super) const TOPICS_UPDATE_DELAY: Duration = Duration::from_secs(1);

/// The time between the updates of two groups. Each takes up to a millisecond of the thread that serves all groups.
const GROUP_UPDATE_INTERVAL: Duration = Duration::from_millis(50);

impl GroupShard {
    /// Begins the sessions of all members. Topics may have changed while no node was the coordinator.
    pub(super) fn restore_groups(&mut self, context: &Context<'_>, output: &mut Output<Response>) {
        for id in self.groups.logged.keys().cloned().collect::<Vec<_>>() {
            match self.groups.get(&id) {
                Some(Group::Consumer(_)) => {
                    self.update_consumer(&id, context, output, |group| {
                        group.restore_sessions();
                        group.topics_changed();
                        group.update_target();
                    });
                    continue;
                }
                Some(Group::Share(_)) => {
                    self.update_share(&id, context, output, |group| group.restore_sessions())
                }
                Some(Group::Streams(_)) => self.restore_streams_sessions(&id, context, output),
                Some(Group::Classic(_)) | None => {}
            }
            self.update_topics(&id, context, output);
        }
    }

    /// Handles the scheduled check of a member's session.
    pub(super) fn check_session(
        &mut self,
        id: &GroupId,
        member: &MemberId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        match self.groups.get(id) {
            Some(Group::Consumer(_)) => {
                self.update_consumer(id, context, output, |group| group.check_session(member));
            }
            Some(Group::Share(_)) => {
                self.update_share(id, context, output, |group| group.check_session(member))
            }
            Some(Group::Streams(_)) => self.check_streams_session(id, member, context, output),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Computes the target assignment that was delayed.
    pub(super) fn update_target(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        if self.groups.consumer(id).is_some() {
            self.update_consumer(id, context, output, |group| group.update_target());
        } else {
            self.update_topics(id, context, output);
        }
    }

    /// Adapts a group to the present topics.
    pub(super) fn update_topics(
        &mut self,
        id: &GroupId,
        context: &Context<'_>,
        output: &mut Output<Response>,
    ) {
        match self.groups.get(id) {
            Some(Group::Consumer(_)) => self.update_consumer(id, context, output, |group| {
                group.topics_changed();
                group.update_target();
            }),
            Some(Group::Share(_)) => self.update_share(id, context, output, |group| group.topics_changed()),
            Some(Group::Streams(_)) => self.update_streams_group(id, context, output),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Schedules an update of the groups if topics or partitions were created, deleted or restored.
    pub(super) fn schedule_topics_update(&mut self, before: &Image, context: &Context<'_>) {
        let mut changes = diff::topics(before, context.image);
        let is_relevant = changes.any(|change| match change {
            diff::TopicChange::Created(_) | diff::TopicChange::Deleted(_) => true,
            diff::TopicChange::Changed { before, after } => before.partitions.len() != after.partitions.len(),
        });
        let is_restored = before.tiered.restores != context.image.tiered.restores;
        if (is_relevant || is_restored) && !self.is_topics_update_due {
            self.is_topics_update_due = true;
            self.timers.schedule(context.now.plus(TOPICS_UPDATE_DELAY), Timeout::TopicsUpdate);
        }
    }

    /// Updates the groups one by one, so that other requests are handled in between. Groups that still wait for an earlier
    /// update are updated once.
    pub(super) fn begin_topics_update(&mut self, context: &Context<'_>) {
        self.is_topics_update_due = false;
        let mut at = context.now;
        for (id, group) in &self.groups.logged {
            let may_be_outdated = match group {
                LoggedGroup::Classic(_) => false,
                LoggedGroup::Consumer(group) => group.may_be_outdated(context.image),
                LoggedGroup::Share(group) => group.may_be_outdated(context.image),
                LoggedGroup::Streams(group) => group.may_be_outdated(context.image),
            };
            if may_be_outdated && self.outdated_groups.insert(id.clone()) {
                self.timers.schedule(at, Timeout::GroupTopicsUpdate(id.clone()));
                at = at.plus(GROUP_UPDATE_INTERVAL);
            }
        }
    }
}
