//! `kafka-configs`: its command line, and the entities whose configs are those of a resource.

use std::collections::BTreeMap;

use quorate_metadata::configs::{
    Source,
    resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
};
use quorate_protocol::{
    bodies::{IncrementalAlterConfigsRequest, ListConfigResourcesRequest},
    errors::ErrorCode,
};

use super::{
    admin::{Node, all_topics, call, check, connect, describe_configs, wait_for_brokers},
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG},
    client_configs::{self, Changes, Entity},
    format::{DEFAULT_BUCKETS, joined, sort_by_name_hash},
    options::{Options, Outcome, Rule, number, usage},
    tool::{Tool, report_on_stderr},
};
use crate::{Error, cluster::ClusterClient, groups, resource_configs::config_changes};

/// The entity types that are resources, with the source of their dynamic configs.
const RESOURCES: [(&str, i8, Source); 5] = [
    ("topics", TOPIC, Source::Topic),
    ("brokers", BROKER, Source::DynamicBroker),
    ("broker-loggers", BROKER_LOGGER, Source::BrokerLogger),
    ("client-metrics", CLIENT_METRICS, Source::ClientMetrics),
    ("groups", GROUP, Source::Group),
];
const CLIENT_TYPES: [&str; 3] = ["clients", "users", "ips"];
const ENTITY_FLAGS: &str = "topic client user broker broker-logger ip client-metrics group client-defaults user-defaults broker-defaults ip-defaults";
/// Kafka's names of the sources, by their numbers.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

pub(super) const TOOL: Tool = Tool {
    name: "kafka-configs",
    about: "Describe or alter configs, quotas and SCRAM credentials.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("describe", "Print dynamic configs"),
        ("all", "Print static configs and defaults too"),
        ("alter", "Change the configs of one entity"),
        ("add-config LIST", "The configs to set, as in a=1,b=[2,3]"),
        ("add-config-file FILE", "The configs to set, as a file of properties"),
        ("delete-config LIST…", "The keys to remove, separated by commas"),
        (
            "entity-type TYPE…",
            "topics, brokers, broker-loggers, users, clients, ips, groups or client-metrics",
        ),
        ("entity-name NAME…", "The entity of the type at the same position"),
        ("entity-default", "The default entity of the type at the same position"),
        ("topic NAME", "Select a topic"),
        ("broker ID", "Select a broker"),
        ("broker-defaults", "Select the default of all brokers"),
        ("broker-logger ID", "Select the log levels of a broker"),
        ("user NAME", "Select a user"),
        ("user-defaults", "Select the default of all users"),
        ("client ID", "Select a client id"),
        ("client-defaults", "Select the default of all client ids"),
        ("ip ADDRESS", "Select an address"),
        ("ip-defaults", "Select the default of all addresses"),
        ("group ID", "Select a group"),
        ("client-metrics NAME", "Select a subscription to client metrics"),
    ],
    rules: &[
        Rule::ExactlyOne("describe alter"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::Needs("add-config add-config-file delete-config", "alter"),
        Rule::Needs("alter", "add-config add-config-file delete-config"),
        Rule::AtMostOne("add-config add-config-file"),
        Rule::Excludes("entity-type entity-name entity-default", ENTITY_FLAGS),
    ],
    run: |options| Box::pin(run(options)),
    report: report_on_stderr,
};

async fn run(options: &Options) -> Outcome {
    let (entities, changes) = (entities(options)?, changes(options)?);
    let Some(&(kind, name)) = entities.first() else {
        return usage("select an entity, as with --entity-type");
    };
    let resource = RESOURCES.into_iter().find(|resource| resource.0 == kind);
    let cluster = &mut connect(options).await?;
    match (resource, name.filter(|_| options.has("alter"))) {
        (Some(resource), None) => return describe(cluster, resource, name, options.has("all")).await,
        (None, None) => return Ok(client_configs::describe(cluster, &entities).await?),
        (Some((_, resource_type, _)), Some(name)) => alter(cluster, resource_type, name, &changes).await?,
        (None, Some(_)) => client_configs::alter(cluster, &entities, &changes).await?,
    }
    match name.unwrap_or_default() {
        "" => outputln!("Completed updating default config for {kind} in the cluster."),
        name => outputln!("Completed updating config for {} {name}.", singular(kind)),
    }
    Ok(())
}

fn singular(kind: &str) -> &str {
    kind.strip_suffix('s').unwrap_or(kind)
}

pub(super) fn entities(options: &Options) -> Outcome<Vec<Entity<'_>>> {
    let all_types = || RESOURCES.iter().map(|resource| resource.0).chain(CLIENT_TYPES);
    let names = options.all().filter(|(flag, _)| ["entity-name", "entity-default"].contains(flag));
    let mut names = names.map(|(_, name)| name);
    let mut entities =
        Vec::from_iter(options.values("entity-type").into_iter().map(|kind| (kind, names.next())));
    for flag in ENTITY_FLAGS.split(' ').filter(|flag| options.has(flag)) {
        let kind =
            all_types().find(|kind| [*kind, singular(kind)].contains(&flag.trim_end_matches("-defaults")));
        entities.extend(kind.map(|kind| (kind, options.value(flag))));
    }
    if names.next().is_some() {
        return usage("there are more entity names than entity types");
    }
    if !matches!(entities[..], [] | [_] | [("users", _), ("clients", _)] | [("clients", _), ("users", _)]) {
        return usage("only the entity types users and clients can be combined");
    }
    for &(kind, name) in &entities {
        let has_default = kind == "brokers" || CLIENT_TYPES.contains(&kind);
        match name {
            _ if all_types().all(|known| known != kind) => {
                return usage(format!(
                    "unknown entity type '{kind}': use one of {}",
                    joined(all_types(), ", ")
                ));
            }
            Some("") if !has_default => return usage(format!("{kind} have no default entity")),
            None if options.has("alter") || kind == "broker-loggers" => {
                return usage(format!("the entity type {kind} needs an --entity-name"));
            }
            Some(id) if kind.starts_with("broker") && !id.is_empty() => {
                number::<i32>("the broker id", id).map(drop)?
            }
            _ => {}
        }
    }
    Ok(entities)
}

fn changes(options: &Options) -> Outcome<Changes> {
    let deleted = options.values("delete-config").into_iter().flat_map(|list| list.split(','));
    let mut changes = Vec::from_iter(deleted.map(|key| (key.trim().to_owned(), None)));
    let mut added = options.properties("add-config-file", "")?;
    added.extend(options.value("add-config").map(parse_configs).transpose()?.unwrap_or_default());
    changes.extend(added.into_iter().map(|(key, value)| (key, Some(value))));
    Ok(changes)
}

/// Parses `a=1,b=[2,3]`. The error contains no value.
pub(super) fn parse_configs(list: &str) -> Outcome<BTreeMap<String, String>> {
    let config = |text| match split_outside_brackets(text, '=')[..] {
        [key, value] => Ok((key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned())),
        _ => usage("--add-config takes KEY=VALUE,KEY=VALUE; put a value with ',' or '=' in square brackets"),
    };
    split_outside_brackets(list.trim_end_matches(','), ',').into_iter().map(config).collect()
}

fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut is_inside = false;
    let parts = text.rsplit(|letter| {
        is_inside = letter == ']' || (is_inside && letter != '[');
        letter == separator && !is_inside
    });
    let mut parts: Vec<_> = parts.collect();
    parts.reverse();
    parts
}

/// A broker serves its own configs and log levels.
fn node_of(resource_type: i8, name: &str) -> Option<Node<'static>> {
    name.parse().ok().filter(|_| [BROKER, BROKER_LOGGER].contains(&resource_type)).map(Node::Broker)
}

async fn alter(
    cluster: &mut ClusterClient,
    resource_type: i8,
    name: &str,
    changes: &Changes,
) -> Result<(), Error> {
    let changes = Vec::from_iter(changes.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
    let resource = config_changes(resource_type, name, &changes);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let results =
        call(cluster, node_of(resource_type, name).unwrap_or(Node::Controller), &request).await?.responses;
    results.iter().try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
}

async fn describe(
    cluster: &mut ClusterClient,
    (kind, resource_type, dynamic): (&str, i8, Source),
    name: Option<&str>,
    with_static: bool,
) -> Outcome {
    let names = match name {
        Some(name)
            if with_static || existing(cluster, resource_type).await?.iter().any(|known| known == name) =>
        {
            vec![name.to_owned()]
        }
        Some(name) => {
            outputln!("The {} '{name}' doesn't exist and doesn't have dynamic config.", singular(kind));
            return Ok(());
        }
        None => existing(cluster, resource_type).await?,
    };
    let shared = Vec::from_iter(names.iter().filter(|name| node_of(resource_type, name).is_none()).cloned());
    let mut results = describe_configs(cluster, Node::Any, resource_type, &shared).await?;
    for name in &names {
        let source = if name.is_empty() { Source::DynamicCluster } else { dynamic };
        match (name.as_str(), if with_static { "All" } else { "Dynamic" }) {
            ("", _) => outputln!("Default configs for {kind} in the cluster are:"),
            (_, scope) => outputln!("{scope} configs for {} {name} are:", singular(kind)),
        }
        if let Some(node) = node_of(resource_type, name) {
            results.extend(describe_configs(cluster, node, resource_type, std::slice::from_ref(name)).await?);
        }
        let mut result = results.remove(name).unwrap_or_default();
        check(result.error_code, result.error_message.as_deref())?;
        result.configs.sort_by(|one, other| one.name.cmp(&other.name));
        for config in
            result.configs.iter().filter(|config| with_static || config.config_source == source as i8)
        {
            let synonyms = config.synonyms.iter().map(|synonym| {
                let source = SOURCES.get(usize::from(synonym.source.cast_unsigned())).unwrap_or(&"UNKNOWN");
                format!("{source}:{}={}", synonym.name, synonym.value.as_deref().unwrap_or("null"))
            });
            let (value, synonyms) = (config.value.as_deref().unwrap_or("null"), joined(synonyms, ", "));
            outputln!("  {}={value} sensitive={} synonyms={{{synonyms}}}", config.name, config.is_sensitive);
        }
    }
    Ok(())
}

/// Returns the names of all resources of a type, in Kafka's order.
async fn existing(cluster: &mut ClusterClient, resource_type: i8) -> Result<Vec<String>, Error> {
    let mut names: Vec<String> = match resource_type {
        BROKER | BROKER_LOGGER => {
            let brokers = wait_for_brokers(cluster).await?;
            return Ok(brokers.iter().map(i32::to_string).chain([String::new()]).collect());
        }
        TOPIC => all_topics(cluster).await?.into_iter().map(|topic| topic.name).collect(),
        GROUP => cluster.with_retries(groups::list).await?.groups.into_keys().collect(),
        _ => Vec::new(),
    };
    sort_by_name_hash(&mut names, DEFAULT_BUCKETS, |name| name);
    if resource_type != TOPIC {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![resource_type]);
        let response = call(cluster, Node::Any, &request).await?;
        if (resource_type, ErrorCode(response.error_code)) != (GROUP, ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        {
            check(response.error_code, None)?;
        }
        let configured = response.config_resources.iter().map(|resource| resource.resource_name.to_string());
        let others = Vec::from_iter(configured.filter(|name| !names.contains(name)));
        names.extend(others);
    }
    Ok(names)
}
