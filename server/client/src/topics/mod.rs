//! Creates, alters and deletes topics, reads their configs, and deletes records. [`crate::ClusterClient::topics`] describes their partitions.

mod adoption;
mod configs;
mod lifecycle;
mod record_deletion;
pub(crate) mod retention;

pub(crate) use self::adoption::adopt;
pub use self::{
    configs::{TopicConfig, describe_configs, parse_config, try_alter_configs},
    lifecycle::{new_topic, try_add_partitions, try_create, try_delete},
    record_deletion::{Before, DeletedRange, RecordDeletion},
};
pub use crate::released::topics::*;
