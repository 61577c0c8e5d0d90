//! Creates missing topics on request (`auto.create.topics.enable`). The request that names a missing topic gets
//! UNKNOWN_TOPIC_OR_PARTITION; the client retries.

use std::{collections::BTreeSet, sync::Arc};

use super::{forwarding, handlers::Handlers, request::ConnectionContext};
use crate::{
    broker::controller::requester::Requester,
    broker::settings::OffsetsTopicSettings,
    metadata::{
        configs::keys,
        internal_topics::{CONSUMER_OFFSETS, is_internal},
    },
    protocol::{
        bodies::{
            CreateTopicsRequest, TopicName,
            create_topics_request::{CreatableTopic, CreatableTopicConfig},
            text, topic_name,
        },
        errors::ErrorCode,
    },
    security::authorizer::Allowed,
};

/// Limits the automatic creations in progress on this broker. Further topics are created by a later request.
const CREATIONS_MAX: usize = 1000;

impl Handlers {
    /// Requests the creation of missing topics from the active controller, without waiting for it.
    pub(super) fn create_missing(
        self: &Arc<Self>,
        context: &ConnectionContext,
        names: &[Allowed<TopicName>],
    ) {
        let names: BTreeSet<String> = names.iter().map(|name| name.to_string()).collect();
        // Internal topics have their own configs.
        if names.contains(CONSUMER_OFFSETS) {
            self.create_offsets_topic(context);
        }
        let mut in_progress = self.creations.lock();
        let wanted = names.iter().filter(|name| !is_internal(name) && !in_progress.contains(*name));
        let free = CREATIONS_MAX.saturating_sub(in_progress.len());
        let names: Vec<String> = wanted.take(free).cloned().collect();
        if names.is_empty() {
            return;
        }
        in_progress.extend(names.iter().cloned());
        drop(in_progress);
        // As in Kafka, this broker's file has precedence over that of the controller.
        let own = |key: &str| self.broker.config.file.get(key).map_or("-1", |value| value.trim());
        let topic = |name: &String| {
            CreatableTopic::default()
                .with_name(topic_name(name.clone()))
                .with_num_partitions(own(keys::NUM_PARTITIONS.name).parse().unwrap_or(-1))
                .with_replication_factor(own(keys::DEFAULT_REPLICATION_FACTOR.name).parse().unwrap_or(-1))
        };
        self.create(context, forwarding::requester(self, context), names.iter().map(topic).collect());
    }

    /// Requests the creation of topics whose names are in `creations`.
    fn create(
        self: &Arc<Self>,
        context: &ConnectionContext,
        requester: Requester,
        topics: Vec<CreatableTopic>,
    ) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let request = CreateTopicsRequest::default().with_topics(topics);
        let (handlers, peer) = (self.clone(), context.peer);
        let deadline = self.broker.runtime.clock.now().plus(self.broker.config.timings.request);
        self.broker.runtime.tasks.spawn(async move {
            let stopping = handlers.broker.runtime.tasks.clone();
            let made = tokio::select! { biased;
                () = stopping.stopping() => return,
                made = handlers.broker.forward_for(&request, &requester, deadline) => made,
            };
            match made {
                Ok(response) => {
                    for topic in &response.topics {
                        let name = topic.name.as_str();
                        match ErrorCode(topic.error_code) {
                            ErrorCode::NONE => tracing::info!(%peer, "created topic {name} automatically"),
                            // Another broker has requested the same topic.
                            ErrorCode::TOPIC_ALREADY_EXISTS => {}
                            _ => log_failure(name, topic.error_message.as_deref().unwrap_or_default()),
                        }
                    }
                }
                Err(error) => {
                    tracing::info!(topics = names.len(), "topics are not created automatically: {error}")
                }
            }
            let mut in_progress = handlers.creations.lock();
            in_progress.retain(|name| !names.contains(name));
        });
    }

    /// Requests the creation of the topic for the groups and their offsets, unless that is in progress.
    pub(super) fn create_offsets_topic(self: &Arc<Self>, context: &ConnectionContext) {
        if !self.creations.lock().insert(CONSUMER_OFFSETS.to_owned()) {
            return;
        }
        let settings = self.broker.settings(OffsetsTopicSettings::read);
        let config = |name, value: String| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(CONSUMER_OFFSETS))
            .with_num_partitions(settings.partitions)
            .with_replication_factor(settings.replication_factor)
            .with_configs(vec![
                config(keys::topic::CLEANUP_POLICY.name, "compact".to_owned()),
                config(keys::topic::COMPRESSION_TYPE.name, "producer".to_owned()),
                config(keys::topic::SEGMENT_BYTES.name, settings.segment_bytes.to_string()),
            ]);
        self.create(context, Requester::node(), vec![topic]);
    }
}

fn log_failure(topic: &str, reason: &str) {
    if topic == CONSUMER_OFFSETS {
        tracing::warn!(
            "consumer groups are not available, because {CONSUMER_OFFSETS} cannot be created: {reason}; start more brokers, or \
             set offsets.topic.replication.factor"
        );
    } else {
        tracing::info!(%topic, "topic is not created automatically: {reason}");
    }
}

#[cfg(test)]
#[path = "auto_creation_test.rs"]
mod tests;
