//! Deletes and expires offsets.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::TopicId;
use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use super::{
    classic::{CONSUMER, ClassicGroup},
    consumer::ConsumerGroup,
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
        let group = self.active_classic_groups.get(&request.group);
        let consumer = self.consumer_groups.get(&request.group);
        if group.is_none() && consumer.is_none() && !self.offsets.has_group(&request.group) {
            output.fail(id, ErrorCode::GROUP_ID_NOT_FOUND);
            return output;
        }
        let group = group.filter(|group| !group.is_empty());
        if group.is_some_and(|group| &*group.protocol_type() != CONSUMER) {
            output.fail(id, ErrorCode::NON_EMPTY_GROUP);
            return output;
        }
        let subscribed = group.map(ClassicGroup::subscribed_topics);
        let mut results = Vec::with_capacity(request.partitions.len());
        for (topic, partition) in &request.partitions {
            let is_in_use = subscribed.as_ref().is_some_and(|topics| may_contain(topics.as_ref(), topic))
                || consumer.is_some_and(|group| group.subscribes_to(topic));
            if is_in_use {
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

    /// Deletes the offsets that have exceeded their retention, and empty groups without offsets.
    pub(super) fn expire_offsets(&mut self, context: &Context<'_>) -> Output<Response> {
        let mut output = Output { may_split: true, ..Output::default() };
        let with_offsets = self.offsets.groups().map(|(id, _)| id);
        let logged = self.logged_classic_groups.keys().chain(self.consumer_groups.keys());
        let groups: BTreeSet<GroupId> =
            with_offsets.chain(logged).chain(self.active_classic_groups.keys()).cloned().collect();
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
            let is_unused = self.active_classic_groups.get(&id).is_none_or(ClassicGroup::is_unused)
                && self.consumer_groups.get(&id).is_none_or(ConsumerGroup::is_empty);
            if expired.len() == count && is_unused && !self.offsets.pending.has_group(&id) {
                output.records.extend(self.group_tombstones(&id));
                self.active_classic_groups.remove(&id);
            }
        }
        output
    }

    /// Returns the partitions of a group whose offsets have expired (KIP-211).
    fn expired(&self, id: &GroupId, offsets: &GroupOffsets, context: &Context<'_>) -> Vec<(Arc<str>, i32)> {
        let now_ms = context.wall_ms;
        let group = self.active_classic_groups.get(id);
        let is_in_use = group.is_some_and(|group| !group.is_empty());
        if is_in_use
            && group.is_some_and(|group| group.is_rebalancing() || &*group.protocol_type() != CONSUMER)
        {
            return Vec::new();
        }
        // An empty group's offsets expire after it became empty, all others after their commit.
        let consumer = self.consumer_groups.get(id);
        let empty_since = group.filter(|group| group.is_empty() && !group.protocol_type().is_empty());
        let empty_since = empty_since.map(ClassicGroup::state_time_ms).filter(|time| *time >= 0);
        let empty_since = empty_since.or_else(|| consumer?.empty_since_ms());
        let has_expired = |value: &OffsetCommitValue| match value.offset.expire_time_ms {
            Some(expire_time_ms) => now_ms >= expire_time_ms,
            None => retention_start_ms(context.image, value).is_some_and(|start_ms| {
                let since = empty_since.unwrap_or(start_ms).max(start_ms);
                now_ms.saturating_sub(since) >= self.config.offsets_retention_ms
            }),
        };
        let mut expired = Vec::new();
        let subscribed = group.filter(|_| is_in_use).map(ClassicGroup::subscribed_topics);
        for (topic, offsets) in offsets {
            if subscribed.as_ref().is_some_and(|topics| may_contain(topics.as_ref(), topic))
                || consumer.is_some_and(|group| group.subscribes_to(topic))
            {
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

/// Returns whether the topic may be in use. Without readable subscriptions, each may be.
fn may_contain(subscribed: Option<&BTreeSet<Arc<str>>>, topic: &str) -> bool {
    subscribed.is_none_or(|topics| topics.contains(topic))
}

pub(super) fn tombstone(group: &GroupId, topic: &Arc<str>, partition: i32) -> GroupRecord {
    let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
    GroupRecord::OffsetCommit(key, None)
}
