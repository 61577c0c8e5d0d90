//! The tasks and the topology of a streams group.

use maud::{Markup, html};
use quorate_client::groups::{Member, StreamsDetails, Subtopology};

use super::{
    cells::{self, KEPT},
    members::{count, indexes},
};
use crate::{
    pages::{list::List, search::Search},
    params::Params,
    ui::{self, Tone},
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

pub(super) fn members(details: &StreamsDetails, members: Vec<&Member>, params: &Params) -> Markup {
    let members = members.into_iter().filter_map(|member| Some((member, details.members.get(&member.id)?)));
    let list = List::new(params, &KEPT, members)
        .initial("Member", |(member, _)| &member.id)
        .column("Client id", |(member, _)| &member.client_id)
        .column("Host", |(member, _)| &member.host)
        .column("Process", |(_, own)| &own.process_id)
        .column("Active tasks", |(_, own)| count(&own.active))
        .column("Standby tasks", |(_, own)| count(&own.standby));
    let mut table = list.table("Members");
    for (member, own) in list.page() {
        let [id, client, host, process] =
            [&member.id, &member.client_id, &member.host, &own.process_id].map(|name| ui::text(name));
        table.row(&[&id, &client, &host, &process, &indexes(&own.active), &indexes(&own.standby)]);
    }
    html! { (table) (list.links()) p.hint { "A task is a subtopology with a partition of its source topics." } }
}

pub(super) fn find<'a>(details: &'a StreamsDetails, search: &Search<'_>) -> Vec<&'a Subtopology> {
    let matches = |part: &&Subtopology| {
        let mut topics = part.sources.iter().chain(&part.repartition_sinks).chain(&part.changelogs);
        search.text.is_empty() || topics.any(|topic| search.matches(topic))
    };
    details.subtopologies.iter().filter(matches).collect()
}

pub(super) fn topology(parts: Vec<&Subtopology>, params: &Params) -> Markup {
    let list = List::new(params, &KEPT, parts)
        .initial("Subtopology", |part| (part.id.len(), &part.id))
        .optional("Source topics", |part| part.sources.first())
        .optional("Repartition sinks", |part| part.repartition_sinks.first())
        .optional("Changelogs", |part| part.changelogs.first());
    let mut table = list.table("Topology");
    for part in list.page() {
        let [sources, sinks, changelogs] = [&part.sources, &part.repartition_sinks, &part.changelogs]
            .map(|names| topics(names, cells::topic));
        table.row(&[&ui::text(&part.id), &sources, &sinks, &changelogs]);
    }
    let empty = Search::new(params).empty("No topology", "The first member of the group sends it.");
    html! { (table.or(empty)) (list.links()) }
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
