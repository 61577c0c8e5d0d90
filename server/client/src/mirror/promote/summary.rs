//! The report of a promotion: the ends and the offsets of both clusters.

use std::collections::BTreeMap;

use super::proof::Observation;
use crate::{
    Error,
    cluster::endpoint,
    groups::Position,
    mirror::{
        comparison::Difference,
        offset_tables::{offset_of, show_ends, show_offsets},
        operator::StepResult,
        session::Session,
        status::{TopicStatus, partitions},
        wording::{counted, extent, skipped, some_of},
    },
};

pub(super) struct Summary {
    pub(super) topics: Vec<TopicStatus>,
    pub(super) source: Observation,
    /// The groups of this cluster.
    pub(super) groups: BTreeMap<String, Position>,
    /// The groups that keep their own offsets.
    pub(super) moved: Vec<String>,
    /// The result of the last comparison.
    pub(super) differences: Vec<Difference>,
}

impl Summary {
    pub(super) fn show(&self, session: &mut Session<'_>, is_fenced: bool) {
        let ends = partitions(&self.topics).map(|(topic, partition)| {
            let key = (topic.name.clone(), partition.index);
            let theirs = self.source.ends.get(&key).copied().unwrap_or(-1);
            (key, theirs, partition.progress.as_ref().map_or(-1, |led| led.high_watermark))
        });
        show_ends(session, ends);
        let offsets = self.source.groups.iter().flat_map(|(name, group)| {
            group
                .offsets
                .iter()
                .map(move |(key, theirs)| (name, key, *theirs, offset_of(&self.groups, name, key)))
        });
        show_offsets(session, offsets);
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
    session.show_table(["PARTITION", "END AT THE PROMOTION"], rows);
}

pub(super) async fn show_address(session: &mut Session<'_>) -> Result<(), Error> {
    let brokers = session.brokers_metadata().await?.brokers;
    let addresses = Vec::from_iter(brokers.iter().map(|broker| endpoint(&broker.host, broker.port)));
    session.operator.record(StepResult::BootstrapServers(&addresses));
    session.operator.show(&format!("Start the applications with bootstrap.servers={}", addresses.join(",")));
    Ok(())
}
