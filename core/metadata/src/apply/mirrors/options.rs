//! The options that the topics of a mirror keep, whatever later commands set for other topics.

use std::collections::BTreeSet;

use quorate_consensus::ids::TopicId;

use super::{Outcome, edit_mirror, member, topic_mut};
use crate::{
    image::Image,
    mirror::{MirrorError, MirrorSpec, TopicOptions, action::UpdateTopics},
    version,
};

/// Gives those `topics` that have no record the options for a new copy.
pub(super) fn record(draft: &mut Image, name: &str, topics: Vec<TopicId>) {
    for id in topics {
        let is_unrecorded = draft.mirrors.topics.get(&id).is_some_and(|topic| topic.options.is_none());
        let options = (is_unrecorded && version::has_mirror_version(draft)).then(|| draft.mirror_options(id));
        if let Some(options) = options.flatten().map(std::borrow::Cow::into_owned) {
            topic_mut(draft, id).options = Some(intern(draft, name, options));
        }
    }
}

pub(super) fn update(draft: &mut Image, name: &str, change: UpdateTopics) -> Outcome {
    if let Some(options) = &change.options {
        let mut spec = MirrorSpec::new(name);
        spec.set_own_options(options.clone());
        spec.check().map_err(MirrorError::InvalidSpec)?;
    }
    let index = change.options.map(|options| intern(draft, name, options));
    for update in change.topics {
        let id = member(draft, name, update.topic)?.0.id;
        let topic = topic_mut(draft, id);
        topic.options = index.or(topic.options);
        topic.copied_configs = update.copied_configs.or(topic.copied_configs.take());
        if !update.promoted_groups.is_empty() && !topic.state().is_copy() {
            topic.promoted_groups = update.promoted_groups;
        }
    }
    Ok(())
}

/// Returns the index of the options in the mirror's list. New ones replace unused ones.
fn intern(draft: &mut Image, name: &str, options: TopicOptions) -> u32 {
    let known =
        draft.mirrors.mirrors.get(name).map(|mirror| mirror.topic_options.as_slice()).unwrap_or_default();
    if let Some((index, _)) = (0..).zip(known).find(|(_, known)| **known == options) {
        return index;
    }
    let used = BTreeSet::from_iter(draft.mirrors.topics_of(name).filter_map(|(_, topic)| topic.options));
    let index = (0..u32::MAX).find(|index| !used.contains(index)).unwrap_or_default();
    edit_mirror(draft, name, |mirror| match mirror.topic_options.get_mut(index as usize) {
        Some(unused) => *unused = options,
        None => mirror.topic_options.push(options),
    });
    index
}
