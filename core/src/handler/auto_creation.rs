//! Creates missing topics on request (`auto.create.topics.enable`). The request that names a missing topic gets
//! UNKNOWN_TOPIC_OR_PARTITION; the client retries. The internal topics of streams groups are created whatever that config says.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName, create_topics_request::CreatableTopic,
        topic_name,
    },
    errors::ErrorCode,
};

use super::{forwarding, handlers::Handlers, internal_topic::InternalTopic, request::ConnectionContext};
use crate::{
    broker::{ForwardError, controller::requester::Requester, internal_topics},
    metadata::{Image, configs::keys, internal_topics::is_internal},
    security::authorizer::Allowed,
};

/// Limits the automatic creations in progress on this broker. Further topics are created by a later request.
const CREATIONS_MAX: usize = 1000;

/// Limits the failures that are kept for the members of streams groups. Further ones are only logged.
const CREATION_ERRORS_MAX: usize = 1000;

/// The time that a request waits for the creation of an internal topic. Clients repeat it later than that.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(1);

impl Handlers {
    /// Requests the creation of missing topics from the active controller, without waiting for it.
    pub(super) fn create_missing(
        self: &Arc<Self>,
        context: &ConnectionContext,
        names: &[Allowed<TopicName>],
    ) {
        let names: BTreeSet<String> = names.iter().map(|name| name.to_string()).collect();
        // Internal topics have their own configs.
        for topic in names.iter().filter_map(|name| InternalTopic::named(name)) {
            self.create_internal(topic, context);
        }
        // A mirror could not copy a topic whose name is taken.
        let mirrors = self.broker.image().mirrors.clone();
        let names: Vec<String> = names.into_iter().filter(|name| !mirrors.selects_topic(name)).collect();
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
        self.create(context, forwarding::requester(self, context), names.iter().map(topic).collect(), None);
    }

    /// Requests the creation of a streams group's internal topics, without waiting for it. Returns the topics that are left
    /// out, with the reasons: a creation that has failed is repeated only after `backoff`.
    pub(super) fn create_streams_topics(
        self: &Arc<Self>,
        context: &ConnectionContext,
        topics: Vec<(Allowed<TopicName>, CreatableTopic)>,
        backoff: Duration,
    ) -> Vec<(String, String)> {
        let (image, now) = (self.broker.image_arc(), self.broker.runtime.clock.now());
        let (mut wanted, mut failures) = (Vec::new(), Vec::new());
        for (name, topic) in topics {
            let recent =
                self.creation_errors.lock().get(name.as_str()).filter(|(end, _)| *end > now).cloned();
            if image.mirrors.selects_topic(&name) {
                failures.push((name.to_string(), "a mirror selects this topic".to_owned()));
            } else if let Some((_, error)) = recent {
                failures.push((name.to_string(), error));
            } else {
                wanted.push(topic);
            }
        }
        let mut in_progress = self.creations.lock();
        wanted
            .retain(|topic| in_progress.len() < CREATIONS_MAX && in_progress.insert(topic.name.to_string()));
        drop(in_progress);
        if !wanted.is_empty() {
            self.create(context, forwarding::requester(self, context), wanted, Some(backoff));
        }
        failures
    }

    /// Requests the creation of topics whose names are in `creations`. With a `backoff`, failures are kept for that time.
    fn create(
        self: &Arc<Self>,
        context: &ConnectionContext,
        requester: Requester,
        topics: Vec<CreatableTopic>,
        backoff: Option<Duration>,
    ) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let (handlers, peer) = (self.clone(), context.peer);
        let deadline = self.broker.runtime.clock.now().plus(self.broker.config.timings.request);
        self.broker.runtime.tasks.spawn(async move {
            let stopping = handlers.broker.runtime.tasks.clone();
            let creation = async {
                let topics = handlers.broker.without_lost_topics(topics, deadline).await?;
                if topics.is_empty() {
                    return Ok(CreateTopicsResponse::default());
                }
                let request = CreateTopicsRequest::default().with_topics(topics);
                handlers.broker.forward_for(&request, &requester, deadline).await
            };
            let made = tokio::select! { biased;
                () = stopping.stopping() => return,
                made = creation => made,
            };
            if let Some(backoff) = backoff {
                handlers.record_failures(&names, &made, backoff);
            }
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

    fn record_failures(
        &self,
        names: &[String],
        made: &Result<CreateTopicsResponse, ForwardError>,
        backoff: Duration,
    ) {
        let failure = |name: &String| {
            let response = match made {
                Ok(response) => response,
                Err(error) => return Some(error.to_string()),
            };
            let Some(topic) = response.topics.iter().find(|topic| topic.name.as_str() == name) else {
                return Some("brokers may have its logs from before a loss of metadata".to_owned());
            };
            let code = ErrorCode(topic.error_code);
            let message = topic.error_message.as_deref().or(code.name()).unwrap_or_default();
            (!matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)).then(|| message.to_owned())
        };
        let now = self.broker.runtime.clock.now();
        let failures =
            names.iter().filter_map(|name| Some((name.clone(), (now.plus(backoff), failure(name)?))));
        let failures: Vec<_> = failures.collect();
        let mut errors = self.creation_errors.lock();
        errors.retain(|_, (end, _)| *end > now);
        let free = CREATION_ERRORS_MAX.saturating_sub(errors.len());
        errors.extend(failures.into_iter().take(free));
    }

    /// Returns the image after the creation of an internal topic, or the present one if that takes too long.
    pub(super) async fn image_with(
        self: &Arc<Self>,
        topic: InternalTopic,
        context: &ConnectionContext,
    ) -> Arc<Image> {
        let is_missing = || {
            let image = self.broker.image();
            topic.find(&image).is_none() && topic.is_enabled(&image)
        };
        if is_missing() && self.broker.is_image_loaded() {
            self.create_internal(topic, context);
            let mut applied = self.broker.applied();
            let created = applied.wait_for(|_| !is_missing());
            // Without the topic, the client gets a retriable error.
            let _ = self.broker.runtime.clock.timeout(CREATION_WAIT_MAX, created).await;
        }
        self.broker.image_arc()
    }

    /// Requests the creation of an internal topic, unless that is in progress.
    fn create_internal(self: &Arc<Self>, topic: InternalTopic, context: &ConnectionContext) {
        if topic.is_enabled(&self.broker.image()) && self.creations.lock().insert(topic.name().to_owned()) {
            self.create(
                context,
                Requester::node(),
                vec![internal_topics::creation(&self.broker, topic.name())],
                None,
            );
        }
    }
}

fn log_failure(topic: &str, reason: &str) {
    let (feature, key) = match InternalTopic::named(topic) {
        Some(InternalTopic::Offsets) => ("consumer groups", keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name),
        Some(InternalTopic::Transactions) => {
            ("transactions", keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name)
        }
        Some(InternalTopic::ShareState) => {
            ("share groups", keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR.name)
        }
        None => return tracing::info!(%topic, "topic is not created automatically: {reason}"),
    };
    tracing::warn!(
        "{feature} are not available, because {topic} cannot be created: {reason}; start more brokers, or set {key}"
    );
}

#[cfg(test)]
#[path = "auto_creation_test.rs"]
mod tests;
