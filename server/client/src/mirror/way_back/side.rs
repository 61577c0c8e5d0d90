//! One of the two clusters of a return, with the leaders of its partitions.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{client::Client, errors::ErrorCode};

use crate::{
    cluster::{AttemptError, ClusterClient, PartitionDescription, TopicDescription},
    mirror::reader::{self, Bound},
    offsets::{Isolation, TopicPartition, list_visible_offsets},
};

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

pub(super) struct Side<'a> {
    pub(super) cluster: &'a mut ClusterClient,
    /// Ordered by name.
    pub(super) topics: &'a mut Vec<TopicDescription>,
    place: &'static str,
}

impl<'a> Side<'a> {
    pub(super) fn ours(cluster: &'a mut ClusterClient, topics: &'a mut Vec<TopicDescription>) -> Self {
        Self { cluster, topics, place: "this cluster" }
    }

    pub(super) fn source(cluster: &'a mut ClusterClient, topics: &'a mut Vec<TopicDescription>) -> Self {
        Self { cluster, topics, place: "the source" }
    }

    pub(super) fn topic(&self, name: &str) -> Option<&TopicDescription> {
        TopicDescription::find(self.topics, name)
    }

    /// Describes those of the topics that exist. Fails for one that was created again since an earlier call.
    pub(super) async fn describe(&mut self, names: &[String]) -> Result<(), AttemptError> {
        let found =
            Box::pin(self.cluster.with_retries(async |cluster| cluster.existing_topics(names).await)).await;
        // A topic that is missing keeps its description, and so its id: the broker may lag behind its creation.
        for topic in found.map_err(|problem| AttemptError::Retriable(format!("{}: {problem}", self.place)))? {
            let at = self.topics.partition_point(|known| known.name < topic.name);
            match self.topics.get_mut(at).filter(|known| known.name == topic.name) {
                Some(known) if known.id == topic.id => *known = topic,
                Some(_) => {
                    let problem =
                        format!("topic '{}' was deleted and created again in {}", topic.name, self.place);
                    return Err(AttemptError::Fatal(problem));
                }
                None => self.topics.insert(at, topic),
            }
        }
        Ok(())
    }

    /// Groups items by the connection to the leader of their partition, and keeps their order.
    pub(super) async fn by_leader<T>(
        &mut self,
        items: Vec<(TopicPartition, T)>,
    ) -> Result<Vec<(Client, Vec<(TopicPartition, T)>)>, AttemptError> {
        let mut led: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (partition, item) in items {
            let described = self.topic(&partition.0).and_then(|topic| topic.partition(partition.1));
            let leader = described
                .map_or(Err(ErrorCode::LEADER_NOT_AVAILABLE), PartitionDescription::reachable_leader);
            let leader = leader.map_err(|error| AttemptError::new(error, &self.subject(&partition), None))?;
            led.entry(leader).or_default().push((partition, item));
        }
        let mut groups = Vec::new();
        for (leader, items) in led {
            groups.push((self.cluster.broker(leader).await?, items));
        }
        Ok(groups)
    }

    /// As [`list_visible_offsets`].
    pub(super) async fn offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<Offsets, AttemptError> {
        list_visible_offsets(self.cluster, self.topics, partitions, timestamp, isolation).await
    }

    /// Includes the records that are not replicated yet.
    pub(super) async fn log_ends(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Offsets, AttemptError> {
        let mut topics: Vec<TopicDescription> = Vec::new();
        for key @ (name, index) in partitions {
            let found = self.topic(name).and_then(|topic| Some((topic.id, topic.partition(*index)?.clone())));
            let unknown =
                || AttemptError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &self.subject(key), None);
            let (id, partition) = found.ok_or_else(unknown)?;
            match topics.last_mut().filter(|last| last.name == *name) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(TopicDescription { name: name.clone(), id, partitions: vec![partition] }),
            }
        }
        reader::offsets(self.cluster, &topics, Bound::LogEnd).await
    }

    /// Adds the cluster to the message.
    pub(super) fn locate(&self, mut error: AttemptError) -> AttemptError {
        let (AttemptError::Retriable(text) | AttemptError::Fatal(text) | AttemptError::Denied(text)) =
            &mut error;
        *text = format!("{}: {text}", self.place);
        error
    }

    pub(super) fn subject(&self, (topic, index): &TopicPartition) -> String {
        format!("partition {index} of topic '{topic}' in {}", self.place)
    }
}
