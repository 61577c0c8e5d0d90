//! The table of a group's partitions.

use std::cmp::Reverse;

use maud::{Markup, html};
use quorate_client::groups::{LogEnd, Member, PartitionLag, Report};

use super::cells;
use crate::{
    pages::search::Search,
    ui::{self, Table, Tone},
};

pub(super) fn find<'a>(report: &'a Report, search: &Search<'_>, is_by_lag: bool) -> Vec<&'a PartitionLag> {
    let mut found: Vec<_> =
        report.partitions.iter().filter(|partition| search.matches(&partition.topic)).collect();
    if is_by_lag {
        sort_by_lag(&mut found);
    }
    found
}

/// The largest lag comes first, and unknown ones last.
pub(super) fn sort_by_lag(partitions: &mut [&PartitionLag]) {
    partitions.sort_by_key(|partition| Reverse(partition.lag()));
}

pub(super) fn table(report: &Report, partitions: &[&PartitionLag], search: &Search<'_>) -> Markup {
    let titles = ["Topic", "#Partition", "Client id", "#Committed offset", "#Log end offset", "#Lag"];
    let mut table = Table::new("Partitions", &titles);
    for partition in partitions {
        let owner = owner(report, partition).map_or_else(ui::absent, |member| ui::text(&member.client_id));
        let end = match partition.log_end {
            LogEnd::Offset(end) => html! { (ui::number(end)) },
            LogEnd::NoLeader => ui::badge(Tone::Danger, "no leader"),
            LogEnd::Deleted => ui::badge(Tone::Neutral, "topic deleted"),
        };
        let (topic, committed) = (cells::topic(&partition.topic), cells::committed(partition.committed));
        table.row(&[&topic, &partition.index, &owner, &committed, &end, &lag(partition)]);
    }
    table.or(search.empty(
        "No partitions",
        "The group has no offset and no assignment in a topic that you may describe.",
    ))
}

fn owner<'a>(report: &'a Report, partition: &PartitionLag) -> Option<&'a Member> {
    report.group.as_ref()?.members.iter().find(|member| {
        let assigned = member.assignment.as_ref().and_then(|topics| topics.get(&partition.topic));
        assigned.is_some_and(|indexes| indexes.contains(&partition.index))
    })
}

/// A lag links to the records that the group reads next.
fn lag(partition: &PartitionLag) -> Markup {
    match partition.lag().zip(partition.committed) {
        None => ui::muted("unknown"),
        Some((0, committed)) if partition.log_end == LogEnd::Offset(committed) => html! { "0" },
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
            lag(&PartitionLag { topic: "t".to_owned(), index: 0, committed, log_end: LogEnd::Offset(7) }).0
        });
        assert_eq!(at_end, "0");
        assert!(beyond.contains("beyond the log end"), "{beyond}");
    }
}
