//! Differences between two images. Images share their unchanged parts, so that the cost depends on the size of the
//! difference alone.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use quorate_consensus::ids::TopicId;

use super::image::{BrokerRegistration, Image, Partition, Topic};

#[derive(Clone, Debug)]
pub enum TopicChange<'a> {
    Created(&'a Arc<Topic>),
    Changed { before: &'a Arc<Topic>, after: &'a Arc<Topic> },
    Deleted(&'a Arc<Topic>),
}

/// Returns the topics that differ, in order of their ids. A topic that was deleted and created again with the same name
/// has a new id: it is returned twice.
pub fn topics<'a>(before: &'a Image, after: &'a Image) -> impl Iterator<Item = TopicChange<'a>> {
    before.topics.diff(&after.topics).map(|item| match item {
        DiffItem::Add(_, topic) => TopicChange::Created(topic),
        DiffItem::Update { old: (_, before), new: (_, after) } => TopicChange::Changed { before, after },
        DiffItem::Remove(_, topic) => TopicChange::Deleted(topic),
    })
}

/// Returns the index of each partition that differs, with its state before (`None` if the partition is new) and after.
/// The number of partitions never decreases.
pub fn partitions<'a>(
    before: &'a Topic,
    after: &'a Topic,
) -> impl Iterator<Item = (usize, Option<&'a Partition>, &'a Partition)> {
    let unshared = after.partitions.unshared(&before.partitions);
    let both = unshared.map(|(index, after)| (index, before.partitions.get(index), after));
    both.filter(|(_, before, after)| *before != Some(*after))
}

/// Returns the topics whose state in a mirror differs, in order of their ids.
pub fn mirrored_topics<'a>(before: &'a Image, after: &'a Image) -> impl Iterator<Item = TopicId> {
    before.mirrors.topics.diff(&after.mirrors.topics).map(|item| match item {
        DiffItem::Add(id, _) | DiffItem::Update { new: (id, _), .. } | DiffItem::Remove(id, _) => *id,
    })
}

/// Returns the brokers that differ, in order of their ids: before and after, `None` if the broker is not registered.
pub fn brokers<'a>(
    before: &'a Image,
    after: &'a Image,
) -> impl Iterator<Item = (Option<&'a Arc<BrokerRegistration>>, Option<&'a Arc<BrokerRegistration>>)> {
    before.brokers.diff(&after.brokers).map(|item| match item {
        DiffItem::Add(_, broker) => (None, Some(broker)),
        DiffItem::Update { old: (_, before), new: (_, after) } => (Some(before), Some(after)),
        DiffItem::Remove(_, broker) => (Some(broker), None),
    })
}
