//! The keys of the objects.
//!
//! ```text
//!  cluster                                    the cluster id and the claim
//!  owner, challenge                           the one of several copies of that cluster that may write
//!  probes/<node id>                           for the test of conditional writes
//!  backup/metadata, backup/offsets/<shard>    for a restore
//!  backup/topics/<topic id>/<partition>       the same
//!  topics/<topic id>/<tiered epoch>/<partition>/manifest, manifest.*, *.log, *.meta, *.page
//! ```

use quorate_consensus::ids::{NodeId, PartitionId, TopicId};
use uuid::Uuid;

pub const CLUSTER: &str = "cluster";
pub const OWNER: &str = "owner";
pub const CHALLENGE: &str = "challenge";
pub const TOPIC_BACKUPS: &str = "backup/topics/";
pub const METADATA_BACKUP: &str = "backup/metadata";
pub const OFFSETS_BACKUPS: &str = "backup/offsets/";
pub const TOPICS: &str = "topics/";

#[must_use]
pub fn probe(node: NodeId) -> String {
    format!("probes/{node}")
}

/// The offsets of the groups in one partition of `__consumer_offsets`.
#[must_use]
pub fn offsets_backup(shard: i32) -> String {
    format!("{OFFSETS_BACKUPS}{shard}")
}

/// The records of a partition of a compacted topic.
#[must_use]
pub fn partition_backup(partition: PartitionId) -> String {
    format!("{TOPIC_BACKUPS}{}/{}", partition.topic.0.simple(), partition.index)
}

/// Reverses [`partition_backup`].
#[must_use]
pub fn parse_partition_backup(key: &str) -> Option<PartitionId> {
    let (topic, index) = key.strip_prefix(TOPIC_BACKUPS)?.split_once('/')?;
    let partition = PartitionId { topic: TopicId(Uuid::try_parse(topic).ok()?), index: index.parse().ok()? };
    (partition_backup(partition) == key).then_some(partition)
}

/// The prefix of all objects that a topic writes in one tiered epoch.
#[must_use]
pub fn topic_prefix(topic: TopicId, tiered_epoch: u32) -> String {
    format!("{TOPICS}{}/{tiered_epoch}/", topic.0.simple())
}

/// Returns the topic and the tiered epoch of a key or a prefix below [`topic_prefix`].
#[must_use]
pub fn parse_topic_prefix(key: &str) -> Option<(TopicId, u32)> {
    let mut parts = key.strip_prefix(TOPICS)?.split('/');
    let (topic, tiered_epoch) = (TopicId(Uuid::try_parse(parts.next()?).ok()?), parts.next()?.parse().ok()?);
    key.starts_with(&topic_prefix(topic, tiered_epoch)).then_some((topic, tiered_epoch))
}

#[must_use]
pub fn partition_prefix(partition: PartitionId, tiered_epoch: u32) -> String {
    format!("{}{}/", topic_prefix(partition.topic, tiered_epoch), partition.index)
}

#[must_use]
pub fn manifest(partition: PartitionId, tiered_epoch: u32) -> String {
    format!("{}manifest", partition_prefix(partition, tiered_epoch))
}

/// The last manifest with this [takeover](crate::ownership::Ownership::takeover), which the next takeover has replaced.
#[must_use]
pub fn replaced_manifest(partition: PartitionId, tiered_epoch: u32, takeover: u64) -> String {
    format!("{}.{takeover:016x}", manifest(partition, tiered_epoch))
}

/// The first manifest after the last takeover. It tells the earlier segments of its owner from those of others.
#[must_use]
pub fn first_manifest(partition: PartitionId, tiered_epoch: u32) -> String {
    format!("{}.first", manifest(partition, tiered_epoch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_written_form_of_a_prefix_is_parsed() {
        let topic = TopicId(Uuid::from_u128(0xab));
        let key = manifest(PartitionId { topic, index: 7 }, 2);
        assert_eq!(key, "topics/000000000000000000000000000000ab/2/7/manifest");
        assert_eq!(parse_topic_prefix(&key), Some((topic, 2)));
        for other in [key.replace("/2/", "/02/"), key.replace("ab", "AB"), "topics/x/1/".to_owned()] {
            assert_eq!(parse_topic_prefix(&other), None, "{other}");
        }
    }
}
