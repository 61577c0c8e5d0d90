//! The table of configs with their sources.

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
        list::List,
        search::{self, Search},
    },
    params::Params,
    ui::{self, Page, Tone},
};

/// The parameters that name the owner in any of the views.
const OWNER: [&str; 2] = ["name", "id"];

/// Completes the view at `path` with a search and the table.
pub(in crate::pages) async fn with_table(
    context: &mut Context,
    page: Page,
    owner: &Resource,
    path: &str,
) -> Result<Page, Error> {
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
        .fixed(search::field(&context.params, path, "Search configs", &OWNER))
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
