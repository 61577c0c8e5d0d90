//! The configs of a topic with their sources.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::topics::{self, TopicConfig};

use crate::{
    context::Context,
    error::Error,
    pages::{
        access::permitted,
        search::Search,
        topic_heading::{self, Tab},
    },
    ui::{self, Page, Table, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let page = topic_heading::page(name, Tab::Configs);
    let configs =
        context.cluster.retry(async |cluster| permitted(topics::describe_configs(cluster, name).await));
    let Some(configs) = configs.await? else {
        let remedy = "This needs DescribeConfigs on the topic.";
        return Ok(page.fixed(ui::empty("You may not describe these configs", remedy)));
    };
    let search = Search::new(&context.params);
    let mut table = Table::new("Configs", &["Key", "Value", "Source", ""]);
    for config in configs.iter().filter(|config| search.matches(&config.key)) {
        let href = ui::url("/topic/alter-config", &[("name", name), ("key", &config.key)]);
        table.row(&[
            &ui::text(&config.key),
            &value(config),
            &source(config),
            &ui::button(&href, "Edit", Tone::Neutral),
        ]);
    }
    Ok(page
        .fixed(ui::search("/topic/configs", "Search configs", search.text, &[("name", name)]))
        .live("configs", table.or(search.empty("No configs", ""))))
}

pub(super) fn value(config: &TopicConfig) -> Markup {
    if config.value.is_empty() {
        return ui::absent();
    }
    html! {
        span {
            span.mono { (ui::text(&config.value)) }
            @if let Some(amount) = amount(&config.key, &config.value) { " " (ui::muted(format!("({amount})"))) }
        }
    }
}

pub(super) fn source(config: &TopicConfig) -> Markup {
    html! {
        span {
            (ui::badge(if config.is_override() { Tone::Info } else { Tone::Neutral }, config.source()))
            @if let Some(key) = &config.broker_key { " " (ui::muted(ui::text(key))) }
        }
    }
}

/// Converts milliseconds and bytes to a larger unit.
fn amount(key: &str, value: &str) -> Option<String> {
    match (key.rsplit('.').next()?, value.parse().ok()?) {
        (_, i64::MAX) => Some("unlimited".to_owned()),
        (_, -1) if key.starts_with("retention.") || key.starts_with("local.retention.") => {
            Some("unlimited".to_owned())
        }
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
