//! The tables of a group's members, and the tasks and the topology of a streams group.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::groups::{Member, Report, StreamsDetails, Subtopology};

use super::cells::KEPT;
use crate::{
    pages::{
        list::{List, Search},
        topic_heading,
    },
    params::Params,
    ui::{self, Tone},
};

/// Limits the height of a row. The table of partitions has the whole assignment.
const TOPICS_MAX: usize = 5;

pub(super) fn find<'a>(report: &'a Report, search: &Search<'_>) -> Vec<&'a Member> {
    let matches = |member: &&Member| {
        let mut names = [&member.id, &member.client_id, &member.host].into_iter().chain(&member.instance);
        names.any(|name| search.matches(name))
    };
    report.group.iter().flat_map(|group| &group.members).filter(matches).collect()
}

pub(super) fn table(report: &Report, members: Vec<&Member>, params: &Params) -> Markup {
    if report.group.is_none() {
        return ui::empty("You may not list the members", "This needs Describe on all topics of the group.");
    }
    let list = List::new(params, &KEPT, members)
        .initial("Member", |member| member.id.as_str(), ui::text)
        .column("Client id", |member| member.client_id.as_str(), ui::text)
        .optional("Instance id", |member| member.instance.as_deref(), ui::text)
        .column("Host", |member| member.host.as_str(), ui::text)
        .cell("Assignment", |member| assignment(member))
        .sorted_by(|member| member.assignment.as_ref().map(count));
    let reason = "The consumers have stopped, or they select their partitions themselves.";
    list.paged("Members", Search::new(params).empty("No members", reason))
}

/// The number of partitions or tasks.
fn count(assignment: &BTreeMap<String, Vec<i32>>) -> usize {
    assignment.values().map(Vec::len).sum()
}

fn assignment(member: &Member) -> Markup {
    member.assignment.as_ref().map_or_else(|| ui::muted("unknown"), indexes)
}

/// Lists partitions by topic or subtopology.
fn indexes(assignment: &BTreeMap<String, Vec<i32>>) -> Markup {
    let topics: Vec<_> = assignment.iter().filter(|(_, indexes)| !indexes.is_empty()).collect();
    html! {
        div {
            @for (topic, indexes) in topics.iter().take(TOPICS_MAX) {
                div { (ui::text(topic)) ": " (ui::text(&ranges(indexes))) }
            }
            @if topics.len() > TOPICS_MAX { span.muted { "and " (ui::number(topics.len() - TOPICS_MAX)) " more" } }
            @if topics.is_empty() { (ui::muted("none")) }
        }
    }
}

fn ranges(indexes: &[i32]) -> String {
    let mut indexes = indexes.to_vec();
    indexes.sort_unstable();
    let ranges = indexes.chunk_by(|one, next| one.checked_add(1) == Some(*next)).map(|range| match range {
        [first, .., last] => format!("{first}–{last}"),
        single => single.iter().map(i32::to_string).collect(),
    });
    ranges.collect::<Vec<_>>().join(", ")
}

/// Limits the height of a row or a notice. `quorate group describe` prints all.
const LISTED_TOPICS_MAX: usize = 10;

pub(super) fn missing_topics(details: &StreamsDetails) -> Markup {
    if details.missing_topics.is_empty() {
        return Markup::default();
    }
    let topics = topics(&details.missing_topics, ui::text);
    ui::notice(Tone::Warning, html! { "No task is assigned until these topics exist:" (topics) })
}

pub(super) fn tasks(details: &StreamsDetails, members: Vec<&Member>, params: &Params) -> Markup {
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

pub(super) fn find_subtopologies<'a>(
    details: &'a StreamsDetails,
    search: &Search<'_>,
) -> Vec<&'a Subtopology> {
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
            @for name in names.iter().take(LISTED_TOPICS_MAX) { div { (render(name)) } }
            @if names.len() > LISTED_TOPICS_MAX { span.muted { "and " (ui::number(names.len() - LISTED_TOPICS_MAX)) " more" } }
            @if names.is_empty() { (ui::absent()) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_partitions_are_a_range() {
        assert_eq!(ranges(&[7, 2, 0, 1, 4, 8]), "0–2, 4, 7–8");
        assert_eq!(ranges(&[i32::MAX; 2]), "2147483647, 2147483647");
    }

    #[test]
    fn an_assignment_of_any_size_and_content_is_short_text() {
        let topics = (0..20).map(|number| (format!("<b>\u{1b}{number}").repeat(3000), vec![0; 1000]));
        let [id, client_id, host] = <[String; 3]>::default();
        let html =
            assignment(&Member { id, instance: None, client_id, host, assignment: Some(topics.collect()) }).0;
        assert!(html.len() < 20_000 && html.contains("and 15 more"));
        assert!(!html.contains("<b>") && !html.contains('\u{1b}'));
    }
}
