//! Writes the state of mirrors in the draft of the next image, also for the commands of topics and partitions.

use std::sync::Arc;

use quorate_consensus::ids::{PartitionId, TopicId};

use super::outcome::Rejection;
use crate::{
    image::Image,
    mirror::{Fence, Halt, Leftover, Mirror, MirrorError, MirrorState, MirroredPartition, MirroredTopic},
    version,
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

/// Keeps a mirror from copying promoted topics again, whichever patterns it gets later. An error changes nothing.
pub(super) fn depart(draft: &mut Image, name: &str, topics: &[Arc<str>]) -> Result<(), Rejection> {
    if !version::has_mirror_version(draft) {
        return exclude(draft, name, topics);
    }
    let Some(mut spec) = draft.mirrors.mirrors.get(name).map(|mirror| mirror.spec.clone()) else {
        return Ok(());
    };
    spec.departed_topics.extend(topics.iter().map(ToString::to_string));
    spec.departed_topics.sort_unstable();
    spec.departed_topics.dedup();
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
    let exclude = if mirrored.state() == MirrorState::Returned { exclude } else { depart };
    record_leftover(draft, id);
    // A full list of patterns does not prevent the deletion.
    exclude(draft, &mirror, &[name]).or(Ok(()))
}

/// Keeps the record of the changes in the source for a topic that leaves its mirror.
pub(super) fn record_leftover(draft: &mut Image, id: TopicId) {
    let found = draft.topics.get(&id).cloned().zip(draft.mirrors.topics.get(&id).cloned());
    let Some((topic, mirrored)) = found.filter(|_| version::has_mirror_version(draft)) else { return };
    edit_leftover(draft, &mirrored.mirror, &topic.name, |leftover| {
        leftover.fence = mirrored.fence.unwrap_or(leftover.fence);
        // The values of an earlier topic of this name are the original ones.
        for (key, value) in mirrored.return_record.iter().flat_map(|record| &record.saved_configs) {
            leftover.saved_configs.entry(key.clone()).or_insert_with(|| value.clone());
        }
    });
}

/// Gives a topic that joins a mirror the fence that an earlier one of its name has left in the source.
pub(super) fn inherit_fence(draft: &mut Image, mirror: &str, id: TopicId) {
    let Some(name) = draft.topics.get(&id).map(|topic| topic.name.clone()) else { return };
    let mut fence = Fence::default();
    edit_leftover(draft, mirror, &name, |leftover| fence = std::mem::take(&mut leftover.fence));
    if fence != Fence::default() {
        topic_mut(draft, id).fence = Some(fence);
    }
}

fn edit_leftover(draft: &mut Image, mirror: &str, topic: &str, edit: impl FnOnce(&mut Leftover)) {
    edit_mirror(draft, mirror, |mirror| {
        let mut leftover = mirror.leftovers.remove(topic).unwrap_or_default();
        edit(&mut leftover);
        if leftover != Leftover::default() {
            mirror.leftovers.insert(topic.to_owned(), leftover);
        }
    });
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
