//! The tables of configs with their sources.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::{
    ClusterClient,
    resource_configs::{self, Config, Resource},
};
use quorate_metadata::configs::ignored_reason;

use super::owner;
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::{denied, permitted},
        list::{List, Search},
        topic_heading::{self, Tab},
    },
    params::Params,
    ui::{self, Page, Tone},
};

pub(super) async fn cluster(context: &mut Context) -> Result<Page, Error> {
    let lead = "Dynamic defaults for all brokers. They take precedence over the brokers' files.";
    of_brokers(context, Resource::Cluster, lead).await
}

pub(super) async fn broker(context: &mut Context) -> Result<Page, Error> {
    let lead = "A value comes from the first that sets it: this broker, the cluster, the broker's file, the default.";
    of_brokers(context, Resource::Broker(context.params.required_number("id")?), lead).await
}

pub(super) async fn group(context: &mut Context) -> Result<Page, Error> {
    let group = Resource::Group(context.params.required("id")?.to_owned());
    let page = owner::page(&group, &owner::title(&group))
        .lead("The keys of all types of groups. Only those of this group's type apply to it.");
    with_table(context, page, &group, "/group/configs").await
}

pub(super) async fn topic(context: &mut Context) -> Result<Page, Error> {
    let name = context.params.required("name")?.to_owned();
    let page = topic_heading::page(&name, Tab::Configs);
    with_table(context, page, &Resource::Topic(name), "/topic/configs").await
}

async fn of_brokers(context: &mut Context, current: Resource, lead: &str) -> Result<Page, Error> {
    let running = context.cluster.with_retries(async |cluster| cluster.brokers().await).await?;
    let page = owner::page(&current, &owner::title(&current))
        .lead(lead)
        .actions(ui::button(&owner::alter_url(&current, ""), "Set config", Tone::Info))
        .fixed(tabs(&running, &current));
    match current {
        Resource::Broker(node) if !running.contains(&node) => {
            let body = html! { "Only a running broker reports its configs. The " (ui::link("/", "overview")) " has its state." };
            Ok(page.live("configs", ui::empty(&format!("Broker {node} is not running"), body)))
        }
        Resource::Broker(_) => with_table(context, page, &current, "/broker").await,
        _ => with_table(context, page, &current, "/cluster/configs").await,
    }
}

fn tabs(brokers: &[i32], current: &Resource) -> Markup {
    let brokers = brokers.iter().map(|node| (format!("Broker {node}"), Resource::Broker(*node)));
    let owners = Vec::from_iter([("Cluster".to_owned(), Resource::Cluster)].into_iter().chain(brokers));
    let tabs = owners.iter().map(|(label, one)| (label.as_str(), owner::view_url(one), one == current));
    ui::tabs(&Vec::from_iter(tabs))
}

/// The parameters that name the owner in any of the views.
const OWNER: [&str; 2] = ["name", "id"];

/// Completes the view at `path` with a search and the table.
async fn with_table(context: &mut Context, page: Page, owner: &Resource, path: &str) -> Result<Page, Error> {
    let read =
        async |cluster: &mut ClusterClient| permitted(resource_configs::describe(cluster, owner).await);
    let Some(configs) = context.cluster.with_retries(read).await? else {
        let without = |permission| ui::empty("You may not describe these configs", permission);
        return Ok(page.denial(match owner {
            Resource::Topic(_) => without("This needs DescribeConfigs on the topic."),
            Resource::Group(_) => without("This needs DescribeConfigs on the group."),
            _ => denied(context, "describe these configs", "DescribeConfigs"),
        }));
    };
    Ok(page
        .fixed(Search::field(&context.params, path, "Search configs", &OWNER))
        .live("configs", table(&configs, owner, &context.params)))
}

/// `configs` are in the order of their sources' precedence.
fn table(configs: &[Config], owner: &Resource, params: &Params) -> Markup {
    let search = Search::new(params);
    let found = configs.iter().enumerate().filter(|(_, config)| search.matches(&config.key));
    let edit = |config: &Config| {
        html! {
            @if ignored_reason(&config.key).is_some() {
                (ui::muted("no effect"))
            } @else if config.is_read_only {
                (ui::muted("only in the file"))
            }
            @if !config.is_read_only { (ui::button(&owner::alter_url(owner, &config.key), "Edit", Tone::Neutral)) }
        }
    };
    let list = List::new(params, &["name", "id", "q"], found)
        .column("Key", |(_, config)| config.key.as_str(), ui::text)
        .cell("Value", |(_, config)| value(config))
        .sorted_by(|(_, config)| value_key(config))
        .initial("Source", |(position, _)| *position, |at| ui::or_absent(configs.get(at).map(source)))
        .cell("", |(_, config)| edit(config));
    let table = list.table("Configs", list.all());
    table.or(search.empty("No configs", "None is set here. The page of a broker has all keys."))
}

/// Sorts numbers by their value, and before any text.
fn value_key(config: &Config) -> Option<Result<i64, &str>> {
    let value = config.value.as_deref().filter(|value| !value.is_empty())?;
    Some(value.parse().map_err(|_| value))
}

pub(super) fn value(config: &Config) -> Markup {
    match config.value.as_deref().unwrap_or_default() {
        _ if config.is_sensitive && !config.is_default() => ui::badge(Tone::Neutral, "secret"),
        "" => ui::absent(),
        value => html! {
            span {
                span.mono { (ui::text(value)) }
                @if let Some(amount) = amount(&config.key, value) { " " (ui::muted(format!("({amount})"))) }
            }
        },
    }
}

pub(super) fn source(config: &Config) -> Markup {
    html! {
        span {
            (ui::badge(if config.is_override { Tone::Info } else { Tone::Neutral }, config.source()))
            @if let Some(key) = &config.broker_key { " " (ui::muted(ui::text(key))) }
        }
    }
}

/// Converts milliseconds and bytes to a larger unit.
fn amount(key: &str, value: &str) -> Option<String> {
    match (key.rsplit('.').next()?, value.parse().ok()?) {
        (_, i64::MAX) => Some("unlimited".to_owned()),
        (_, -1) if key.contains("retention.") => Some("unlimited".to_owned()),
        ("ms", millis @ 1000..) => Some(ui::duration(Duration::from_millis(millis as u64))),
        ("bytes", bytes @ 1024..) => Some(ui::size(bytes)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_amounts_get_a_unit() {
        assert_eq!(amount("retention.ms", "604800000").unwrap(), "7 d");
        assert_eq!(amount("segment.bytes", "1073741824").unwrap(), "1 GiB");
        assert_eq!(amount("retention.bytes", "-1").unwrap(), "unlimited");
        assert_eq!(amount("flush.ms", "9223372036854775807").unwrap(), "unlimited");
        for (key, value) in
            [("compression.gzip.level", "-1"), ("local.retention.ms", "-2"), ("flush.ms", "x")]
        {
            assert_eq!(amount(key, value), None);
        }
    }
}
