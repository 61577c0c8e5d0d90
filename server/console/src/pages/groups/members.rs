//! The table of a group's members.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::groups::{Member, Report};

use super::cells::KEPT;
use crate::{
    pages::{list::List, search::Search},
    params::Params,
    ui,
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
pub(super) fn count(assignment: &BTreeMap<String, Vec<i32>>) -> usize {
    assignment.values().map(Vec::len).sum()
}

fn assignment(member: &Member) -> Markup {
    member.assignment.as_ref().map_or_else(|| ui::muted("unknown"), indexes)
}

/// Lists partitions by topic or subtopology.
pub(super) fn indexes(assignment: &BTreeMap<String, Vec<i32>>) -> Markup {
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
