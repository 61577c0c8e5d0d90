//! The records of mirrors: one for each mirror, copied ACL, quota entity, leftover, set of options and taken id, and one or more for each topic.

use std::{collections::BTreeMap, sync::Arc};

use prost::{Message, Oneof};
use quorate_consensus::ids::TopicId;

use super::PARTITIONS_PER_RECORD;
use crate::{
    command::Id,
    mirror::{Leftover, Mirror, MirrorMetadata, MirrorSpec, MirroredTopic, Notice, TopicOptions},
    security::{AlterQuotas, commands::AclRecord},
};

#[derive(Clone, PartialEq, Message)]
pub(super) struct MirrorRecord {
    /// The mirror of the item; empty for a topic or an id.
    #[prost(string, tag = "1")]
    mirror: String,
    #[prost(oneof = "Item", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10")]
    item: Option<Item>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Item {
    #[prost(int64, tag = "2")]
    ProducerIdMin(i64),
    #[prost(message, tag = "3")]
    Header(Header),
    #[prost(message, tag = "4")]
    Acl(AclRecord),
    #[prost(message, tag = "5")]
    Quotas(AlterQuotas),
    /// Further records of a topic add partitions.
    #[prost(message, tag = "6")]
    Topic(TopicRecord),
    #[prost(message, tag = "7")]
    Leftover(LeftoverRecord),
    #[prost(message, tag = "8")]
    TakenId(Id),
    /// In order of their indexes.
    #[prost(message, tag = "9")]
    Options(TopicOptions),
    #[prost(message, tag = "10")]
    PromotedAcl(AclRecord),
}

#[derive(Clone, PartialEq, Message)]
struct LeftoverRecord {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(message, required, tag = "2")]
    leftover: Leftover,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    spec: MirrorSpec,
    #[prost(string, tag = "2")]
    source_cluster: String,
    #[prost(message, repeated, tag = "3")]
    notices: Vec<Notice>,
    #[prost(uint64, tag = "4")]
    fence_changes: u64,
}

#[derive(Clone, PartialEq, Message)]
struct TopicRecord {
    #[prost(message, required, tag = "1")]
    id: Id,
    #[prost(message, required, tag = "2")]
    topic: MirroredTopic,
}

pub(super) type MirrorRecords = Box<dyn Iterator<Item = MirrorRecord> + Send + Sync>;

/// Returns no record for a cluster that never had a mirror.
pub(super) fn records(metadata: &MirrorMetadata) -> MirrorRecords {
    let MirrorMetadata { mirrors, topics, producer_id_min, taken_ids } = metadata.clone();
    let unnamed = |item| MirrorRecord { mirror: String::new(), item: Some(item) };
    let first = (producer_id_min != 0).then_some(Item::ProducerIdMin(producer_id_min)).map(unnamed);
    let mirrors = mirrors.into_iter().flat_map(|(name, mirror)| {
        let Mirror {
            spec,
            source_cluster,
            notices,
            fence_changes,
            acls,
            promoted_acls,
            quotas,
            leftovers,
            topic_options,
        } = Arc::unwrap_or_clone(mirror);
        let header = Item::Header(Header { spec, source_cluster, notices, fence_changes });
        let acls = acls.into_iter().map(|acl| Item::Acl((&acl).into()));
        let quotas = quotas.into_iter().map(|(entity, quotas)| {
            Item::Quotas(AlterQuotas::new(&entity, quotas.iter().map(|(key, value)| (key, Some(value)))))
        });
        let leftovers =
            leftovers.into_iter().map(|(topic, leftover)| Item::Leftover(LeftoverRecord { topic, leftover }));
        let items = [header]
            .into_iter()
            .chain(acls)
            .chain(promoted_acls.into_iter().map(|acl| Item::PromotedAcl((&acl).into())))
            .chain(quotas)
            .chain(leftovers)
            .chain(topic_options.into_iter().map(Item::Options));
        items.map(move |item| MirrorRecord { mirror: name.to_string(), item: Some(item) })
    });
    let topics = topics.into_iter().flat_map(|(id, topic)| topic_records(id, Arc::unwrap_or_clone(topic)));
    let taken_ids = taken_ids.into_iter().map(|id| Item::TakenId(id.0.into()));
    Box::new(first.into_iter().chain(mirrors).chain(topics.chain(taken_ids).map(unnamed)))
}

fn topic_records(id: TopicId, mut topic: MirroredTopic) -> impl Iterator<Item = Item> {
    let mut partitions = std::mem::take(&mut topic.partitions).into_iter();
    (0..partitions.len().div_ceil(PARTITIONS_PER_RECORD).max(1)).map(move |_| {
        let partitions: BTreeMap<_, _> = partitions.by_ref().take(PARTITIONS_PER_RECORD).collect();
        Item::Topic(TopicRecord { id: id.0.into(), topic: MirroredTopic { partitions, ..topic.clone() } })
    })
}

impl MirrorRecord {
    /// Returns `None` for an unknown or invalid item.
    pub(super) fn add_to(self, metadata: &mut MirrorMetadata) -> Option<()> {
        let name = self.mirror.as_str();
        match self.item? {
            Item::ProducerIdMin(id) => metadata.producer_id_min = id,
            Item::Header(Header { spec, source_cluster, notices, fence_changes }) => {
                let mirror = Mirror { spec, source_cluster, notices, fence_changes, ..Mirror::default() };
                metadata.mirrors.insert(name.into(), Arc::new(mirror));
            }
            Item::Acl(record) => {
                Arc::make_mut(metadata.mirrors.get_mut(name)?).acls.insert(record.acl()?);
            }
            Item::PromotedAcl(record) => {
                Arc::make_mut(metadata.mirrors.get_mut(name)?).promoted_acls.insert(record.acl()?);
            }
            Item::Quotas(record) => {
                let mirror = Arc::make_mut(metadata.mirrors.get_mut(name)?);
                let quotas = mirror.quotas.entry(record.entity()).or_default();
                record.changes()?.into_iter().for_each(|(key, value)| quotas.set(key, value));
            }
            Item::Leftover(LeftoverRecord { topic, leftover }) => {
                Arc::make_mut(metadata.mirrors.get_mut(name)?).leftovers.insert(topic, leftover);
            }
            Item::Options(options) => {
                Arc::make_mut(metadata.mirrors.get_mut(name)?).topic_options.push(options)
            }
            Item::TakenId(id) => _ = metadata.taken_ids.insert(TopicId(id.into())),
            Item::Topic(TopicRecord { id, mut topic }) => {
                let partitions = std::mem::take(&mut topic.partitions);
                let known = metadata.topics.entry(TopicId(id.into())).or_insert_with(|| Arc::new(topic));
                Arc::make_mut(known).partitions.extend(partitions);
            }
        }
        Some(())
    }
}
