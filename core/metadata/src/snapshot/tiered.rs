//! The records of tiered storage: one for the bucket, and one for each tiered topic, retired prefix and restored topic.

use std::sync::Arc;

use prost::{Message, Oneof};
use quorate_consensus::ids::{LeaderEpoch, Offset, TopicId};

use crate::{
    command::Id,
    image::Configs,
    tiered::{BucketClaim, DeletedTopic, PendingRestore, RetiredPrefix, TieredMetadata, TieredTopic},
};

#[derive(Clone, PartialEq, Message)]
pub(super) struct TieredRecord {
    /// The id of the claim or of the topic.
    #[prost(message, required, tag = "1")]
    id: Id,
    #[prost(oneof = "Item", tags = "2, 3, 4, 5")]
    item: Option<Item>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Item {
    #[prost(bool, tag = "2")]
    IsClaimConfirmed(bool),
    #[prost(message, tag = "3")]
    Topic(TopicRecord),
    #[prost(message, tag = "4")]
    Retired(RetiredRecord),
    #[prost(message, tag = "5")]
    Restore(RestoreRecord),
}

#[derive(Clone, Copy, PartialEq, Message)]
struct TopicRecord {
    #[prost(uint32, tag = "1")]
    epoch: u32,
    #[prost(bool, tag = "2")]
    is_enabled: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RetiredRecord {
    #[prost(uint32, tag = "1")]
    epoch: u32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(message, optional, tag = "3")]
    deleted: Option<DeletedRecord>,
    #[prost(int64, optional, tag = "4")]
    since_ms: Option<i64>,
    #[prost(bool, tag = "5")]
    is_removing: bool,
}

#[derive(Clone, PartialEq, Message)]
struct DeletedRecord {
    #[prost(btree_map = "string, string", tag = "1")]
    configs: Configs,
    #[prost(uint32, tag = "2")]
    partitions: u32,
    #[prost(uint32, tag = "3")]
    replication_factor: u32,
    #[prost(int32, tag = "4")]
    epoch: i32,
}

#[derive(Clone, PartialEq, Message)]
struct RestoreRecord {
    #[prost(message, required, tag = "1")]
    id: Id,
    #[prost(int64, repeated, tag = "2")]
    ends: Vec<i64>,
}

pub(super) type TieredRecords = Box<dyn Iterator<Item = TieredRecord> + Send + Sync>;

/// Returns no record for a cluster that never had a bucket.
pub(super) fn records(metadata: &TieredMetadata) -> TieredRecords {
    let TieredMetadata { bucket, topics, retired, restores } = metadata.clone();
    let bucket = bucket.map(|claim| (claim.id, Item::IsClaimConfirmed(claim.is_confirmed)));
    let topics = topics.into_iter().map(|(id, TieredTopic { epoch, is_enabled })| {
        (id.0, Item::Topic(TopicRecord { epoch, is_enabled }))
    });
    let retired = retired.into_iter().map(|((id, epoch), prefix)| {
        let RetiredPrefix { name, deleted, since_ms, is_removing } = Arc::unwrap_or_clone(prefix);
        let deleted =
            deleted.map(|DeletedTopic { configs, partitions, replication_factor, epoch }| DeletedRecord {
                configs: Arc::unwrap_or_clone(configs),
                partitions,
                replication_factor,
                epoch: epoch.0,
            });
        (id.0, Item::Retired(RetiredRecord { epoch, name: name.to_string(), deleted, since_ms, is_removing }))
    });
    let restores = restores.into_iter().map(|(topic, PendingRestore { id, ends })| {
        let ends = ends.into_iter().map(|end| end.0).collect();
        (topic.0, Item::Restore(RestoreRecord { id: id.into(), ends }))
    });
    let items = bucket.into_iter().chain(topics).chain(retired).chain(restores);
    Box::new(items.map(|(id, item)| TieredRecord { id: id.into(), item: Some(item) }))
}

impl TieredRecord {
    /// Returns `None` for an unknown item.
    pub(super) fn add_to(self, metadata: &mut TieredMetadata) -> Option<()> {
        let topic = TopicId(self.id.into());
        match self.item? {
            Item::IsClaimConfirmed(is_confirmed) => {
                metadata.bucket = Some(BucketClaim { id: self.id.into(), is_confirmed });
            }
            Item::Topic(TopicRecord { epoch, is_enabled }) => {
                metadata.topics.insert(topic, TieredTopic { epoch, is_enabled });
            }
            Item::Retired(RetiredRecord { epoch, name, deleted, since_ms, is_removing }) => {
                let deleted =
                    deleted.map(|DeletedRecord { configs, partitions, replication_factor, epoch }| {
                        DeletedTopic {
                            configs: Arc::new(configs),
                            partitions,
                            replication_factor,
                            epoch: LeaderEpoch(epoch),
                        }
                    });
                let prefix = RetiredPrefix { name: name.into(), deleted, since_ms, is_removing };
                metadata.retired.insert((topic, epoch), Arc::new(prefix));
            }
            Item::Restore(RestoreRecord { id, ends }) => {
                let ends = ends.into_iter().map(Offset).collect();
                metadata.restores.insert(topic, PendingRestore { id: id.into(), ends });
            }
        }
        Some(())
    }
}
