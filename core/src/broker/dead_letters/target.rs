//! The rules for a dead-letter topic, and the choice of its partition.

use std::sync::Arc;

use quorate_protocol::{
    bodies::{
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        text, topic_name,
    },
    errors::ErrorCode,
};
use thiserror::Error;

use crate::{
    broker::{inter_broker::leaders::Leader, node::NodeContext, topic_creation::CreationError},
    ids::{NodeId, PartitionId},
    metadata::configs::{
        Values,
        keys::{
            ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE as AUTO_CREATE,
            ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX as PREFIX,
            group::ERRORS_DEADLETTERQUEUE_TOPIC_NAME as TOPIC_NAME,
            topic::{
                ERRORS_DEADLETTERQUEUE_GROUP_ENABLE as ENABLE, MAX_MESSAGE_BYTES, MESSAGE_TIMESTAMP_TYPE,
            },
        },
    },
    partition::settings::Settings,
};

/// The reason why dead letters were not written. The first field is the name of their topic.
#[derive(Debug, Error)]
pub(crate) enum DeadLetterError {
    #[error("the dead-letter topic {0:?} begins with __: change the group config {key}", key = TOPIC_NAME.name)]
    Reserved(Arc<str>),
    #[error(
        "the dead-letter topic {0:?} does not begin with {1:?}: change the group config {key}, or the broker config {prefix}",
        key = TOPIC_NAME.name, prefix = PREFIX.name
    )]
    Prefix(Arc<str>, String),
    #[error(
        "the dead-letter topic {0:?} does not exist: create it with {key}=true, or set the broker config {creates}=true",
        key = ENABLE.name, creates = AUTO_CREATE.name
    )]
    Missing(Arc<str>),
    #[error("the dead-letter topic {0:?} cannot be created: {1}")]
    NotCreated(Arc<str>, CreationError),
    #[error("the topic {0} does not accept dead letters: set its config {key}=true", key = ENABLE.name)]
    NotEnabled(Arc<str>),
    #[error("the dead-letter topic {0} is read-only in a mirror: promote it, or change the group config {key}", key = TOPIC_NAME.name)]
    Mirrored(Arc<str>),
    #[error("a dead letter without its copy has {1} bytes: raise {key} of the topic {0}", key = MAX_MESSAGE_BYTES.name)]
    TooLarge(Arc<str>, usize),
    #[error("{0}-{1} has not acknowledged the dead letters: {2}; if this lasts, run 'quorate doctor'")]
    NotWritten(Arc<str>, i32, ErrorCode),
    #[error("the records of the dead letters cannot be read: {0}")]
    Unreadable(ErrorCode),
}

/// The partition that gets the dead letters of a share-partition.
pub(super) struct Target {
    pub(super) name: Arc<str>,
    pub(super) partition: PartitionId,
    pub(super) leader: Leader,
    pub(super) is_compacted: bool,
    pub(super) batch_bytes_max: usize,
}

/// Checks the name, and returns the topic if it has to be created.
pub(super) fn missing_topic(
    node: &NodeContext,
    name: &Arc<str>,
) -> Result<Option<CreatableTopic>, DeadLetterError> {
    let (image, prefix) = (node.image(), node.value(PREFIX));
    if name.starts_with("__") {
        return Err(DeadLetterError::Reserved(name.clone()));
    }
    if !name.starts_with(&prefix) {
        return Err(DeadLetterError::Prefix(name.clone(), prefix));
    }
    if image.topic(name).is_some() {
        return Ok(None);
    }
    if !node.value(AUTO_CREATE) {
        return Err(DeadLetterError::Missing(name.clone()));
    }
    // A mirror could not copy a topic whose name is taken.
    if image.mirrors.selects_topic(name) {
        return Err(DeadLetterError::Mirrored(name.clone()));
    }
    let configs = [(ENABLE.name, "true"), (MESSAGE_TIMESTAMP_TYPE.name, "CreateTime")].map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default().with_name(topic_name(&**name)).with_configs(configs.into());
    Ok(Some(topic.with_num_partitions(-1).with_replication_factor(-1)))
}

impl Target {
    pub(super) fn find(
        node: &NodeContext,
        name: &Arc<str>,
        source_index: i32,
    ) -> Result<Self, DeadLetterError> {
        let (image, file) = (node.image(), &node.config.file);
        let topic = image.topic(name).ok_or_else(|| DeadLetterError::Missing(name.clone()))?;
        if !Values::of_topic(&image, topic, node.id(), file).trimmed().get(ENABLE) {
            return Err(DeadLetterError::NotEnabled(name.clone()));
        }
        if image.mirrors.state(topic.id).is_some_and(|state| !state.is_writable()) {
            return Err(DeadLetterError::Mirrored(name.clone()));
        }
        let index = source_index % i32::try_from(topic.partitions.len().max(1)).unwrap_or(i32::MAX);
        let leader =
            Leader::of(&image, &(name.clone(), index)).filter(|leader| leader.broker != NodeId::NONE);
        let settings = Settings::of(&image, topic, node.id(), file);
        Ok(Self {
            name: name.clone(),
            partition: PartitionId { topic: topic.id, index },
            leader: leader.ok_or_else(|| {
                DeadLetterError::NotWritten(name.clone(), index, ErrorCode::LEADER_NOT_AVAILABLE)
            })?,
            is_compacted: settings.compacted,
            batch_bytes_max: settings.batch_bytes_max.min(settings.log.segment_bytes as usize),
        })
    }
}
