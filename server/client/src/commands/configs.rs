//! `quorate config`: lists, sets and deletes the configs of the cluster, and of brokers, groups and topics.

use serde_json::{Value, json};

use super::args::{ConfigCommand, ConfigTarget};
use crate::{
    cluster::ClusterClient,
    resource_configs::{self, Config, Resource},
    terminal::{json, plural::plural, table::table},
};

pub(super) async fn run(command: &ConfigCommand, mut cluster: ClusterClient) -> Result<(), String> {
    let cluster = &mut cluster;
    match command {
        ConfigCommand::List(args) => list(&args.target, args.all, cluster).await,
        ConfigCommand::Get(args) => get(&args.target, &args.keys, cluster).await,
        ConfigCommand::Set(args) => {
            let changes = (1..).zip(&args.configs).map(|(number, assignment)| {
                // The message has no part of the argument, which may be a password.
                let problem = || format!("config {number} is not KEY=VALUE; quote a value that has spaces");
                assignment.split_once('=').map(|(key, value)| (key, Some(value))).ok_or_else(problem)
            });
            let changes = changes.collect::<Result<Vec<_>, _>>()?;
            alter(&args.target, &changes, cluster).await?;
            print_keys("set", &Vec::from_iter(changes.iter().map(|(key, _)| *key)), &args.target.resource());
            Ok(())
        }
        ConfigCommand::Delete(args) => delete(&args.target, &args.keys, cluster).await,
        ConfigCommand::Resources(_) => {
            let resources = cluster.retry(resource_configs::configured).await?;
            let rows = resources.iter().map(|one| [one.type_name().replace('_', "-"), one.name()]);
            text!("{}", table(["TYPE", "NAME"], &Vec::from_iter(rows)));
            json::print(json!({ "resources": Vec::from_iter(resources.iter().map(identity)) }));
            Ok(())
        }
    }
}

async fn list(target: &ConfigTarget, with_defaults: bool, cluster: &mut ClusterClient) -> Result<(), String> {
    let (node, mut configs) = describe(target, with_defaults, cluster).await?;
    configs.retain(|config| with_defaults || !config.is_default());
    print(&target.resource(), &configs, node);
    if configs.is_empty() {
        textln!("no config of {} is set; --all lists the defaults", target.resource());
    }
    Ok(())
}

async fn get(target: &ConfigTarget, keys: &[String], cluster: &mut ClusterClient) -> Result<(), String> {
    let (node, configs) = describe(target, true, cluster).await?;
    let resource = target.resource();
    let found = keys.iter().map(|key| {
        configs.iter().find(|config| config.key == *key).cloned().ok_or_else(|| {
            let flags = resource.flags() + &target.cluster_flags();
            format!("{resource}: unknown config '{key}'; to list all keys: quorate config list --all{flags}")
        })
    });
    print(&resource, &found.collect::<Result<Vec<_>, _>>()?, node);
    Ok(())
}

/// Also returns the node that has supplied the defaults of the cluster.
async fn describe(
    target: &ConfigTarget,
    with_defaults: bool,
    cluster: &mut ClusterClient,
) -> Result<(Option<i32>, Vec<Config>), String> {
    let (listener, resource) = (target.listener(), target.resource());
    if with_defaults && resource == Resource::Cluster {
        let (node, configs) =
            cluster.retry(async |cluster| listener.describe_whole_cluster(cluster).await).await?;
        return Ok((Some(node), configs));
    }
    Ok((None, cluster.retry(async |cluster| listener.describe(cluster, &resource).await).await?))
}

fn print(resource: &Resource, configs: &[Config], node: Option<i32>) {
    let row = |config: &Config| {
        let hidden = if config.is_sensitive && !config.is_default() { "(hidden)" } else { "" };
        let (value, broker_key) = (config.value.as_deref(), config.broker_key.as_deref());
        [&config.key, value.unwrap_or(hidden), config.source(), broker_key.unwrap_or_default()]
            .map(str::to_owned)
    };
    if !configs.is_empty() {
        text!(
            "{}",
            table(["KEY", "VALUE", "SOURCE", "BROKER KEY"], &Vec::from_iter(configs.iter().map(row)))
        );
    }
    if let Some(node) =
        node.filter(|_| configs.iter().any(|config| !config.is_override && !config.is_default()))
    {
        errorln!("quorate: the broker file is that of node {node}; --broker selects another");
    }
    let fields = |config: &Config| {
        json!({
            "key": config.key, "value": config.value, "source": config.source(), "sensitive": config.is_sensitive,
            "read_only": config.is_read_only, "broker_key": config.broker_key,
        })
    };
    json::print(identity(resource));
    json::print(json!({ "configs": Vec::from_iter(configs.iter().map(fields)) }));
}

/// Brokers accept any key, so this points out those that may be mistyped. A stopped broker cannot be described.
async fn delete(target: &ConfigTarget, keys: &[String], cluster: &mut ClusterClient) -> Result<(), String> {
    let resource = target.resource();
    let before = target.listener().describe(cluster, &resource).await.ok();
    alter(target, &Vec::from_iter(keys.iter().map(|key| (key.as_str(), None))), cluster).await?;
    let may_be_set = |key: &&str| {
        before.as_ref().is_none_or(|all| all.iter().any(|config| config.key == *key && config.is_override))
    };
    let (deleted, absent): (Vec<_>, Vec<_>) = keys.iter().map(String::as_str).partition(may_be_set);
    if !deleted.is_empty() {
        print_keys("deleted", &deleted, &resource);
    }
    absent.iter().for_each(|key| errorln!("quorate: '{key}' was not set for {resource}"));
    json::print(json!({ "absent_keys": before.is_some().then_some(absent) }));
    Ok(())
}

async fn alter(
    target: &ConfigTarget,
    changes: &[(&str, Option<&str>)],
    cluster: &mut ClusterClient,
) -> Result<(), String> {
    let resource = target.resource();
    target.listener().alter(cluster, &resource, changes).await?;
    json::print(identity(&resource));
    json::print(json!({ "keys": Vec::from_iter(changes.iter().map(|(key, _)| *key)) }));
    Ok(())
}

/// Prints no value, because only the brokers know which ones are secret.
fn print_keys(verb: &str, keys: &[&str], resource: &Resource) {
    textln!("{verb} {} of {resource}: {}", plural(keys.len(), "config"), keys.join(", "));
}

fn identity(resource: &Resource) -> Value {
    let name = Some(resource.name()).filter(|name| !name.is_empty());
    json!({ "resource_type": resource.type_name(), "resource_name": name })
}
