//! Undoes the changes in the source that remain of topics which were deleted here, or removed from the mirror.

use std::collections::BTreeMap;

use quorate_metadata::mirror::{
    Leftover,
    action::{MirrorAction, TopicNames},
    matches_any,
};

use super::{fence, session::Session, source, status::MirrorStatus, topic_configs, wording::topics_named};
use crate::{Error, cluster::ClusterClient};

/// The names of one request, which has at most 1 MiB.
const NAMES_PER_REQUEST: usize = 3000;

pub(super) struct Leftovers(BTreeMap<String, Leftover>);

impl Leftovers {
    /// No pattern selects none: the applications of a topic that has left the mirror may still use this cluster.
    pub(super) fn matching(status: &MirrorStatus, patterns: &[String]) -> Self {
        let mut leftovers = status.leftovers.clone();
        leftovers.retain(|name, _| matches_any(patterns, name));
        Self(leftovers)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes the changes of [`Leftovers::undo`].
    pub(super) fn describe(&self) -> Option<String> {
        (!self.is_empty()).then(|| {
            format!(
                "remove the fence and the temporary configs that remain on {}",
                topics_named(self.0.keys())
            )
        })
    }

    pub(super) async fn undo(
        &self,
        session: &mut Session<'_>,
        source: &mut ClusterClient,
    ) -> Result<(), Error> {
        let existing =
            source::with_retries(source, async |source| source.existing_topics(self.0.keys()).await).await?;
        let saved = existing
            .iter()
            .filter_map(|topic| Some((topic.name.as_str(), &self.0.get(&topic.name)?.saved_configs)));
        topic_configs::alter(source, &Vec::from_iter(saved)).await?;
        let acls = self.0.iter().flat_map(|(name, leftover)| fence::acls(name, leftover.fence));
        fence::delete(source, acls.collect()).await.map_err(source::attributed)?;
        for names in Vec::from_iter(self.0.keys().cloned()).chunks(NAMES_PER_REQUEST) {
            session.try_alter(MirrorAction::ForgetLeftovers(TopicNames::new(names.to_vec()))).await?;
        }
        Ok(())
    }
}
