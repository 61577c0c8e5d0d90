//! Creates, alters and deletes topics, reads their configs, and deletes records. [`crate::ClusterClient::topics`] describes their partitions.

mod configs;
mod lifecycle;
mod record_deletion;
pub(crate) mod retention;

pub use self::{
    configs::{TopicConfig, describe_configs, parse_config, try_alter_configs},
    lifecycle::{new_topic, try_add_partitions, try_create, try_delete},
    record_deletion::{Before, DeletedRange, RecordDeletion},
};
pub use crate::released::topics::*;
use crate::{PartitionDescription, TopicDescription, offsets::TopicPartition};

/// Iterates over the partitions of `topics`, each with its topic and index.
pub(crate) fn all_partitions(
    topics: &[TopicDescription],
) -> impl Iterator<Item = (TopicPartition, &PartitionDescription)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| ((topic.name.clone(), one.index), one)))
}
