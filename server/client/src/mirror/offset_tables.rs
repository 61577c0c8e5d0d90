//! The tables with which a promotion and a return show the ends and the offsets of both clusters.

use std::collections::BTreeMap;

use super::{operator::StepResult, session::Session, wording::ROWS_MAX};
use crate::{groups::Position, offsets::TopicPartition};

/// An offset in both clusters, with the name by which rows are summed and its own.
type Row = (String, String, i64, i64);

/// Takes each partition with its end in the source, and here.
pub(super) fn show_ends(session: &mut Session<'_>, ends: impl Iterator<Item = (TopicPartition, i64, i64)>) {
    let rows = Vec::from_iter(ends.map(|(partition, theirs, ours)| {
        session.operator.record(StepResult::End { partition: &partition, theirs, ours });
        let (topic, index) = partition;
        (topic.clone(), format!("{topic}-{index}"), theirs, ours)
    }));
    show_rows(session, ["TOPIC", "PARTITION", "END"], &rows);
}

/// Takes each group and partition with the offset in the source, and here.
pub(super) fn show_offsets<'a>(
    session: &mut Session<'_>,
    offsets: impl Iterator<Item = (&'a String, &'a TopicPartition, i64, i64)>,
) {
    let rows = Vec::from_iter(offsets.map(|(group, partition, theirs, ours)| {
        session.operator.record(StepResult::GroupOffset { group, partition, theirs, ours });
        let (topic, index) = partition;
        (group.clone(), format!("{group} {topic}-{index}"), theirs, ours)
    }));
    show_rows(session, ["GROUP", "GROUP AND PARTITION", "OFFSET"], &rows);
}

/// Returns -1 without a commit.
pub(super) fn offset_of(groups: &BTreeMap<String, Position>, group: &str, partition: &TopicPartition) -> i64 {
    groups.get(group).and_then(|group| group.offsets.get(partition)).copied().unwrap_or(-1)
}

/// Shows each row, or sums if there are many. The names are those of a sum, of a row, and of the value.
fn show_rows(session: &mut Session<'_>, [summed, single, value]: [&str; 3], rows: &[Row]) {
    if rows.len() <= ROWS_MAX {
        let rows =
            rows.iter().map(|(_, name, theirs, ours)| [name.clone(), theirs.to_string(), ours.to_string()]);
        return session.show_table([single, &format!("{value} IN THE SOURCE"), "HERE"], rows);
    }
    let sums = rows.chunk_by(|one, next| one.0 == next.0).map(|rows| {
        let sum = |value: fn(&Row) -> i64| {
            rows.iter().map(|row| i128::from(value(row).max(0))).sum::<i128>().to_string()
        };
        [
            rows.first().map(|row| row.0.clone()).unwrap_or_default(),
            rows.len().to_string(),
            sum(|row| row.2),
            sum(|row| row.3),
        ]
    });
    session.show_table([summed, "PARTITIONS", &format!("SUM OF {value}S IN THE SOURCE"), "HERE"], sums);
}
