//! `quorate config`: lists, sets and deletes the configs of the cluster, and of brokers, groups and topics.

use serde_json::json;

use super::{
    Context,
    args::{ConfigCommand, ConfigTarget},
};
use crate::{
    Error,
    cluster::ClusterClient,
    resource_configs::{self, Config, Resource},
    terminal::{Output, Printer, json, plural::plural, table::Row},
};

pub(super) async fn run(command: &ConfigCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    match command {
        ConfigCommand::List(args) => list(&args.target, args.all, cx).await?,
        ConfigCommand::Get(args) => get(&args.target, &args.keys, cx).await?,
        ConfigCommand::Set(args) => {
            let changes = (1..).zip(&args.configs).map(|(number, assignment)| {
                // The message has no part of the argument, which may be a password.
                let problem = || format!("config {number} is not KEY=VALUE; quote a value that has spaces");
                assignment.split_once('=').map(|(key, value)| (key, Some(value))).ok_or_else(problem)
            });
            let changes = changes.collect::<Result<Vec<_>, _>>()?;
            let resource = args.target.resource();
            args.target.listener().alter(cx.cluster, &resource, &changes).await?;
            let keys = Vec::from_iter(changes.iter().map(|(key, _)| *key));
            let fields = identity(&resource).with(json!({ "keys": keys })).fields;
            cx.out.print(Output::line(fields, summary("set", &keys, &resource)));
        }
        ConfigCommand::Delete(args) => delete(&args.target, &args.keys, cx).await?,
        ConfigCommand::Resources(_) => {
            let resources = cx.cluster.with_retries(resource_configs::configured).await?;
            cx.out.print(Output::table("resources", ["TYPE", "NAME"], resources.iter().map(identity)));
        }
    }
    Ok(())
}

async fn list(target: &ConfigTarget, with_defaults: bool, cx: &mut Context<'_>) -> Result<(), Error> {
    let (node, mut configs) = describe(target, with_defaults, cx.cluster).await?;
    configs.retain(|config| with_defaults || !config.is_default());
    print(&target.resource(), &configs, node, cx.out);
    if configs.is_empty() {
        cx.out.line(format!("no config of {} is set; --all lists the defaults", target.resource()));
    }
    Ok(())
}

async fn get(target: &ConfigTarget, keys: &[String], cx: &mut Context<'_>) -> Result<(), Error> {
    let (node, configs) = describe(target, true, cx.cluster).await?;
    let resource = target.resource();
    let found = keys.iter().map(|key| {
        configs.iter().find(|config| config.key == *key).cloned().ok_or_else(|| {
            let flags = resource.flags() + &target.cluster_flags();
            format!("{resource}: unknown config '{key}'; to list all keys: quorate config list --all{flags}")
        })
    });
    print(&resource, &found.collect::<Result<Vec<_>, _>>()?, node, cx.out);
    Ok(())
}

/// Also returns the node that has supplied the defaults of the cluster.
async fn describe(
    target: &ConfigTarget,
    with_defaults: bool,
    cluster: &mut ClusterClient,
) -> Result<(Option<i32>, Vec<Config>), Error> {
    let (listener, resource) = (target.listener(), target.resource());
    cluster.with_retries(async |cluster| listener.describe(cluster, &resource, with_defaults).await).await
}

fn print(resource: &Resource, configs: &[Config], node: Option<i32>, out: &mut Printer) {
    let rows = configs.iter().map(|config| {
        let hidden = if config.is_sensitive && !config.is_default() { "(hidden)" } else { "" };
        let row = row! {
            "key": config.key, "value": config.value => config.value.as_deref().unwrap_or(hidden),
            "source": config.source(), "broker_key": config.broker_key,
        };
        row.with(json!({ "sensitive": config.is_sensitive, "read_only": config.is_read_only }))
    });
    out.set(identity(resource).with(json!({ "configs": [] })).fields);
    if !configs.is_empty() {
        out.print(Output::table("configs", ["KEY", "VALUE", "SOURCE", "BROKER KEY"], rows));
    }
    let is_inherited = |config: &Config| !config.is_override && !config.is_default();
    if let Some(node) = node.filter(|_| configs.iter().any(is_inherited)) {
        errorln!("quorate: the broker file is that of node {node}; --broker selects another");
    }
}

/// Brokers accept any key, so this points out those that may be mistyped. A stopped broker cannot be described.
async fn delete(target: &ConfigTarget, keys: &[String], cx: &mut Context<'_>) -> Result<(), Error> {
    let resource = target.resource();
    let before = target.listener().describe(cx.cluster, &resource, false).await.ok().map(|(_, all)| all);
    let changes = Vec::from_iter(keys.iter().map(|key| (key.as_str(), None)));
    target.listener().alter(cx.cluster, &resource, &changes).await?;
    cx.out.set(identity(&resource).fields);
    let may_be_set = |key: &&str| {
        before.as_ref().is_none_or(|all| all.iter().any(|config| config.key == *key && config.is_override))
    };
    let (deleted, absent): (Vec<_>, Vec<_>) = keys.iter().map(String::as_str).partition(may_be_set);
    if !deleted.is_empty() {
        cx.out.line(summary("deleted", &deleted, &resource));
    }
    absent.iter().for_each(|key| errorln!("quorate: '{key}' was not set for {resource}"));
    cx.out.set(json!({ "keys": keys, "absent_keys": before.is_some().then_some(absent) }));
    Ok(())
}

/// Has no value, because only the brokers know which ones are secret.
fn summary(verb: &str, keys: &[&str], resource: &Resource) -> String {
    format!("{verb} {} of {resource}: {}", plural(keys.len(), "config"), keys.join(", "))
}

fn identity(resource: &Resource) -> Row<2> {
    let (kind, name) = (resource.type_name(), resource.name());
    row! { "resource_type": kind => kind.replace('_', "-"), "resource_name": json::non_empty(&name) }
}
