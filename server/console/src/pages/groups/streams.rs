//! The tasks and the topology of a streams group.

use maud::{Markup, html};
use quorate_client::groups::{Member, StreamsDetails, Subtopology};

use super::{
    cells::KEPT,
    members::{count, indexes},
};
use crate::{
    pages::{list::List, search::Search, topic_heading},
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
        .initial("Member", |(member, _)| member.id.as_str(), ui::text)
        .column("Client id", |(member, _)| member.client_id.as_str(), ui::text)
        .column("Host", |(member, _)| member.host.as_str(), ui::text)
        .column("Process", |(_, own)| own.process_id.as_str(), ui::text)
        .cell("Active tasks", |(_, own)| indexes(&own.active))
        .sorted_by(|(_, own)| Some(count(&own.active)))
        .cell("Standby tasks", |(_, own)| indexes(&own.standby))
        .sorted_by(|(_, own)| Some(count(&own.standby)));
    let table = list.table("Members", list.page());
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
    List::new(params, &KEPT, parts)
        .initial("Subtopology", |part| (part.id.len(), &part.id), |(_, id)| ui::text(id))
        .cell("Source topics", |part| topics(&part.sources, topic_heading::link))
        .sorted_by(|part| part.sources.first())
        .cell("Repartition sinks", |part| topics(&part.repartition_sinks, topic_heading::link))
        .sorted_by(|part| part.repartition_sinks.first())
        .cell("Changelogs", |part| topics(&part.changelogs, topic_heading::link))
        .sorted_by(|part| part.changelogs.first())
        .paged(
            "Topology",
            Search::new(params).empty("No topology", "The first member of the group sends it."),
        )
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
