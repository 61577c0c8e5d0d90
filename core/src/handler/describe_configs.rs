//! DescribeConfigs (KIP-133, KIP-226, KIP-569): configs with their values, sources, synonyms and documentation.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeConfigsRequest, DescribeConfigsResponse, WithNulls as _,
        describe_configs_request::DescribeConfigsResource, describe_configs_response::*, text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    metadata,
    partitions::find_named_topic,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    controller::distinct,
    ids::NodeId,
    metadata::{
        Image,
        configs::{
            ConfigScope, Key, Kind, Setting, Source, broker_key, broker_keys, broker_setting,
            broker_synonyms, client_metrics_keys, group_keys, ignored_reason, is_internal_key, items, keys,
            listener_key, request_scope,
            resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
            topic_keys, topic_setting,
        },
        image::{Configs, Topic},
    },
    security::authorizer::{Caller, Operation, config_resource, denial_message},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_CONFIGS,
    versions: 1..=4,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources("DescribeConfigs on the topic, group or cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// Limits the resources of a request besides one for each topic and each group with configs. Any group name
/// has a description of many kilobytes.
const OTHER_RESOURCES_MAX: usize = 2000;
/// Limits the requests for a broker's several hundred configs, which differ in their selection of keys.
const BROKER_RESOURCES_MAX: usize = 100;

/// A request with more resources is served by another thread. Tools describe all topics at once.
const INLINE_RESOURCES_MAX: usize = 100;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeConfigsRequest = request.decode()?;
    if requested.resources.len() <= INLINE_RESOURCES_MAX {
        return Ok(PendingResponse::Ready(respond(handlers, &request, requested)));
    }
    let describe = move |handlers: &Arc<Handlers>, request: &Request| respond(handlers, request, requested);
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, describe)))
}

fn respond(handlers: &Handlers, request: &Request, requested: DescribeConfigsRequest) -> Response {
    let image = handlers.broker.image_arc();
    let describer = Describer {
        handlers,
        caller: &request.caller,
        image: &image,
        node: handlers.broker.node(),
        file: &handlers.broker.config.file,
        synonyms: requested.include_synonyms,
        documentation: requested.include_documentation && request.version >= 3,
        types: request.version >= 3,
    };
    let resources = distinct(requested.resources, |one| {
        (one.resource_type, one.resource_name.clone(), one.configuration_keys.clone())
    });
    let resources_max = image.topics.len() + image.group_configs.len() + OTHER_RESOURCES_MAX;
    let brokers = resources.iter().filter(|resource| resource.resource_type == BROKER).count();
    let is_too_large = resources.len() > resources_max || brokers > BROKER_RESOURCES_MAX;
    let results = resources.iter().map(|resource| describer.resource(resource, is_too_large)).collect();
    request.respond(&DescribeConfigsResponse::default().with_results(results))
}

struct Describer<'a> {
    handlers: &'a Handlers,
    caller: &'a Caller,
    image: &'a Image,
    node: NodeId,
    file: &'a Configs,
    synonyms: bool,
    documentation: bool,
    types: bool,
}

type DescribeError = (ErrorCode, String);

impl Describer<'_> {
    fn resource(&self, resource: &DescribeConfigsResource, is_too_large: bool) -> DescribeConfigsResult {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        let protected = config_resource(resource.resource_type, &resource.resource_name);
        if let Some(Err(error)) =
            protected.map(|resource| self.caller.check(Operation::DescribeConfigs, resource))
        {
            return result.with_error_code(error.0).with_error_message(Some(text(denial_message(error))));
        }
        let described = match resource.resource_type {
            _ if is_too_large => Err((
                ErrorCode::INVALID_REQUEST,
                format!(
                    "request at most {OTHER_RESOURCES_MAX} resources and {BROKER_RESOURCES_MAX} brokers at once"
                ),
            )),
            TOPIC => self.topic(&resource.resource_name),
            BROKER => self.broker(&resource.resource_name),
            BROKER_LOGGER => self.loggers(&resource.resource_name),
            CLIENT_METRICS => self.client_metrics(&resource.resource_name),
            GROUP => self.group(&resource.resource_name),
            other => Err((ErrorCode::INVALID_REQUEST, format!("resource type {other} is not supported"))),
        };
        match described {
            Ok(mut configs) => {
                let wanted: BTreeSet<&str> =
                    resource.configuration_keys.iter().flatten().map(|key| key.as_str()).collect();
                // An empty list requests all keys.
                configs.retain(|config| wanted.is_empty() || wanted.contains(config.name.as_str()));
                configs.shrink_to_fit();
                result.with_configs(configs)
            }
            Err((error, message)) => result.with_error_code(error.0).with_error_message(Some(text(message))),
        }
    }

    fn topic(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        if !metadata::is_topic_name(name) {
            return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, format!("'{name}' is not a valid topic name")));
        }
        let Ok(topic) = find_named_topic(self.image, self.caller, Operation::DescribeConfigs, name) else {
            return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("there is no topic '{name}'")));
        };
        Ok(topic_keys()
            .filter(|key| !is_internal_key(key) || topic.configs.contains_key(key.name))
            .map(|key| {
                let setting = topic_setting(self.image, &topic, self.node, self.file, key);
                self.describe(key, &setting, self.topic_synonyms(&topic, key), false)
            })
            .collect())
    }

    /// Describes this broker, or the cluster-wide dynamic configs if the name is empty.
    fn broker(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        if name.is_empty() {
            let set = self
                .image
                .cluster_configs
                .iter()
                .filter_map(|(name, value)| Some((broker_key(name).ok()?, value)));
            return Ok(set
                .map(|(key, value)| {
                    let setting = Setting {
                        value: Some(value.clone()),
                        source: Source::DynamicCluster,
                        name: key.name,
                    };
                    self.describe(key, &setting, vec![setting.clone()], false)
                })
                .collect());
        }
        let node = name.parse().ok().filter(|node: &i32| node.to_string() == name);
        let node =
            node.ok_or_else(|| (ErrorCode::INVALID_REQUEST, format!("'{name}' is not a broker id")))?;
        if NodeId(node) != self.node {
            let message = format!(
                "this is broker {}; request the configs of broker {node} from that broker",
                self.node
            );
            return Err((ErrorCode::INVALID_REQUEST, message));
        }
        let of_listeners = self.file.iter().filter_map(|(name, value)| {
            let (_, key) = listener_key(name)?;
            let setting =
                Setting { value: Some(value.clone()), source: Source::StaticBroker, name: key.name };
            Some(self.describe(key, &setting, Vec::new(), true).with_name(text(name.clone())))
        });
        Ok(broker_keys()
            .map(|key| (key, broker_setting(self.image, self.node, self.file, key)))
            .filter(|(key, setting)| setting.source != Source::Default || !is_internal_key(key))
            .map(|(key, mut setting)| {
                // Clients expect a number, as from Kafka.
                if [keys::NUM_REPLICA_FETCHERS.name, keys::GROUP_COORDINATOR_THREADS.name].contains(&key.name)
                {
                    setting.value.get_or_insert_with(|| self.handlers.broker.default_threads().to_string());
                }
                let read_only = request_scope(self.image, self.file, key) == ConfigScope::ReadOnly;
                self.describe(key, &setting, self.broker_synonyms(key), read_only)
            })
            .chain(of_listeners)
            .collect())
    }

    fn loggers(&self, broker: &str) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        let levels = self.handlers.loggers_of(broker)?.levels();
        let described = levels.into_iter().map(|(name, level)| {
            DescribeConfigsResourceResult::default()
                .with_name(text(name))
                .with_value(Some(text(level.to_string().to_uppercase())))
                .with_config_source(Source::BrokerLogger as i8)
        });
        Ok(described.collect())
    }

    /// Describes a group, which need not exist.
    fn group(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        if name.is_empty() {
            return Err((ErrorCode::INVALID_REQUEST, "Group name must not be empty".to_owned()));
        }
        let configs = self.image.group_configs.get(name);
        let describe = |key: &'static Key| {
            let mut synonyms = self.synonyms(configs, Source::Group, key);
            if key.scope == ConfigScope::GroupOnly {
                synonyms.extend(default(key));
            }
            let mut setting = synonyms.first()?.clone();
            // The broker config may be a list that is no valid value of the group's.
            let is_inherited = setting.source != Source::Group;
            match (key.kind, &mut setting.value) {
                (Kind::OneOf([only]), Some(value)) if is_inherited => *value = (*only).to_owned(),
                (Kind::List(_), Some(value)) => *value = distinct(items(value), |item| *item).join(","),
                _ => {}
            }
            let is_shown = setting.source != Source::Default || !is_internal_key(key);
            is_shown.then(|| self.describe(key, &setting, synonyms, false))
        };
        Ok(group_keys().filter_map(describe).collect())
    }

    /// Describes a subscription to metrics of clients, which need not exist. As in Kafka, a default is not a synonym.
    fn client_metrics(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        if name.is_empty() {
            let message = "Client metrics subscription name must not be empty";
            return Err((ErrorCode::INVALID_REQUEST, message.to_owned()));
        }
        let configs = self.image.client_metrics_configs.get(name);
        let describe = |key: &'static Key| {
            let synonyms = self.synonyms(configs, Source::ClientMetrics, key);
            let setting = synonyms.first().cloned().or_else(|| default(key))?;
            Some(self.describe(key, &setting, synonyms, false))
        };
        Ok(client_metrics_keys::KEYS.iter().filter_map(describe).collect())
    }

    fn describe(
        &self,
        key: &Key,
        setting: &Setting,
        synonyms: Vec<Setting>,
        read_only: bool,
    ) -> DescribeConfigsResourceResult {
        let shown = |value: &Option<String>| value.clone().filter(|_| !key.is_sensitive()).map(text);
        let mut result = DescribeConfigsResourceResult::with_nulls()
            .with_name(text(key.name))
            .with_value(shown(&setting.value))
            .with_read_only(read_only)
            .with_config_source(setting.source as i8)
            .with_is_sensitive(key.is_sensitive());
        if self.synonyms {
            let synonym = |setting: Setting| {
                DescribeConfigsSynonym::with_nulls()
                    .with_name(text(setting.name))
                    .with_value(shown(&setting.value))
                    .with_source(setting.source as i8)
            };
            result.synonyms = synonyms.into_iter().map(synonym).collect();
        }
        if self.types {
            result.config_type = key.kind.number();
            result.documentation = self.documentation.then(|| match ignored_reason(key.name) {
                Some(reason) => text(format!("No effect: {reason}.")),
                None => text(key.doc),
            });
        }
        result
    }

    /// All values of a topic's key, by precedence.
    fn topic_synonyms(&self, topic: &Topic, key: &'static Key) -> Vec<Setting> {
        let mut settings = self.synonyms(Some(&topic.configs), Source::Topic, key);
        if settings.is_empty() {
            // The cluster's durability is the default of `flush.messages`.
            let effective = topic_setting(self.image, topic, self.node, self.file, key);
            settings.extend(
                Some(effective)
                    .filter(|setting| setting.source != Source::Default || setting.name != key.name),
            );
        }
        settings
    }

    /// The value that a resource sets for a key, and those of the broker key that is its default, by precedence.
    fn synonyms(&self, configs: Option<&Arc<Configs>>, source: Source, key: &'static Key) -> Vec<Setting> {
        let own = configs.and_then(|configs| configs.get(key.name));
        let own = own.map(|value| Setting { value: Some(value.clone()), source, name: key.name });
        let broker = match key.scope {
            ConfigScope::Topic { broker } | ConfigScope::Group { broker } => broker_key(broker).ok(),
            _ => None,
        };
        own.into_iter().chain(broker.into_iter().flat_map(|key| self.broker_synonyms(key))).collect()
    }

    fn broker_synonyms(&self, key: &'static Key) -> Vec<Setting> {
        broker_synonyms(self.image, self.node, self.file, key)
    }
}

fn default(key: &'static Key) -> Option<Setting> {
    let value = key.default?.to_owned();
    Some(Setting { value: Some(value), source: Source::Default, name: key.name })
}
