//! Reads and changes the configs of many topics, in this cluster or in a source.

use std::collections::BTreeMap;

use quorate_metadata::configs::{Source, keys::topic::CLEANUP_POLICY, resource_type::TOPIC, topic_key};
use quorate_protocol::{bodies::DescribeConfigsResponse, errors::ErrorCode};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, alter_configs, configs_request, is_denial},
    resource_configs::config_changes,
};

/// Far below the limits of a request's elements, and of the records of one change in Kafka's controller.
const TOPICS_PER_REQUEST: usize = 500;

/// Overrides by key. An empty value stands for none, except in `cleanup.policy`, where it turns the cleanup off.
pub(super) type Overrides = BTreeMap<String, String>;

pub(super) type Configs = BTreeMap<String, Config>;

#[derive(Clone, Debug)]
pub(super) struct Config {
    pub(super) value: String,
    pub(super) is_override: bool,
}

/// Returns the effective configs of topics, from any broker.
pub(super) async fn describe(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<BTreeMap<String, Configs>, Error> {
    let mut described = BTreeMap::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        let request = configs_request(TOPIC, topics, None);
        described
            .extend(cluster.with_retries(async |cluster| by_topic(cluster.send(&request).await?)).await?);
    }
    Ok(described)
}

/// As [`describe`], without retries, and without the topics whose configs the login may not read.
pub(super) async fn describe_permitted(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<BTreeMap<String, Configs>, AttemptError> {
    let mut described = BTreeMap::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        let mut response = cluster.send(&configs_request(TOPIC, topics, None)).await?;
        response.results.retain(|result| !is_denial(ErrorCode(result.error_code)));
        described.extend(by_topic(response)?);
    }
    Ok(described)
}

/// Returns whether two texts are the same value of a key, such as `1` and `1.0`.
pub(super) fn is_equal(key: &str, one: &str, other: &str) -> bool {
    let canonical = |value| topic_key(key).and_then(|key| key.read(value)).ok();
    one == other || canonical(one).is_some_and(|one| Some(one) == canonical(other))
}

/// `a=1, b=2`.
pub(super) fn assignments(overrides: &Overrides) -> String {
    Vec::from_iter(overrides.iter().map(|(key, value)| format!("{key}={value}"))).join(", ")
}

pub(super) async fn alter(cluster: &mut ClusterClient, changes: &[(&str, &Overrides)]) -> Result<(), Error> {
    let changes = Vec::from_iter(changes.iter().filter(|(_, overrides)| !overrides.is_empty()));
    for changes in changes.chunks(TOPICS_PER_REQUEST) {
        let resources = changes.iter().map(|(topic, overrides)| {
            let values = overrides.iter().map(|(key, value)| {
                (
                    key.as_str(),
                    Some(value.as_str()).filter(|value| !value.is_empty() || key == CLEANUP_POLICY.name),
                )
            });
            config_changes(TOPIC, topic, &Vec::from_iter(values))
        });
        let resources = Vec::from_iter(resources);
        let subject = |topic: &str| format!("the configs of topic '{topic}' in the source");
        cluster
            .with_retries(async |cluster| alter_configs(cluster, resources.clone(), subject).await)
            .await?;
    }
    Ok(())
}

/// As [`alter`], and waits until every broker has the values.
pub(super) async fn apply(
    cluster: &mut ClusterClient,
    changes: &BTreeMap<String, Overrides>,
) -> Result<(), Error> {
    let changes = Vec::from_iter(changes.iter().map(|(topic, overrides)| (topic.as_str(), overrides)));
    alter(cluster, &changes).await?;
    for changes in changes.chunks(TOPICS_PER_REQUEST) {
        let request = configs_request(TOPIC, changes.iter().map(|(topic, _)| topic), None);
        let applied = cluster.with_retries(async |cluster| {
            for node in cluster.brokers().await? {
                let described = by_topic(cluster.send_to(node, &request).await?)?;
                let value = |topic: &str, key: &str| Some(&described.get(topic)?.get(key)?.value);
                let lacks = |(topic, set): &&(&str, &Overrides)| {
                    set.iter()
                        .any(|(key, set)| value(topic, key).is_none_or(|value| !is_equal(key, value, set)))
                };
                if let Some((topic, _)) = changes.iter().find(lacks) {
                    let problem =
                        format!("broker {node} of the source has not applied the configs of topic '{topic}'");
                    return Err(AttemptError::Retriable(problem));
                }
            }
            Ok(())
        });
        applied.await?;
    }
    Ok(())
}

fn by_topic(response: DescribeConfigsResponse) -> Result<BTreeMap<String, Configs>, AttemptError> {
    let topics = response.results.into_iter().map(|result| {
        let subject = format!("the configs of topic '{}'", result.resource_name);
        AttemptError::check(ErrorCode(result.error_code), &subject, result.error_message.as_deref())?;
        let configs = result.configs.iter().filter_map(|config| {
            let is_override = config.config_source == Source::Topic as i8;
            Some((
                config.name.to_string(),
                Config { value: config.value.as_deref()?.to_owned(), is_override },
            ))
        });
        Ok((result.resource_name.to_string(), configs.collect()))
    });
    topics.collect()
}
