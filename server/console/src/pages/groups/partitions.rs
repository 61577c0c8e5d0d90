//! The table of a group's partitions.

use std::cmp::Reverse;

use maud::{Markup, html};
use quorate_client::groups::{DetailedReport, LogEnd, PartitionLag, Report};

use super::cells::{self, Terms};
use crate::{
    pages::search::Search,
    ui::{self, Table, Tone},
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

pub(super) fn table(detailed: &DetailedReport, partitions: &[&PartitionLag], search: &Search<'_>) -> Markup {
    let terms = Terms::of(detailed.is_share());
    let titles = ["Topic", "#Partition", "Client id", terms.column, "#Log end offset", "#Lag"];
    let mut table = Table::new("Partitions", &titles);
    for partition in partitions {
        let owner = owners(&detailed.report, partition);
        let end = match partition.log_end {
            LogEnd::Offset(end) => html! { (ui::number(end)) },
            LogEnd::NoLeader => ui::badge(Tone::Danger, "no leader"),
            LogEnd::Deleted => ui::badge(Tone::Neutral, "topic deleted"),
        };
        let absent = if detailed.is_unavailable(partition) { terms.unavailable } else { terms.absent };
        let (topic, committed) = (cells::topic(&partition.topic), cells::offset(partition.committed, absent));
        table.row(&[
            &topic,
            &partition.index,
            &owner,
            &committed,
            &end,
            &lag(partition, detailed.lag(partition)),
        ]);
    }
    table.or(search.empty(
        "No partitions",
        "The group has no offset and no assignment in a topic that you may describe.",
    ))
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
