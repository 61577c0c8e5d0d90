//! The client's side of an incremental fetch session (KIP-227) with one broker of a source.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_protocol::{
    apis::ApiKey,
    bodies,
    client::Client,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchedPartition,
    topics::TopicRef,
};

use super::partition::LedPartition;
use crate::{
    ids::{LeaderEpoch, Offset, TopicId},
    partition::mirror::{batches::Scanned, location::SourceLeader},
};

/// The limit of a partition that has had no records, and the lowest of a busy one.
const PARTITION_BYTES_MIN: usize = 1 << 20;

/// The name of a partition in the source.
type Key = (Arc<str>, i32);

/// A verified partition.
pub(super) struct Member {
    pub(super) partition: Arc<LedPartition>,
    pub(super) leader: SourceLeader,
    /// The log end offset after the appends in progress.
    pub(super) offset: Offset,
    pub(super) last_epoch: LeaderEpoch,
    /// The highest log start offset that the replica has been given.
    pub(super) log_start: Offset,
    bytes_max: usize,
    /// A full request lists the partitions that have waited longest first.
    turn: u64,
}

#[derive(Default)]
pub(super) struct Session {
    members: BTreeMap<Key, Member>,
    /// The topics of the requests since the last full one.
    names: BTreeMap<TopicRef, Arc<str>>,
    changed: BTreeSet<Key>,
    forgotten: BTreeMap<Key, TopicRef>,
    id: i32,
    /// 0 makes the next request a full one, which replaces the session `id`.
    epoch: i32,
    is_by_name: bool,
    turns: u64,
}

impl Member {
    pub(super) fn new(
        partition: Arc<LedPartition>,
        leader: SourceLeader,
        (offset, last_epoch): (Offset, LeaderEpoch),
    ) -> Self {
        let (log_start, bytes_max) = (Offset(0), PARTITION_BYTES_MIN);
        Self { partition, leader, offset, last_epoch, log_start, bytes_max, turn: 0 }
    }
}

impl Session {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn is_open(&self) -> bool {
        self.epoch != 0
    }

    /// The source cannot tell by itself that a topic in the session was created again.
    pub(super) fn is_by_name(&self) -> bool {
        self.is_by_name
    }

    /// Returns the topics that have ids in the source.
    pub(super) fn topic_ids(&self) -> BTreeMap<String, TopicId> {
        let with_id = |member: &Member| Some((member.partition.topic.to_string(), member.leader.topic_id?));
        self.members.values().filter_map(with_id).collect()
    }

    /// Makes the next request a full one.
    pub(super) fn reset(&mut self) {
        self.epoch = 0;
    }

    /// Adds a partition between a response and the next request. It replaces an earlier leadership.
    pub(super) fn add(&mut self, member: Member, client: &Client) {
        let key = key_of(&member.partition);
        let needs_names = !has_ids(client, &member.leader);
        // The source would omit a partition that its session still has.
        let is_known =
            self.members.insert(key.clone(), member).is_some() || self.forgotten.contains_key(&key);
        // Only a full request drops the names of removed topics.
        if is_known || (needs_names && !self.is_by_name) || self.names.len() > 2 * self.members.len() {
            self.reset();
        }
        self.is_by_name |= needs_names;
        self.changed.insert(key);
    }

    /// Returns false if the session does not have the partition.
    pub(super) fn remove(&mut self, partition: &Arc<LedPartition>) -> bool {
        let key = key_of(partition);
        let Some(member) = self.members.get(&key).filter(|member| Arc::ptr_eq(&member.partition, partition))
        else {
            return false;
        };
        let topic = topic_ref(partition, &member.leader, self.is_by_name);
        self.members.remove(&key);
        self.changed.remove(&key);
        self.forgotten.insert(key, topic);
        true
    }

    /// Removes all partitions.
    pub(super) fn close(&mut self) -> Vec<Arc<LedPartition>> {
        let id = self.id;
        let closed = std::mem::replace(self, Self { id, ..Self::default() });
        closed.members.into_values().map(|member| member.partition).collect()
    }

    /// Returns the next request without its limits.
    pub(super) fn request(&mut self) -> FetchRequest {
        let (changed, mut forgotten) =
            (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        let mut listed: Vec<&Member> = changed.iter().filter_map(|key| self.members.get(key)).collect();
        if !self.is_open() {
            listed = self.members.values().collect();
            listed.sort_by_key(|member| member.turn);
            self.names.clear();
            forgotten.clear();
        }
        let mut partitions = Vec::with_capacity(listed.len());
        for Member { partition, leader, offset, last_epoch, bytes_max, .. } in listed {
            let topic = topic_ref(partition, leader, self.is_by_name);
            self.names.entry(topic.clone()).or_insert_with(|| partition.topic.clone());
            let bytes_max = i32::try_from(*bytes_max).unwrap_or(i32::MAX);
            let wanted = FetchPartition::new(topic, partition.id.index, *offset, bytes_max);
            partitions.push(FetchPartition { leader_epoch: leader.epoch, last_epoch: *last_epoch, ..wanted });
        }
        let forgotten = forgotten.into_iter().map(|((_, index), topic)| (topic, index)).collect();
        FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            partitions,
            forgotten,
            ..FetchRequest::default()
        }
    }

    /// Takes the session id of a response without an error; 0 if the source has opened no session.
    pub(super) fn responded(&mut self, id: i32) {
        self.epoch = if id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
        self.id = id;
    }

    pub(super) fn member(&mut self, fetched: &FetchedPartition) -> Option<&mut Member> {
        self.members.get_mut(&(self.names.get(&fetched.topic)?.clone(), fetched.index))
    }

    /// Moves a partition behind its batches. `share` is its part of a response.
    pub(super) fn advance(&mut self, partition: &LedPartition, scanned: &Scanned, share: usize) {
        let key = key_of(partition);
        let Some(member) = self.members.get_mut(&key) else { return };
        self.turns += 1;
        (member.offset, member.last_epoch) = (scanned.last.next_offset(), scanned.last.leader_epoch);
        (member.bytes_max, member.turn) = (share.max(PARTITION_BYTES_MIN), self.turns);
        self.changed.insert(key);
    }
}

/// Returns whether a fetch can name the partition by its topic id.
pub(super) fn has_ids(client: &Client, leader: &SourceLeader) -> bool {
    matches!(client.topic_ref(ApiKey::FETCH, "", leader.topic_id.unwrap_or_default()), TopicRef::Id(_))
}

pub(super) fn topic_ref(partition: &LedPartition, leader: &SourceLeader, is_by_name: bool) -> TopicRef {
    match leader.topic_id.filter(|_| !is_by_name) {
        Some(id) => TopicRef::Id(id),
        None => TopicRef::Name(bodies::text(&*partition.topic)),
    }
}

fn key_of(partition: &LedPartition) -> Key {
    (partition.topic.clone(), partition.id.index)
}
