//! Deletes and expires offsets.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::TopicId;
use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use super::{
    classic::CONSUMER,
    groups::Group,
    offset_imports::retention_start_ms,
    offsets::GroupOffsets,
    record::{GroupRecord, OffsetCommitKey, OffsetCommitValue},
    request::{DeleteOffsets, GroupId, Response},
    shard::GroupShard,
    topic_offsets::TopicOffsets,
};
use crate::{Context, Output, RequestId};

const LOGGER: &str = "quorate_core::coordinator::group::offset_requests";

impl GroupShard {
    pub(super) fn delete_offsets(&self, id: RequestId, request: &DeleteOffsets) -> Output<Response> {
        let mut output = Output::default();
        let group = self.groups.get(&request.group);
        let error = match group {
            None if !self.offsets.has_group(&request.group) => Some(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(Group::Share(_)) => Some(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(Group::Classic(group)) if !group.is_empty() && &*group.protocol_type() != CONSUMER => {
                Some(ErrorCode::NON_EMPTY_GROUP)
            }
            _ => None,
        };
        if let Some(error) = error {
            output.fail(id, error);
            return output;
        }
        let subscriptions = group.map(Group::subscriptions);
        let mut results = Vec::with_capacity(request.partitions.len());
        for (topic, partition) in &request.partitions {
            if subscriptions.as_ref().is_some_and(|contain| contain(topic)) {
                results.push(ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC);
                continue;
            }
            results.push(ErrorCode::NONE);
            if self.offsets.values(&request.group, topic, *partition).next().is_some() {
                output.records.push(tombstone(&request.group, topic, *partition).encode());
            }
        }
        if !output.records.is_empty() {
            let partitions = output.records.len();
            tracing::info!(target: LOGGER, group = &*request.group, partitions, "deleting offsets on request");
        }
        output.respond(id, Response::DeleteOffsets(results));
        output
    }

    /// Deletes the offsets that have exceeded their retention, and empty groups without offsets. Share groups never expire.
    pub(super) fn expire_offsets(&mut self, context: &Context<'_>) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let with_offsets = self.offsets.groups().map(|(id, _)| id);
        let ids = with_offsets.chain(self.groups.ids());
        let groups: BTreeSet<GroupId> = ids.filter(|id| self.groups.share(id).is_none()).cloned().collect();
        for id in groups {
            let none = GroupOffsets::new();
            let offsets = self.offsets.group(&id).unwrap_or(&none);
            let expired = self.expired(&id, offsets, context);
            let count: usize = offsets.values().map(TopicOffsets::len).sum();
            if !expired.is_empty() {
                let partitions = expired.len();
                tracing::info!(target: LOGGER, group = &*id, partitions, "deleting offsets after offsets.retention.minutes");
            }
            output
                .records
                .extend(expired.iter().map(|(topic, partition)| tombstone(&id, topic, *partition).encode()));
            let is_unused = self.groups.get(&id).is_none_or(Group::is_unused);
            if expired.len() == count && is_unused && !self.offsets.pending.has_group(&id) {
                output.records.extend(self.groups.tombstones(&id));
                self.groups.active_classic.remove(&id);
            }
        }
        output
    }

    /// Returns the partitions of a group whose offsets have expired (KIP-211).
    fn expired(&self, id: &GroupId, offsets: &GroupOffsets, context: &Context<'_>) -> Vec<(Arc<str>, i32)> {
        let now_ms = context.wall_ms;
        let group = self.groups.get(id);
        if let Some(Group::Classic(group)) = group
            && !group.is_empty()
            && (group.is_rebalancing() || &*group.protocol_type() != CONSUMER)
        {
            return Vec::new();
        }
        // An empty group's offsets expire after it became empty, all others after their commit.
        let empty_since = group.and_then(Group::empty_since_ms);
        let has_expired = |value: &OffsetCommitValue| match value.offset.expire_time_ms {
            Some(expire_time_ms) => now_ms >= expire_time_ms,
            None => retention_start_ms(context.image, value).is_some_and(|start_ms| {
                let since = empty_since.unwrap_or(start_ms).max(start_ms);
                now_ms.saturating_sub(since) >= self.config.offsets_retention_ms
            }),
        };
        let mut expired = Vec::new();
        let subscriptions = group.map(Group::subscriptions);
        for (topic, offsets) in offsets {
            if subscriptions.as_ref().is_some_and(|contain| contain(topic)) {
                continue;
            }
            let partitions = offsets.iter().filter(|(index, value)| {
                has_expired(value) && !self.offsets.pending.contains(id, topic, *index)
            });
            expired.extend(partitions.map(|(partition, _)| (topic.clone(), partition)));
        }
        expired
    }

    /// Deletes the offsets of topics that do not exist any more. A topic with the same name and another id is another topic.
    pub(super) fn remove_offsets_of_deleted_topics(&self, image: &Image) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let is_stale = |value: &OffsetCommitValue, id: Option<TopicId>| id.is_none() || !value.belongs_to(id);
        let pending = &self.offsets.pending;
        for (group, offsets) in self.offsets.groups() {
            for (topic, offsets) in offsets {
                let id = image.names.get(topic).copied();
                let stale = offsets
                    .iter()
                    .filter(|(index, value)| is_stale(value, id) && !pending.contains(group, topic, *index));
                output.records.extend(stale.map(|(index, _)| tombstone(group, topic, index).encode()));
            }
        }
        for group in pending.groups() {
            for (topic, index) in pending.partitions(group) {
                let id = image.names.get(topic).copied();
                // The tombstone for the old topic must not delete an offset of a new one.
                if self.offsets.values(group, topic, index).all(|value| is_stale(&value, id)) {
                    output.records.push(tombstone(group, topic, index).encode());
                }
            }
        }
        output
    }
}

pub(super) fn tombstone(group: &GroupId, topic: &Arc<str>, partition: i32) -> GroupRecord {
    let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
    GroupRecord::OffsetCommit(key, None)
}
