//! The tasks and the topology of a streams group.

use maud::{Markup, html};
use quorate_client::groups::{Member, StreamsDetails, Subtopology};

use super::{cells, members::indexes};
use crate::{
    pages::search::Search,
    ui::{self, Table, Tone},
};

/// Limits the height of a row or a notice. `quorate group describe` prints all.
const TOPICS_MAX: usize = 10;

pub(super) fn missing_topics(details: &StreamsDetails) -> Markup {
    if details.missing_topics.is_empty() {
        return Markup::default();
    }
    let topics = topics(&details.missing_topics, ui::text);
    ui::notice(Tone::Warning, html! { "No task is assigned until these topics exist:" (topics) })
}

pub(super) fn members(details: &StreamsDetails, members: &[&Member]) -> Markup {
    let titles = ["Member", "Client id", "Host", "Process", "Active tasks", "Standby tasks"];
    let mut table = Table::new("Members", &titles);
    for (member, own) in members.iter().filter_map(|member| Some((member, details.members.get(&member.id)?)))
    {
        let [id, client, host, process] =
            [&member.id, &member.client_id, &member.host, &own.process_id].map(|name| ui::text(name));
        table.row(&[&id, &client, &host, &process, &indexes(&own.active), &indexes(&own.standby)]);
    }
    html! { (table) p.hint { "A task is a subtopology with a partition of its source topics." } }
}

pub(super) fn find<'a>(details: &'a StreamsDetails, search: &Search<'_>) -> Vec<&'a Subtopology> {
    let matches = |part: &&Subtopology| {
        let mut topics = part.sources.iter().chain(&part.repartition_sinks).chain(&part.changelogs);
        search.text.is_empty() || topics.any(|topic| search.matches(topic))
    };
    details.subtopologies.iter().filter(matches).collect()
}

pub(super) fn topology(parts: &[&Subtopology], search: &Search<'_>) -> Markup {
    let mut table =
        Table::new("Topology", &["Subtopology", "Source topics", "Repartition sinks", "Changelogs"]);
    for part in parts {
        let [sources, sinks, changelogs] = [&part.sources, &part.repartition_sinks, &part.changelogs]
            .map(|names| topics(names, cells::topic));
        table.row(&[&ui::text(&part.id), &sources, &sinks, &changelogs]);
    }
    table.or(search.empty("No topology", "The first member of the group sends it."))
}

fn topics(names: &[String], render: fn(&str) -> Markup) -> Markup {
    html! {
        div {
            @for name in names.iter().take(TOPICS_MAX) { div { (render(name)) } }
            @if names.len() > TOPICS_MAX { span.muted { "and " (ui::number(names.len() - TOPICS_MAX)) " more" } }
            @if names.is_empty() { (ui::absent()) }
        }
    }
}
