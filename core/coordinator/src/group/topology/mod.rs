//! The topology of a Kafka Streams application, as the first member of its group has sent it.

pub(super) mod limits;
pub(super) mod partition_counts;
pub(super) mod tasks;

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::java_hash;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Topology {
    pub epoch: i32,
    /// Sorted by id.
    pub subtopologies: Vec<Subtopology>,
    /// The id of the subtopology that reads each topic.
    readers: BTreeMap<Arc<str>, Arc<str>>,
}

/// A part of the topology that exchanges records with the others only through topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Subtopology {
    pub id: Arc<str>,
    pub source_topics: Vec<Arc<str>>,
    pub changelog_topics: Vec<InternalTopic>,
    pub repartition_sink_topics: Vec<Arc<str>>,
    pub repartition_source_topics: Vec<InternalTopic>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A changelog or repartition topic, which the broker creates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct InternalTopic {
    pub name: Arc<str>,
    /// 0 if the number follows from other topics.
    pub partitions: i32,
    /// 0 for the default.
    pub replication_factor: i16,
    pub configs: KeyValues,
}

pub(in crate::group) type KeyValues = BTreeMap<Arc<str>, Arc<str>>;

/// Topics that must have the same number of partitions, as indexes into the lists of their subtopology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct CopartitionGroup {
    pub source_topics: Vec<i16>,
    pub repartition_source_topics: Vec<i16>,
}

impl Topology {
    pub(in crate::group) fn new(epoch: i32, mut subtopologies: Vec<Subtopology>) -> Self {
        subtopologies.sort_by(|one, other| one.id.cmp(&other.id));
        let readers = subtopologies.iter().flat_map(|subtopology| {
            subtopology.input_topics().map(|topic| (topic.clone(), subtopology.id.clone()))
        });
        Self { epoch, readers: readers.collect(), subtopologies }
    }

    /// The id of the subtopology that reads a topic.
    pub(in crate::group) fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.readers.get(topic)
    }

    /// The topics that must exist before tasks are assigned. A topic may occur twice.
    pub(in crate::group) fn required_topics(&self) -> impl Iterator<Item = &str> {
        let changelogs = self.subtopologies.iter().flat_map(|subtopology| &subtopology.changelog_topics);
        self.readers.keys().chain(changelogs.map(|topic| &topic.name)).map(|name| &**name)
    }

    /// The subtopologies in the order of a Java `HashMap`. Kafka's numbers of partitions depend on this order, and an
    /// application that comes from Kafka fails if its internal topics are expected to have other ones.
    pub(in crate::group) fn in_hash_order(&self) -> Vec<&Subtopology> {
        let buckets = (self.subtopologies.len() * 4).div_ceil(3).next_power_of_two().max(16);
        let mut ordered: Vec<&Subtopology> = self.subtopologies.iter().collect();
        ordered.sort_by_cached_key(|subtopology| {
            let hash = java_hash::of_string(&subtopology.id).cast_unsigned();
            (hash ^ (hash >> 16)) as usize % buckets
        });
        ordered
    }
}

impl Subtopology {
    pub(in crate::group) fn input_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|topic| &topic.name))
    }

    pub(in crate::group) fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_source_topics.iter().chain(&self.changelog_topics)
    }

    /// The topics of a copartition group; `None` for an index without a topic.
    pub(in crate::group) fn topics_of<'a>(
        &'a self,
        group: &'a CopartitionGroup,
    ) -> impl Iterator<Item = Option<&'a Arc<str>>> {
        let position = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
        let sources = group.source_topics.iter().map(move |index| self.source_topics.get(position(index)));
        let repartitions = group.repartition_source_topics.iter();
        sources.chain(
            repartitions.map(move |index| {
                self.repartition_source_topics.get(position(index)).map(|topic| &topic.name)
            }),
        )
    }
}
