//! The configs of a source's topics.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{
    bodies::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource, text},
    errors::ErrorCode,
};

use super::{client::SourceClient, error::SourceError};
use crate::metadata::configs::{Configs, Source, resource_type};

/// A topic has about 35 configs, so that a response has half a megabyte.
const TOPICS_PER_REQUEST: usize = 250;
/// The keys and values of one topic. Only lists of throttled replicas are long, and those are not returned.
const TOPIC_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct TopicConfigs {
    /// The effective configs that have a value, defaults included.
    pub(crate) values: Configs,
    /// The keys that the topic itself sets.
    pub(crate) overrides: BTreeSet<String>,
}

impl SourceClient {
    /// Returns a result for each name.
    pub(crate) async fn topic_configs(
        &self,
        names: &[String],
    ) -> Result<BTreeMap<String, Result<TopicConfigs, ErrorCode>>, SourceError> {
        let mut described: BTreeMap<_, _> =
            names.iter().map(|name| (name.clone(), Err(ErrorCode::UNKNOWN_SERVER_ERROR))).collect();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let client = self.any_broker().await?;
            for topic in self.call(&client, &request(names)).await?.results {
                let Some(result) = described.get_mut(topic.resource_name.as_str()) else { continue };
                let configs =
                    topic.configs.iter().filter(|config| !config.name.ends_with(".throttled.replicas"));
                let overrides = configs
                    .clone()
                    .filter(|config| config.config_source == Source::Topic as i8 && config.value.is_some());
                let configs = configs.filter_map(|config| Some((&config.name, config.value.as_ref()?)));
                let bytes: usize = configs.clone().map(|(key, value)| key.len() + value.len()).sum();
                *result = match ErrorCode(topic.error_code) {
                    ErrorCode::NONE if bytes > TOPIC_BYTES_MAX => Err(ErrorCode::INVALID_CONFIG),
                    ErrorCode::NONE => {
                        let values =
                            configs.map(|(key, value)| (key.to_string(), value.to_string())).collect();
                        Ok(TopicConfigs {
                            values,
                            overrides: overrides.map(|config| config.name.to_string()).collect(),
                        })
                    }
                    error => Err(error),
                };
            }
        }
        Ok(described)
    }
}

fn request(names: &[String]) -> DescribeConfigsRequest {
    let resources = names.iter().map(|name| {
        DescribeConfigsResource::default()
            .with_resource_type(resource_type::TOPIC)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    });
    DescribeConfigsRequest::default().with_resources(resources.collect())
}
