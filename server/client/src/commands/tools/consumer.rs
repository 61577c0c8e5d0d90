//! The subscription of the console consumer: its partitions, their positions, and its membership in a group.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::{ids::TopicId, runtime::Moment};
use quorate_metadata::internal_topics::is_internal;
use quorate_protocol::errors::ErrorCode;
use regex::bytes::Regex;

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, topics_request},
    groups::{commit_offsets, coordinator, fetch_offsets, member::Member},
    offsets::{EARLIEST, Isolation, TopicPartition, list_visible_offsets},
    records::{FetchedBatches, rotation::Rotation},
};

/// The interval of Metadata requests, commits and heartbeats.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Topics {
    Named { name: String, auto_create: bool },
    Matching { pattern: Regex, excludes_internal: bool },
}

pub(super) struct Settings {
    pub(super) topics: Topics,
    /// The only partition, with an offset or a timestamp of ListOffsets to start at.
    pub(super) partition: Option<(i32, i64)>,
    pub(super) member: Option<Member>,
    pub(super) commits: bool,
    /// `auto.offset.reset`, as a timestamp of ListOffsets.
    pub(super) reset: Option<i64>,
    pub(super) isolation: Isolation,
}

pub(super) struct Consumer {
    settings: Settings,
    is_joined: bool,
    topics: Vec<TopicDescription>,
    /// The partition counts in the first response to Metadata. All records of other partitions are new.
    initial_counts: Option<BTreeMap<TopicId, usize>>,
    assigned: BTreeSet<TopicPartition>,
    /// The offset of the next record of each partition. The records before are printed.
    pub(super) positions: BTreeMap<TopicPartition, i64>,
    /// The partitions whose position was not in the log.
    out_of_range: BTreeSet<TopicPartition>,
    committed: BTreeMap<TopicPartition, i64>,
    next_refresh: Moment,
    rotation: Rotation,
}

impl Consumer {
    pub(super) fn new(settings: Settings, now: Moment) -> Self {
        Self {
            settings,
            is_joined: false,
            topics: Vec::new(),
            initial_counts: None,
            assigned: BTreeSet::new(),
            positions: BTreeMap::new(),
            out_of_range: BTreeSet::new(),
            committed: BTreeMap::new(),
            next_refresh: now,
            rotation: Rotation::starting_at(0),
        }
    }

    /// Fetches from the next leader. The caller advances the positions.
    pub(super) async fn poll(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Vec<(TopicPartition, FetchedBatches)>, AttemptError> {
        let clock = cluster.runtime.clock.clone();
        if clock.now() >= self.next_refresh {
            self.refresh_topics(cluster).await?;
            self.refresh_assignment(cluster).await?;
            self.find_positions(cluster).await?;
            // A new topic gets its leaders within moments.
            self.next_refresh =
                clock.now().plus(REFRESH_INTERVAL / if self.positions.is_empty() { 5 } else { 1 });
        }
        let position = |partition: &TopicPartition| self.positions.get(partition).copied();
        let fetched = self.rotation.fetch(cluster, &self.topics, self.settings.isolation, position).await;
        let fetched = fetched.inspect_err(|_| self.next_refresh = clock.now())?;
        if fetched.is_empty() {
            clock.sleep_until(self.next_refresh).await;
        }
        let mut results = Vec::new();
        for (partition, chunk) in fetched {
            let Some(chunk) = chunk else {
                self.positions.remove(&partition);
                self.out_of_range.insert(partition);
                self.next_refresh = clock.now();
                continue;
            };
            results.push((partition, chunk.fetched));
        }
        Ok(results)
    }

    /// Commits the positions, and leaves the group.
    pub(super) async fn close(&mut self, cluster: &mut ClusterClient) -> Result<(), Error> {
        let committed = cluster.with_retries(async |cluster| self.commit(cluster).await).await;
        let Some(member) = &self.settings.member else { return committed };
        committed.and(member.leave(cluster).await)
    }

    async fn refresh_topics(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        let request = match &self.settings.topics {
            Topics::Named { name, auto_create } => {
                topics_request(Some(vec![name.clone()])).with_allow_auto_topic_creation(*auto_create)
            }
            Topics::Matching { .. } => topics_request(None),
        };
        let mut topics = Vec::new();
        for (name, topic) in cluster.metadata(&request).await? {
            match topic {
                Ok(topic) => topics.push(topic),
                Err(error) if error.is_retriable() || error == ErrorCode::INVALID_REPLICATION_FACTOR => {}
                Err(error) => return Err(AttemptError::new(error, &format!("topic '{name}'"), None)),
            }
        }
        if let Topics::Matching { pattern, excludes_internal } = &self.settings.topics {
            topics.retain(|topic| {
                pattern.is_match(topic.name.as_bytes()) && !(*excludes_internal && is_internal(&topic.name))
            });
        } else if topics.is_empty() {
            // A broker with stale metadata must not reset the positions.
            topics.clone_from(&self.topics);
        }
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        // The offsets of a deleted topic mean nothing in a new one of its name.
        let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
        for deleted in self.topics.iter().filter(|known| !ids.contains(&known.id)) {
            self.positions.retain(|(name, _), _| *name != deleted.name);
            self.committed.retain(|(name, _), _| *name != deleted.name);
        }
        self.initial_counts
            .get_or_insert_with(|| topics.iter().map(|topic| (topic.id, topic.partitions.len())).collect());
        self.topics = topics;
        Ok(())
    }

    async fn refresh_assignment(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        self.commit(cluster).await?;
        let Some(member) = &mut self.settings.member else {
            let all = self
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|one| (topic.name.clone(), one.index)));
            let only = self.settings.partition;
            self.assigned = all.filter(|(_, index)| only.is_none_or(|(only, _)| only == *index)).collect();
            return Ok(());
        };
        let names = match &self.settings.topics {
            Topics::Named { name, .. } => vec![name.clone()],
            Topics::Matching { .. } => self.topics.iter().map(|topic| topic.name.clone()).collect(),
        };
        if self.is_joined
            && member.topics == names
            && member.heartbeat(cluster).await?
            && !member.has_unassigned_partitions(cluster).await?
        {
            return Ok(());
        }
        self.is_joined = false;
        // Returns the reason for a missing coordinator, which the retries of a join would hide.
        coordinator(cluster, &member.group).await?;
        member.topics = names;
        // The partitions may belong to other members from now on. Without commits, those that return keep their positions.
        let kept = std::mem::take(&mut self.positions).into_iter().filter(|_| !self.settings.commits);
        let kept = Vec::from_iter(kept);
        let assigned = member.join_topics(cluster).await?.into_iter();
        self.assigned = assigned
            .flat_map(|(topic, own)| own.into_iter().map(move |index| (topic.clone(), index)))
            .collect();
        self.committed = fetch_offsets(cluster, &member.group, Isolation::ReadCommitted).await?;
        self.positions = self.committed.clone().into_iter().chain(kept).collect();
        self.positions.retain(|partition, _| self.assigned.contains(partition));
        self.is_joined = true;
        Ok(())
    }

    /// Sets the positions of the assigned partitions that have a leader and no position.
    async fn find_positions(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        let (topics, mut wanted) =
            (TopicDescription::by_name(&self.topics), BTreeMap::<i64, BTreeSet<_>>::new());
        for partition @ (name, index) in
            self.assigned.iter().filter(|partition| !self.positions.contains_key(*partition))
        {
            let has_leader =
                |topic: &&&TopicDescription| topic.partition(*index).is_some_and(|found| found.leader >= 0);
            let Some(topic) = topics.get(name).filter(has_leader) else { continue };
            let initial_count = self.initial_counts.as_ref().and_then(|counts| counts.get(&topic.id));
            let is_new =
                initial_count.is_none_or(|count| usize::try_from(*index).is_ok_and(|index| index >= *count));
            let start = match self.settings.partition {
                _ if self.out_of_range.contains(partition) => self.settings.reset,
                Some((_, offset @ 0..)) => Some(offset),
                _ if is_new => Some(EARLIEST),
                Some((_, timestamp)) => Some(timestamp),
                None => self.settings.reset,
            };
            let undefined = || {
                AttemptError::Fatal(format!(
                    "{name}-{index} has no valid offset, and auto.offset.reset is none"
                ))
            };
            wanted.entry(start.ok_or_else(undefined)?).or_default().insert(partition.clone());
        }
        for (start, partitions) in wanted {
            let found = match start {
                0.. => partitions.into_iter().map(|partition| (partition, start)).collect(),
                _ => {
                    list_visible_offsets(cluster, &self.topics, &partitions, start, self.settings.isolation)
                        .await?
                }
            };
            self.out_of_range.retain(|partition| !found.contains_key(partition));
            self.positions.extend(found);
        }
        Ok(())
    }

    /// Commits the positions that have changed.
    async fn commit(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        let mut changed = self.positions.clone();
        changed.retain(|partition, at| self.committed.get(partition) != Some(&*at));
        let Some(member) =
            self.settings.member.as_ref().filter(|_| self.settings.commits && !changed.is_empty())
        else {
            return Ok(());
        };
        match commit_offsets(cluster, (&member.group, &member.membership), &self.topics, &changed).await? {
            ErrorCode::NONE => self.committed.extend(changed),
            error => errorln!("WARN group '{}': offsets were not committed: {error}", member.group),
        }
        Ok(())
    }
}
