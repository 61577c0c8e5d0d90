//! Creates, alters and deletes topics, and reads their configs. [`crate::ClusterClient::topics`] describes their partitions.

mod configs;
mod lifecycle;

pub(crate) use self::configs::config_changes;
pub use self::{
    configs::{TopicConfig, alter_configs, describe_configs, parse_config},
    lifecycle::{add_partitions, create, delete, new_topic},
};
