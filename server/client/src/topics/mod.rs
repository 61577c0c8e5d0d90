//! Creates, alters and deletes topics, reads their configs, and deletes records. [`crate::ClusterClient::topics`] describes their partitions.

mod adoption;
mod configs;
mod lifecycle;
mod record_deletion;
pub(crate) mod retention;

pub(crate) use self::adoption::adopt;
pub use self::{
    configs::{TopicConfig, alter_configs, describe_configs, parse_config},
    lifecycle::{add_partitions, create, delete, new_topic},
    record_deletion::{Before, DeletedRange, RecordDeletion},
};
