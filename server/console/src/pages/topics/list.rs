//! The list of topics. A broker searches and pages it in the order of the names. Another order needs all topics.

use std::{collections::BTreeMap, convert::identity, mem, time::Duration};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    status::{self, TierUsage, TopicCount, TopicList, TopicSearch, TopicSummary, TopicTiers},
};
use quorate_consensus::runtime::Clock;
use quorate_protocol::status::TOPICS_MAX;

use super::{
    counts::{self, Count},
    usage::{Previous, Sample},
};
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::{self, COMPARED_ROWS_MAX, List, SORT, Search, float_key},
        paced::Paced,
        tiers, topic_heading,
        traffic::Rates,
    },
    params::Params,
    ui::{self, Page, Paging, Section, Tone},
};

/// Stands for the number of matches until a response has it.
const MATCHES_MAX: usize = i32::MAX as usize;

#[derive(Default)]
struct Details {
    sample: Sample,
    counts: BTreeMap<String, TopicCount>,
    tiered: BTreeMap<String, TopicTiers>,
}

impl Details {
    fn count(&self, topic: &TopicSummary) -> Option<Count> {
        Count::of_topic(self.counts.get(&topic.name)?)
    }

    fn bytes(&self, topic: &TopicSummary) -> Option<u64> {
        Some(self.sample.usage(&topic.name)?.leader_bytes)
    }

    fn tiers(&self, topic: &TopicSummary) -> Option<&TierUsage> {
        Some(&self.tiered.get(&topic.name)?.usage)
    }
}

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    context.params.string("q")?;
    let (params, clock, wait) = (context.params.clone(), context.clock.clone(), context.broker_wait());
    let (mut previous, empty) = (mem::take(context.memory.get::<Previous>()), empty(context));
    let read = async |cluster: &mut ClusterClient| {
        read(cluster, &params, (&clock, wait), &mut previous, &empty).await
    };
    let topics = Paced::request(context, read).await;
    *context.memory.get::<Previous>() = previous;
    let page = Page::new(Section::Topics, "Topics");
    let Some(topics) = topics? else { return Ok(page.denial(denied(context, "list topics", "Describe"))) };

    let mut query = list::kept(&params, &["q"]);
    query.extend(params.get("internal").is_none().then_some(("internal", "on")));
    let label = if params.get("internal").is_some() { "Hide internal" } else { "Show internal" };
    let toggle = ui::button(&ui::url("/topics", &query), label, Tone::Neutral);
    Ok(page
        .actions(html! { (toggle) (ui::button("/topic/create", "Create topic", Tone::Info)) })
        .fixed(Search::field(&params, "/topics", "Search topics", &["internal"]))
        .live("topics", &*topics))
}

/// Returns the table, and the number of topics that were read for it.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    (clock, wait): (&Clock, Duration),
    previous: &mut Previous,
    empty: &Markup,
) -> Result<(Markup, usize), AttemptError> {
    let is_by_name = matches!(params.text(SORT), "" | "name");
    let found =
        if is_by_name { search_page(cluster, params).await? } else { search_all(cluster, params).await? };
    let total = is_by_name.then_some(found.matches as usize);
    let none = Details::default();
    let undescribed = columns(params, &found.topics, &none).page_of(total);
    let names = Vec::from_iter(undescribed.to_describe().iter().map(|topic| topic.name.clone()));
    let details = Details {
        sample: Sample::take(cluster, &names, (clock.now(), wait), previous).await?,
        counts: status::topic_counts(cluster, &names, wait).await?,
        tiered: status::topic_tiers(cluster, &names, wait).await.unwrap_or_default(),
    };
    let list = columns(params, &found.topics, &details).page_of(total);
    let content = html! {
        (list.paged("Topics", empty))
        @if !is_by_name && found.matches > COMPARED_ROWS_MAX as u64 { (list::too_long()) }
        (details.sample.warning())
        (counts::legend(list.page().iter().filter_map(|topic| details.count(topic))))
    };
    Ok((content, found.topics.len()))
}

async fn search_page(cluster: &mut ClusterClient, params: &Params) -> Result<TopicList, AttemptError> {
    let requested = Paging::new(params.get("page"), MATCHES_MAX).range();
    let found = search(cluster, params, requested.start, requested.len()).await?;
    let existing = Paging::new(params.get("page"), found.matches as usize).range();
    if existing.start < requested.start {
        return search(cluster, params, existing.start, existing.len()).await;
    }
    Ok(found)
}

async fn search_all(cluster: &mut ClusterClient, params: &Params) -> Result<TopicList, AttemptError> {
    let mut all = search(cluster, params, 0, TOPICS_MAX).await?;
    for skip in (TOPICS_MAX..COMPARED_ROWS_MAX.min(all.matches as usize)).step_by(TOPICS_MAX) {
        let next = search(cluster, params, skip, TOPICS_MAX).await?.topics;
        // A topic that is created between two requests shifts the later ones.
        let last = all.topics.last().map(|topic| topic.name.clone()).unwrap_or_default();
        all.topics.extend(next.into_iter().filter(|topic| topic.name > last));
    }
    Ok(all)
}

async fn search(
    cluster: &mut ClusterClient,
    params: &Params,
    skip: usize,
    limit: usize,
) -> Result<TopicList, AttemptError> {
    let search = TopicSearch {
        text: params.text("q").trim().to_owned(),
        include_internal: params.get("internal").is_some(),
        skip: skip as u64,
        limit: limit as u64,
    };
    status::search_topics(cluster, &search).await
}

fn columns<'a>(
    params: &'a Params,
    topics: &'a [TopicSummary],
    details: &'a Details,
) -> List<'a, &'a TopicSummary> {
    let badges = |topic: &&TopicSummary| {
        html! { (state(topic)) @if let Some(badge) = details.tiers(topic).and_then(tiers::warning) { " " (badge) } }
    };
    let list = List::new(params, &["q", "internal"], topics)
        .initial("Name", |topic| topic.name.as_str(), topic_heading::link)
        .cell("State", badges)
        .sorted_by(|topic| Some(std::cmp::Reverse((topic.offline, topic.under_replicated))))
        .column("#Partitions", |topic| topic.partitions, ui::number)
        .column("#Replicas", |topic| topic.replication_factor, identity)
        .details(true)
        .cell("#Records", |topic| counts::cell(details.count(topic)))
        .sorted_by(|topic| Some(details.count(topic)?.offsets));
    // The column that sorts stays, whether or not the details show a tiered topic.
    let has_tiers = match params.text(SORT).trim_start_matches('-') {
        "local" | "remote" => true,
        sorted => sorted != "size" && !details.tiered.is_empty(),
    };
    let mut list =
        list.optional(if has_tiers { "#Local" } else { "#Size" }, |topic| details.bytes(topic), ui::size);
    if has_tiers {
        list = list.optional("#Remote", |topic| Some(details.tiers(topic)?.remote_bytes), ui::size);
    }
    let rate = |list: List<'a, &'a TopicSummary>, title, of: fn(Rates) -> f64, show: fn(f64) -> String| {
        let rate = move |topic: &&TopicSummary| details.sample.rates(&topic.name).map(of);
        list.cell(title, move |topic| ui::or_absent(rate(topic).map(show)))
            .sorted_by(|topic| rate(topic).map(float_key))
    };
    let list = rate(list, "#Record rate", |rates| rates.produced_records, ui::rate);
    let list = rate(list, "#Produced", |rates| rates.produced_bytes, ui::byte_rate);
    rate(list, "#Consumed", |rates| rates.fetched_bytes, ui::byte_rate)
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
