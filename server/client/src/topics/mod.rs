//! Creates, alters and deletes topics, and reads their configs. [`crate::ClusterClient::topics`] describes their partitions.

mod adoption;
mod configs;
mod lifecycle;
pub(crate) mod retention;

pub(crate) use self::{adoption::adopt, configs::config_changes};
pub use self::{
    configs::{TopicConfig, alter_configs, describe_configs, parse_config},
    lifecycle::{add_partitions, create, delete, new_topic},
};
