//! The table of a group's partitions.

use std::{cell::LazyCell, cmp::Reverse, collections::BTreeMap, convert::identity};

use maud::{Markup, html};
use quorate_client::groups::{DetailedReport, LogEnd, PartitionLag, Report};

use super::cells::{self, KEPT, Terms};
use crate::{
    pages::{
        list::{List, Search},
        topic_heading,
    },
    params::Params,
    ui::{self, Tone},
};

pub(super) fn find<'a>(
    detailed: &'a DetailedReport,
    search: &Search<'_>,
    is_by_lag: bool,
) -> Vec<&'a PartitionLag> {
    let mut found: Vec<_> =
        detailed.report.partitions.iter().filter(|partition| search.matches(&partition.topic)).collect();
    if is_by_lag {
        sort_by_lag(detailed, &mut found);
    }
    found
}

/// The largest lag comes first, and unknown ones last.
pub(super) fn sort_by_lag(report: &DetailedReport, partitions: &mut [&PartitionLag]) {
    partitions.sort_by_cached_key(|partition| Reverse(report.lag(partition)));
}

pub(super) fn table(detailed: &DetailedReport, partitions: &[&PartitionLag], params: &Params) -> Markup {
    let terms = Terms::of(detailed.is_share());
    let clients = LazyCell::new(|| first_owners(&detailed.report));
    let committed = |one: &&PartitionLag| {
        let absent = if detailed.is_unavailable(one) { terms.unavailable } else { terms.absent };
        cells::offset(one.committed, absent)
    };
    let end = |one: &&PartitionLag| match one.log_end {
        LogEnd::Offset(end) => html! { (ui::number(end)) },
        LogEnd::NoLeader if detailed.is_leader_unresponsive(one) => ui::badge(Tone::Warning, "no response"),
        LogEnd::NoLeader => ui::badge(Tone::Danger, "no leader"),
        LogEnd::Deleted => ui::badge(Tone::Neutral, "topic deleted"),
    };
    let list = List::new(params, &KEPT, partitions.iter().copied())
        .column("Topic", |one| one.topic.as_str(), topic_heading::link)
        .column("#Partition", |one| one.index, identity)
        .cell("Client id", |one| owners(&detailed.report, one))
        .sorted_by(|one| clients.get(&(one.topic.as_str(), one.index)).copied())
        .cell(terms.column, committed)
        .sorted_by(|one| one.committed)
        .cell("#Log end offset", end)
        .sorted_by(|one| if let LogEnd::Offset(end) = one.log_end { Some(end) } else { None })
        .cell("#Lag", |one| lag(one, detailed.lag(one)))
        .sorted_by(|one| detailed.lag(one));
    let reason = "The group has no offset and no assignment in a topic that you may describe.";
    list.paged("Partitions", Search::new(params).empty("No partitions", reason))
}

/// The client id that [`owners`] shows for each assigned partition.
fn first_owners(report: &Report) -> BTreeMap<(&str, i32), &str> {
    let mut owners = BTreeMap::new();
    for member in report.group.iter().flat_map(|group| &group.members).rev() {
        for (topic, indexes) in member.assignment.iter().flatten() {
            owners.extend(indexes.iter().map(|index| ((topic.as_str(), *index), member.client_id.as_str())));
        }
    }
    owners
}

/// The members of a share group may have the same partition.
fn owners(report: &Report, partition: &PartitionLag) -> Markup {
    let mut owners = report.group.iter().flat_map(|group| &group.members).filter(|member| {
        let assigned = member.assignment.as_ref().and_then(|topics| topics.get(&partition.topic));
        assigned.is_some_and(|indexes| indexes.contains(&partition.index))
    });
    let Some(first) = owners.next() else { return ui::absent() };
    match owners.count() {
        0 => ui::text(&first.client_id),
        others => {
            html! { span { (ui::text(&first.client_id)) span.muted { " and " (ui::number(others)) " more" } } }
        }
    }
}

/// A lag links to the records that the group reads next.
fn lag(partition: &PartitionLag, lag: Option<i64>) -> Markup {
    match lag.zip(partition.committed) {
        None => ui::muted("unknown"),
        Some((0, committed)) if !matches!(partition.log_end, LogEnd::Offset(end) if end < committed) => {
            html! { "0" }
        }
        // Kafka's tools print a negative lag. The group is not up to date: it will skip or repeat records.
        Some((0, _)) => ui::badge(Tone::Warning, "beyond the log end"),
        Some((lag, committed)) => {
            let (index, offset) = (partition.index.to_string(), committed.to_string());
            let query = [
                ("topic", partition.topic.as_str()),
                ("partition", &index),
                ("from", "offset"),
                ("at", &offset),
            ];
            ui::link(&ui::url("/records", &query), &ui::number(lag))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_beyond_the_log_end_is_not_a_lag_of_zero() {
        let [at_end, beyond] = [Some(7), Some(8)].map(|committed| {
            let partition =
                PartitionLag { topic: "t".to_owned(), index: 0, committed, log_end: LogEnd::Offset(7) };
            lag(&partition, partition.lag()).0
        });
        assert_eq!(at_end, "0");
        assert!(beyond.contains("beyond the log end"), "{beyond}");
    }
}
