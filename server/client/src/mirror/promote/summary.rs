//! The report of a promotion: the ends and the offsets of both clusters.

use std::collections::BTreeMap;

use super::proof::Observation;
use crate::{
    cluster::{endpoint, topics_request},
    groups::Position,
    mirror::{
        session::Session,
        status::{PartitionStatus, TopicStatus},
        wording::{ROWS_MAX, counted, extent, short_table, skipped, some_of},
    },
};

pub(super) struct Summary {
    pub(super) topics: Vec<TopicStatus>,
    pub(super) source: Observation,
    /// The groups of this cluster.
    pub(super) groups: BTreeMap<String, Position>,
    /// The groups that keep their own offsets.
    pub(super) moved: Vec<String>,
}

/// An offset in both clusters, with the name by which rows are summed and its own.
type Row = (String, String, i64, i64);

impl Summary {
    pub(super) fn show(&self, session: &mut Session<'_>, is_fenced: bool) {
        let ends = partitions(&self.topics).map(|(topic, partition)| {
            let theirs = self.source.ends.get(&(topic.name.clone(), partition.index)).copied().unwrap_or(-1);
            let ours = partition.progress.as_ref().map_or(-1, |led| led.high_watermark);
            (topic.name.clone(), format!("{}-{}", topic.name, partition.index), theirs, ours)
        });
        show_rows(session, ["TOPIC", "PARTITION", "END"], &Vec::from_iter(ends));
        let offsets = self.source.groups.iter().flat_map(|(name, group)| {
            group.offsets.iter().map(move |(key, theirs)| {
                let ours =
                    self.groups.get(name).and_then(|group| group.offsets.get(key)).copied().unwrap_or(-1);
                (name.clone(), format!("{name} {}-{}", key.0, key.1), *theirs, ours)
            })
        });
        show_rows(session, ["GROUP", "GROUP AND PARTITION", "OFFSET"], &Vec::from_iter(offsets));
        if !self.moved.is_empty() {
            let groups = some_of(&self.moved);
            session.operator.warn(&format!(
                "these groups have members or commits here, and keep their own offsets: {groups}"
            ));
        }
        skipped(&self.topics).iter().for_each(|skipped| session.operator.warn(skipped));
        let (extent, groups) = (extent(&self.topics), counted(self.source.groups.len(), "group"));
        let fence = if is_fenced {
            "stays fenced"
        } else {
            "is not fenced: records that are written to it now are not copied"
        };
        session.operator.show(&format!("promoted {extent} and {groups}; the source {fence}"));
    }
}

/// Shows the ends that an earlier promotion has recorded.
pub(super) fn show_promoted(session: &mut Session<'_>, topics: &[TopicStatus]) {
    let rows = partitions(topics).filter_map(|(topic, partition)| {
        Some([format!("{}-{}", topic.name, partition.index), partition.mirrored.promotion?.end.to_string()])
    });
    let rows = Vec::from_iter(rows);
    if !rows.is_empty() {
        session.show_lines(&short_table(["PARTITION", "END AT THE PROMOTION"], &rows));
    }
}

pub(super) async fn show_address(session: &mut Session<'_>) -> Result<(), String> {
    let request = topics_request(Some(Vec::new()));
    let brokers =
        Box::pin(session.cluster.retry(async |cluster| cluster.send(&request).await)).await?.brokers;
    let addresses =
        Vec::from_iter(brokers.iter().map(|broker| endpoint(&broker.host, broker.port))).join(",");
    session.operator.show(&format!("Start the applications with bootstrap.servers={addresses}"));
    Ok(())
}

fn partitions(topics: &[TopicStatus]) -> impl Iterator<Item = (&TopicStatus, &PartitionStatus)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

/// Shows each row, or sums if there are many. The names are those of a sum, of a row, and of the value.
fn show_rows(session: &mut Session<'_>, [summed, single, value]: [&str; 3], rows: &[Row]) {
    if rows.len() <= ROWS_MAX {
        let rows = Vec::from_iter(
            rows.iter().map(|(_, name, theirs, ours)| [name.clone(), theirs.to_string(), ours.to_string()]),
        );
        if !rows.is_empty() {
            session.show_lines(&short_table([single, &format!("{value} IN THE SOURCE"), "HERE"], &rows));
        }
        return;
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
    let header = [summed, "PARTITIONS", &format!("SUM OF {value}S IN THE SOURCE"), "HERE"];
    session.show_lines(&short_table(header, &Vec::from_iter(sums)));
}
