//! Looks up topics by their names, also while the brokers disagree on them.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_protocol::{errors::ErrorCode, topics::NAME_LENGTH_MAX};

use super::{
    ADD_LISTENER, AttemptError, ClusterClient, LACKS_LISTENER, TopicDescription, error_text,
    retry::RETRY_BACKOFF, topics_request,
};

/// Far below the limits of a request's elements and size.
const NAMES_PER_REQUEST: usize = 20_000;

impl ClusterClient {
    /// Describes the named topics, or all topics. With `auto_create`, the broker creates a missing one if
    /// `auto.create.topics.enable` is set. Waits while the brokers disagree on whether a topic exists.
    ///
    /// # Errors
    /// [`AttemptError`], also for the error of a single topic.
    pub async fn topics(
        &mut self,
        names: Option<&[String]>,
        auto_create: bool,
    ) -> Result<Vec<TopicDescription>, AttemptError> {
        let request =
            topics_request(names.map(<[String]>::to_vec)).with_allow_auto_topic_creation(auto_create);
        let deadline = self.runtime.clock.now().plus(self.timeout);
        loop {
            let topics = self.metadata(&request).await?.into_iter();
            let (name, error) =
                match topics.map(|(name, topic)| topic.map_err(|error| (name, error))).collect() {
                    Ok(topics) => {
                        self.described_topics.extend(names.into_iter().flatten().cloned());
                        return Ok(topics);
                    }
                    Err(failed) => failed,
                };
            let subject = format!("topic '{name}'");
            if error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION || auto_create {
                return Err(AttemptError::new(error, &subject, None));
            }
            if !self.any_broker_has_topic(&name).await {
                return Err(AttemptError::Fatal(error_text(error, &subject, None)));
            }
            let problem = format!(
                "only some brokers have {subject}: check that a majority of the controllers is running, and that all \
                 brokers reach them"
            );
            if self.described_topics.contains(&name) {
                return Err(AttemptError::Retriable(problem));
            }
            if self.runtime.clock.now() >= deadline {
                return Err(AttemptError::Fatal(problem));
            }
            // Another broker may only lack the deletion, so this is no failed attempt that moves on to the next one.
            self.selected = None;
            self.runtime.clock.sleep(RETRY_BACKOFF).await;
        }
    }

    /// Asks all brokers of the last response to Metadata, and ignores those that do not respond in time.
    async fn any_broker_has_topic(&self, name: &str) -> bool {
        const TIMEOUT: Duration = Duration::from_secs(1);
        let request = topics_request(Some(vec![name.to_owned()]));
        let responses = self.endpoints.iter().map(async |(node, endpoint)| {
            let response = async {
                let client = self.pool.dial(endpoint, TIMEOUT).await.map_err(AttemptError::retriable)?.client;
                client.call(&request, TIMEOUT).await.map_err(AttemptError::retriable)
            };
            self.watchdog(*node).run(response).await
        });
        let responses = join_all(responses).await.into_iter().flatten();
        let own =
            responses.filter(|response| response.cluster_id.as_deref() == self.pool.cluster_id.as_deref());
        own.flat_map(|response| response.topics).any(|topic| topic.error_code == ErrorCode::NONE.0)
    }

    /// As [`ClusterClient::topics`], without the topics that do not exist.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn existing_topics<'n>(
        &mut self,
        names: impl IntoIterator<Item = &'n String>,
    ) -> Result<Vec<TopicDescription>, AttemptError> {
        let (topics, hidden) = look_up_topics(self, names).await?;
        let Some(name) = hidden.first() else { return Ok(topics) };
        Err(AttemptError::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, &format!("topic '{name}'"), None))
    }

    /// As [`ClusterClient::topics`], for one topic.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn topic(&mut self, name: &str, auto_create: bool) -> Result<TopicDescription, AttemptError> {
        let found = self.topics(Some(&[name.to_owned()]), auto_create).await?;
        let missing =
            || AttemptError::Retriable(format!("the response to Metadata does not contain topic '{name}'"));
        found.into_iter().next().ok_or_else(missing)
    }

    /// Returns a running broker that the last response, with `topics`, omits because it lacks the listener of this connection.
    /// The ISR of a partition with a leader has only running brokers.
    pub(crate) fn broker_without_listener(&self, topics: &[TopicDescription]) -> Option<i32> {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let led = partitions.filter(|partition| partition.leader >= 0 || partition.lacks_listener);
        led.flat_map(|partition| &partition.isr).copied().find(|node| !self.endpoints.contains_key(node))
    }

    /// Fails if there is a [`ClusterClient::broker_without_listener`], for commands that need to know all brokers.
    ///
    /// # Errors
    /// [`AttemptError::Fatal`].
    pub(crate) fn check_listeners(&self, topics: &[TopicDescription]) -> Result<(), AttemptError> {
        match self.broker_without_listener(topics) {
            Some(node) => Err(AttemptError::Fatal(format!("broker {node} {LACKS_LISTENER}: {ADD_LISTENER}"))),
            None => Ok(()),
        }
    }
}

/// Returns the topics that exist, and the names of those that the client may not describe. The names may come from other
/// clients: a consumer can subscribe to any names, and a group's leader assign any.
pub(crate) async fn look_up_topics<'n>(
    cluster: &mut ClusterClient,
    names: impl IntoIterator<Item = &'n String>,
) -> Result<(Vec<TopicDescription>, Vec<String>), AttemptError> {
    let mut names = Vec::from_iter(names.into_iter().cloned());
    names.retain(|name| (1..=NAME_LENGTH_MAX).contains(&name.len()));
    let (mut topics, mut hidden) = (Vec::new(), Vec::new());
    loop {
        let rest = names.split_off(names.len().min(NAMES_PER_REQUEST));
        for (name, topic) in cluster.metadata(&topics_request(Some(names))).await? {
            match topic {
                Ok(topic) => topics.push(topic),
                Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => hidden.push(name),
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION) => {}
                Err(error) => return Err(AttemptError::new(error, &format!("topic '{name}'"), None)),
            }
        }
        if rest.is_empty() {
            return Ok((topics, hidden));
        }
        names = rest;
    }
}
