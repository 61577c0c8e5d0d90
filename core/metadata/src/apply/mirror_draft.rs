//! Writes the state of mirrors in the draft of the next image, also for the commands of topics and partitions.

use std::sync::Arc;

use quorate_consensus::ids::{PartitionId, TopicId};

use super::outcome::Rejection;
use crate::{
    image::Image,
    mirror::{Halt, Mirror, MirrorError, MirrorState, MirroredPartition, MirroredTopic},
};

pub(super) fn edit_mirror(draft: &mut Image, name: &str, edit: impl FnOnce(&mut Mirror)) {
    if let Some(mirror) = Arc::make_mut(&mut draft.mirrors).mirrors.get_mut(name) {
        edit(Arc::make_mut(mirror));
    }
}

/// Returns the state of a topic for a change; the default if it has none.
pub(super) fn topic_mut(draft: &mut Image, id: TopicId) -> &mut MirroredTopic {
    Arc::make_mut(Arc::make_mut(&mut draft.mirrors).topics.entry(id).or_default())
}

pub(super) fn edit_partition(draft: &mut Image, id: PartitionId, edit: impl FnOnce(&mut MirroredPartition)) {
    let partitions = &mut topic_mut(draft, id.topic).partitions;
    let mut partition = partitions.remove(&id.index).unwrap_or_default();
    edit(&mut partition);
    if partition != MirroredPartition::default() {
        partitions.insert(id.index, partition);
    }
}

/// Keeps a mirror from copying these topics again. An error changes nothing.
pub(super) fn exclude(draft: &mut Image, name: &str, topics: &[Arc<str>]) -> Result<(), Rejection> {
    let Some(before) = draft.mirrors.mirrors.get(name).map(|mirror| &mirror.spec) else { return Ok(()) };
    let mut spec = before.clone();
    let selected = topics.iter().filter(|topic| before.selects_topic(topic));
    spec.excluded_topics.extend(selected.map(ToString::to_string));
    spec.check().map_err(MirrorError::InvalidSpec)?;
    edit_mirror(draft, name, |mirror| mirror.spec = spec);
    Ok(())
}

/// Prepares the deletion of a topic by a client.
pub(super) fn before_deletion(draft: &mut Image, id: TopicId) -> Result<(), Rejection> {
    let Some((topic, mirrored)) = draft.topics.get(&id).zip(draft.mirrors.topics.get(&id)) else {
        return Ok(());
    };
    draft.mirrors.check_deletion(topic)?;
    let (name, mirror) = (topic.name.clone(), mirrored.mirror.clone());
    // A full list of patterns does not prevent the deletion.
    exclude(draft, &mirror, &[name]).or(Ok(()))
}

/// Keeps an earlier halt.
pub(super) fn halt(draft: &mut Image, id: PartitionId, mut halt: Halt) {
    halt.text.truncate(halt.text.floor_char_boundary(Halt::TEXT_BYTES_MAX));
    halt.common_end = halt.common_end.filter(|_| draft.tiered.epoch(id.topic).is_none());
    edit_partition(draft, id, |partition| {
        partition.halt.get_or_insert(halt);
    });
}

/// Makes the resync of a tiered copy replace the topic, because a manifest is never truncated.
pub(super) fn forget_common_ends(draft: &mut Image, id: TopicId) {
    if draft.mirrors.topics.contains_key(&id) {
        let halts =
            topic_mut(draft, id).partitions.values_mut().filter_map(|partition| partition.halt.as_mut());
        halts.for_each(|halt| halt.common_end = None);
    }
}

/// Halts a partition of a copy that was adopted after a loss of metadata.
pub(super) fn halt_adopted(draft: &mut Image, id: PartitionId) {
    if draft.mirrors.state(id.topic).is_some_and(MirrorState::is_copy) {
        halt(draft, id, Halt::after_loss());
    }
}

/// Clears the truncation of a partition whose leader has recovered.
pub(super) fn end_truncation(draft: &mut Image, id: PartitionId) {
    if draft.mirrors.partition(id).is_some_and(|partition| partition.truncate_to.is_some()) {
        edit_partition(draft, id, |partition| partition.truncate_to = None);
    }
}
