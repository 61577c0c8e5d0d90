//! Selects the topics of a return.

use std::{collections::BTreeSet, slice};

use quorate_metadata::{
    internal_topics::is_internal,
    mirror::{MirrorState, matches_any},
};

use super::side::Offsets;
use crate::{
    Error,
    cluster::TopicDescription,
    mirror::{
        Session,
        comparison::Difference,
        difference_kind::DifferenceKind,
        selection::in_states,
        status::{self, MirrorStatus, TopicStatus, partitions},
        wording::named,
    },
};

#[derive(Default)]
pub(super) struct Selection {
    /// Promoted topics, and those of a return that has not completed.
    pub(super) topics: Vec<TopicStatus>,
    /// Ordinary topics, which join the mirror.
    pub(super) joining: Vec<TopicDescription>,
    /// At most the removal of their fences remains.
    pub(super) completed: Vec<TopicStatus>,
    /// The names of the other ordinary topics.
    ordinary: Vec<String>,
}

impl Selection {
    /// Without patterns, selects the topics of the mirror. Warns of copies.
    pub(super) async fn new(
        session: &mut Session<'_>,
        status: &MirrorStatus,
        patterns: &[String],
    ) -> Result<Self, Error> {
        let listed = session.cluster.with_retries(async |cluster| {
            Ok((status::describe(cluster, None).await?, cluster.topics(None, false).await?))
        });
        let (mirrors, mut ordinary) = Box::pin(listed).await?;
        let mirrored = BTreeSet::from_iter(
            mirrors.iter().chain([status]).flat_map(|mirror| &mirror.topics).map(|topic| &topic.name),
        );
        ordinary.retain(|topic| !is_internal(&topic.name) && !mirrored.contains(&topic.name));
        let (joining, staying): (Vec<_>, Vec<_>) =
            ordinary.into_iter().partition(|topic| matches_any(patterns, &topic.name));
        let copies = in_states(status, patterns, MirrorState::is_copy);
        let promoted = in_states(status, patterns, |state| !state.is_copy());
        let (completed, topics) = promoted.into_iter().partition(is_completed);
        let ordinary = staying.into_iter().map(|topic| topic.name).collect();
        let selection = Self { topics, joining, completed, ordinary };

        let mut found = selection.names();
        found.extend(selection.completed.iter().map(|topic| topic.name.clone()));
        let is_found = |pattern| found.iter().any(|name| matches_any(slice::from_ref(pattern), name));
        if let Some(pattern) = patterns.iter().find(|pattern| !is_found(pattern)) {
            return Err(format!(
                "no promoted or ordinary topic matches '{pattern}': see {}",
                session.command("status", "")
            )
            .into());
        }
        if found.is_empty() {
            return Err(format!(
                "mirror '{}' has no promoted topic, so its source lacks nothing",
                session.name
            )
            .into());
        }
        if !copies.is_empty() {
            session
                .operator
                .warn(&format!("not promoted, so there is nothing to return: {}", named(&copies)));
        }
        Ok(selection)
    }

    pub(super) fn of(topics: Vec<TopicStatus>) -> Self {
        Self { topics, ..Self::default() }
    }

    /// Returns the topics whose applications cannot use the source afterwards.
    pub(super) fn staying(&self, status: &MirrorStatus) -> Vec<Difference> {
        let returning = self.names();
        let promoted =
            status.topics.iter().filter(|topic| topic.state.is_writable()).map(|topic| &topic.name);
        let fenced =
            status.leftovers.iter().filter(|(_, leftover)| leftover.fence.denies_write).map(|(name, _)| name);
        let groups: [(Vec<_>, _); 3] = [
            (promoted.collect(), "the applications stay here"),
            (self.ordinary.iter().collect(), "not in the mirror, and returned only if --topics has a match"),
            (
                fenced.collect(),
                "the source keeps a fence, which 'quorate mirror promote --abort --topics' removes",
            ),
        ];
        let all =
            groups.into_iter().flat_map(|(names, text)| names.into_iter().map(move |name| (name, text)));
        let others = all.filter(|(name, _)| returning.binary_search(name).is_err());
        others
            .map(|(name, text)| Difference::new(DifferenceKind::Topics, name, false, text.to_owned()))
            .collect()
    }

    /// The sorted names of the topics that are copied.
    pub(super) fn names(&self) -> Vec<String> {
        let joining = self.joining.iter().map(|topic| &topic.name);
        let names = BTreeSet::from_iter(self.topics.iter().map(|topic| &topic.name).chain(joining));
        names.into_iter().cloned().collect()
    }

    pub(super) fn promotion_ends(&self) -> Offsets {
        let ends = partitions(&self.topics).filter_map(|(topic, partition)| {
            Some(((topic.name.clone(), partition.index), partition.mirrored.promotion?.end))
        });
        ends.collect()
    }
}

pub(super) fn is_completed(topic: &TopicStatus) -> bool {
    topic.state == MirrorState::Returned
        && topic.return_record.as_ref().is_some_and(|record| record.is_complete)
}
