//! The list of topics, which a broker searches and pages.

use std::collections::BTreeMap;

use maud::{Markup, Render, html};
use quorate_client::{
    ClusterClient,
    status::{self, TopicList, TopicSearch, TopicSummary, TopicTiers},
};

use super::usage::{Sample, or_absent};
use crate::{
    context::Context,
    error::Error,
    pages::{search::Search, tiers, topic_heading::Tab},
    params::Params,
    ui::{self, Page, Paging, Section, Table, Tone},
};

/// Stands for the number of matches until a response has it.
const MATCHES_MAX: usize = i32::MAX as usize;

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let params = context.params.clone();
    let requested = Paging::new(params.get("page"), MATCHES_MAX);
    let mut found = search(&mut context.cluster, &params, &requested).await?;
    let paging = Paging::new(params.get("page"), found.matches as usize);
    if paging.range().start < requested.range().start {
        found = search(&mut context.cluster, &params, &paging).await?;
    }
    let names = Vec::from_iter(found.topics.iter().map(|topic| topic.name.clone()));
    let sample = Sample::take(context, &names).await?;
    let wait = context.broker_wait();
    let tiered = status::topic_tiers(&mut context.cluster, &names, wait).await.unwrap_or_default();

    let query = ("q", params.text("q"));
    let internal = params.get("internal").map(|value| ("internal", value));
    let toggle = match internal {
        Some(_) => ui::button(&ui::url("/topics", &[query]), "Hide internal", Tone::Neutral),
        None => ui::button(&ui::url("/topics", &[query, ("internal", "on")]), "Show internal", Tone::Neutral),
    };
    let list = html! {
        (table(&found.topics, &sample, &tiered).or(empty(context)))
        (paging.links("/topics", &[&[query], internal.as_slice()].concat()))
        (sample.warning())
    };
    Ok(Page::new(Section::Topics, "Topics")
        .actions(html! { (toggle) (ui::button("/topic/create", "Create topic", Tone::Info)) })
        .fixed(ui::search("/topics", "Search topics", query.1, internal.as_slice()))
        .live("topics", list))
}

async fn search(cluster: &mut ClusterClient, params: &Params, paging: &Paging) -> Result<TopicList, Error> {
    let search = TopicSearch {
        text: params.string("q")?.trim().to_owned(),
        include_internal: params.get("internal").is_some(),
        skip: paging.range().start as u64,
        limit: paging.range().len() as u64,
    };
    Ok(cluster.retry(async |cluster| status::search_topics(cluster, &search).await).await?)
}

fn table(topics: &[TopicSummary], sample: &Sample, tiered: &BTreeMap<String, TopicTiers>) -> Table<'static> {
    let sizes: &[&str] = if tiered.is_empty() { &["#Size"] } else { &["#Local", "#Remote"] };
    let columns =
        [&["Name", "State", "#Partitions", "#Replicas"][..], sizes, &["#Records", "#Produced", "#Consumed"]];
    let mut table = Table::new("Topics", &columns.concat());
    for topic in topics {
        let (rates, usage) = (sample.rates(&topic.name), tiered.get(&topic.name).map(|tiers| &tiers.usage));
        let mut cells = vec![
            ui::link(&Tab::Partitions.url(&topic.name), &topic.name),
            html! { (state(topic)) @if let Some(badge) = usage.and_then(tiers::warning) { " " (badge) } },
            ui::number(topic.partitions).render(),
            topic.replication_factor.render(),
            or_absent(sample.usage(&topic.name).map(|usage| ui::size(usage.leader_bytes))),
        ];
        cells
            .extend((!tiered.is_empty()).then(|| or_absent(usage.map(|usage| ui::size(usage.remote_bytes)))));
        cells.extend([
            or_absent(rates.map(|rates| ui::rate(rates.produced_records))),
            or_absent(rates.map(|rates| ui::byte_rate(rates.produced_bytes))),
            or_absent(rates.map(|rates| ui::byte_rate(rates.fetched_bytes))),
        ]);
        table.row(&Vec::from_iter(cells.iter().map(|cell| cell as &dyn Render)));
    }
    table
}

fn state(topic: &TopicSummary) -> Markup {
    match (topic.offline, topic.under_replicated) {
        (0, 0) => ui::badge(Tone::Good, "in sync"),
        (0, count) => ui::badge(Tone::Warning, &format!("{} under-replicated", ui::number(count))),
        (count, _) => ui::badge(Tone::Danger, &format!("{} offline", ui::number(count))),
    }
}

fn empty(context: &Context) -> Markup {
    let create = context.command().words("topic create").operand("greetings");
    let produce = context.command().words("produce").operand("greetings").option("--value", "hello");
    let body = html! {
        @if context.user.is_some() { p { "The list has only the topics that you may describe." } }
        p { "Create a topic and write its first record:" }
        (ui::command(&format!("{create}\n{produce}")))
    };
    Search::new(&context.params).empty("No topics", body)
}
