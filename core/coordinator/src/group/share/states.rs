//! Initializes, resets and deletes the states of a group's share-partitions.
//!
//! Each change is first written to the group's record, then sent to the share coordinators, and removed from the record when
//! they have stored it. So the next group coordinator completes it. A partition is not assigned meanwhile: a repeated
//! initialization has no progress to overwrite, and the share coordinator refuses a late one.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{PartitionId, TopicId};
use quorate_metadata::Image;
use quorate_protocol::{errors::ErrorCode, share::UNRESOLVED_OFFSET};

use super::{ShareGroup, ShareSessions, ShareUpdate, sessions::Waiting};
use crate::{
    RequestId, ShareStateChanges,
    group::{
        record::{ShareGroupStatePartitionMetadata, ShareRecord, SharedTopic},
        request::{AlterShareOffsets, GroupId, SHARE_PARTITIONS_MAX, SHARE_TOPICS_MAX},
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::share::states";

type Topics = BTreeMap<TopicId, SharedTopic>;

impl ShareUpdate<'_, '_> {
    /// Writes the group's topics, unless they are unchanged.
    fn write_topics(&mut self, mut topics: Topics) {
        topics.retain(|_, topic| topic.is_deleting || topic.partition_count() > 0);
        if topics != *self.group.topics() {
            self.write(ShareRecord::StatePartitionMetadata(Some(ShareGroupStatePartitionMetadata {
                topics,
            })));
        }
    }

    /// Refuses a decision that has added topics beyond the limits. Topics of the group may still gain partitions.
    pub(super) fn check_limits(&self, topics_before: usize) -> Result<(), ErrorCode> {
        let topics = self.group.topics();
        let partitions: usize = topics.values().map(SharedTopic::partition_count).sum();
        let is_exceeded = topics.len() > SHARE_TOPICS_MAX || partitions > SHARE_PARTITIONS_MAX;
        if is_exceeded && topics.len() > topics_before { Err(ErrorCode::INVALID_REQUEST) } else { Ok(()) }
    }

    /// Begins to initialize the subscribed partitions that have no state.
    pub(super) fn initialize_subscribed_partitions(&mut self) {
        let image = self.scope.context.image;
        let incomplete: Vec<_> = self.group.incomplete_topics(image).collect();
        if incomplete.is_empty() {
            return;
        }
        let mut topics = self.group.topics().clone();
        for topic in incomplete {
            let shared = topics.entry(topic.id).or_default();
            // The group must not skip the records of an added partition, or those that wait for it in a mirror's source.
            let is_new = shared.partition_count() == 0 && !image.imports(topic.id, self.id);
            let start_offset = if is_new { UNRESOLVED_OFFSET } else { 0 };
            shared.name = topic.name.clone();
            for index in
                (0..).take(topic.partitions.len()).filter(|index| !shared.initialized.contains(index))
            {
                shared.initializing.entry(index).or_insert(start_offset);
            }
        }
        self.write_topics(topics);
    }

    pub(in crate::group) fn alter_offsets(
        &mut self,
        id: RequestId,
        request: &AlterShareOffsets,
    ) -> Result<(), ErrorCode> {
        self.admit_change(request.is_import)?;
        let (image, subscribed) = (self.scope.context.image, self.group.subscription());
        let mut topics = self.group.topics().clone();
        let results = request.start_offsets.iter().map(|(partition, start_offset)| {
            let topic = image.topics.get(&partition.topic).filter(|_| image.partition(*partition).is_some());
            let topic = topic.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
            let is_restore = request.restore_epoch.is_some();
            if !is_restore && subscribed.contains(&*topic.name) {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            } else if !is_restore && request.is_import && !image.imports(topic.id, self.id) {
                return Err(ErrorCode::POLICY_VIOLATION);
            }
            let shared = topics.entry(topic.id).or_default();
            shared.name = topic.name.clone();
            shared.initialized.remove(&partition.index);
            shared.initializing.insert(partition.index, *start_offset);
            Ok(*partition)
        });
        let results: Vec<_> = results.collect();
        let partitions = results.iter().flatten().count();
        if partitions > 0 {
            if !request.is_import {
                tracing::info!(target: LOGGER, group = &**self.id, partitions, "resetting start offsets on request");
            }
            let topics_before = self.group.topics().len();
            // The new state epoch fences the leaders that have the old state.
            self.begin_epoch();
            self.write_topics(topics);
            self.check_limits(topics_before)?;
            self.update_target();
        }
        self.wait(id, Waiting::Reset(results));
        Ok(())
    }

    pub(in crate::group) fn delete_offsets(
        &mut self,
        id: RequestId,
        topics: &[TopicId],
    ) -> Result<(), ErrorCode> {
        if self.group.is_deleted() {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        self.admit_change(false)?;
        let known = |id: &TopicId| self.group.topics().contains_key(id).then_some(*id);
        let results: Vec<_> =
            topics.iter().map(|id| known(id).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)).collect();
        let deleted: BTreeSet<TopicId> = results.iter().flatten().copied().collect();
        if !deleted.is_empty() {
            tracing::info!(target: LOGGER, group = &**self.id, topics = deleted.len(), "deleting states on request");
        }
        self.delete_states(|id| deleted.contains(id));
        self.wait(id, Waiting::TopicDeletion(results));
        Ok(())
    }

    /// Deletes the states of the group. Its records follow when the request completes.
    pub(in crate::group) fn delete(&mut self, id: RequestId) -> Result<(), ErrorCode> {
        self.admit_change(false)?;
        tracing::info!(target: LOGGER, group = &**self.id, "deleting the share group and its states on request");
        self.delete_states(|_| true);
        self.wait(id, Waiting::GroupDeletion);
        Ok(())
    }

    fn admit_change(&self, may_have_members: bool) -> Result<(), ErrorCode> {
        if !may_have_members && !self.group.is_empty() {
            return Err(ErrorCode::NON_EMPTY_GROUP);
        }
        if self.may_wait() { Ok(()) } else { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) }
    }

    fn delete_states(&mut self, is_deleted: impl Fn(&TopicId) -> bool) {
        let mut topics = self.group.topics().clone();
        for (_, topic) in topics.iter_mut().filter(|(id, _)| is_deleted(id)) {
            *topic = SharedTopic { name: topic.name.clone(), is_deleting: true, ..SharedTopic::default() };
        }
        self.write_topics(topics);
    }

    /// Forgets the topics that do not exist any more. The share coordinators remove their states by themselves.
    pub(in crate::group) fn remove_deleted_topics(&mut self) {
        let mut topics = self.group.topics().clone();
        topics.retain(|id, _| self.scope.context.image.topics.contains_key(id));
        self.write_topics(topics);
        self.complete_requests(&BTreeMap::new());
    }

    /// Handles the responses of the share coordinators.
    pub(in crate::group) fn states_changed(
        &mut self,
        changes: &ShareStateChanges,
        errors: &BTreeMap<PartitionId, ErrorCode>,
    ) {
        self.sessions.is_sending = false;
        if self.group.is_deleted() {
            return;
        }
        let mut topics = self.group.topics().clone();
        let failed: BTreeSet<TopicId> = errors.keys().map(|partition| partition.topic).collect();
        for (id, _) in changes.deletions.iter().filter(|(id, _)| !failed.contains(id)) {
            topics.entry(*id).and_modify(|topic| topic.is_deleting = false);
        }
        let (subscribed, mut has_new_partitions) = (self.group.subscription(), false);
        for (id, start_offset) in changes.initializations.iter().filter(|(id, _)| !errors.contains_key(id)) {
            // A later reset or deletion may have replaced the change.
            let is_current = |topic: &&mut SharedTopic| {
                !topic.is_deleting && topic.initializing.get(&id.index) == Some(start_offset)
            };
            if let Some(topic) = topics.get_mut(&id.topic).filter(is_current) {
                topic.initializing.remove(&id.index);
                topic.initialized.insert(id.index);
                has_new_partitions |= subscribed.contains(&*topic.name);
            }
        }
        self.write_topics(topics);
        if has_new_partitions {
            // Without the assignment interval, because these partitions have no member yet.
            self.begin_epoch();
            self.assign();
        }
        let errors = self.retry(errors);
        self.complete_requests(&errors);
    }

    /// Prepares the next attempt of failed changes. Returns the errors that their requests get: they outwait a failover of a
    /// share coordinator, because admin clients do not retry the error of a partition or topic.
    fn retry(&mut self, errors: &BTreeMap<PartitionId, ErrorCode>) -> BTreeMap<PartitionId, ErrorCode> {
        let mut others = errors.clone();
        others.retain(|_, error| *error != ErrorCode::FENCED_STATE_EPOCH);
        // A former group with this id has left a state, whose epoch is unknown.
        let raised = self.group.epoch().checked_mul(2).filter(|_| others.len() < errors.len());
        let mut errors = match raised {
            Some(epoch) => {
                self.raise_epoch(epoch);
                self.update_target();
                others
            }
            None => errors.clone(),
        };
        if let Some((partition, error)) = errors.first_key_value() {
            tracing::warn!(
                target: LOGGER,
                group = &**self.id,
                partitions = errors.len(),
                "a share coordinator has not changed the state of {partition}, retrying: {error}"
            );
            // The next attempt waits for the commit of this record. So a coordinator that is cut off makes none, which could
            // delete or replace the states that its successor has initialized.
            self.write(ShareRecord::TargetAssignmentMetadata(Some(self.group.target())));
            self.pause_changes();
        }
        errors.retain(|_, error| *error != ErrorCode::COORDINATOR_NOT_AVAILABLE);
        errors
    }

    /// Returns whether the group has changes for the share coordinators, and may send them.
    pub(in crate::group) fn has_changes_to_send(&self) -> bool {
        !self.sessions.is_sending
            && self.sessions.retry_at <= self.scope.context.now
            && self.group.topics().values().any(SharedTopic::is_changing)
    }
}

impl ShareGroup {
    /// Returns the changes that the group's record lists, unless others are in flight.
    pub(in crate::group) fn begin_changes(
        &self,
        id: &GroupId,
        sessions: &mut ShareSessions,
        image: &Image,
    ) -> Option<ShareStateChanges> {
        let (mut initializations, mut deletions) = (Vec::new(), Vec::new());
        for (topic, shared) in self.topics() {
            let count = image.topics.get(topic).map(|topic| topic.partitions.len());
            if shared.is_deleting {
                deletions.push((*topic, count.and_then(|count| i32::try_from(count).ok()).unwrap_or(0)));
            } else if count.is_some() {
                let partitions = shared.initializing.iter();
                initializations.extend(
                    partitions.map(|(index, offset)| (PartitionId { topic: *topic, index: *index }, *offset)),
                );
            }
        }
        let has_changes = !initializations.is_empty() || !deletions.is_empty();
        (has_changes && !std::mem::replace(&mut sessions.is_sending, true)).then(|| ShareStateChanges {
            group: id.clone(),
            state_epoch: self.epoch(),
            initializations,
            deletions,
        })
    }
}
