//! Topics and partitions that begin to follow the source.

use std::sync::Arc;

use quorate_consensus::ids::{PartitionId, TopicId};

use super::{
    Outcome, edit_partition, find_topic, inherit_fence, member, options, partition_ids, renew, states,
    topic_mut,
};
use crate::{
    apply::{Rejection, cluster, topics},
    command::{ConfigTarget, Id, SetConfigs, uuid},
    image::Image,
    mirror::{
        MirrorError, MirrorSpec, MirrorState, MirroredPartition, MirroredTopic,
        command::{CreateCopy, Follow, Original, UpdateCopy},
        epoch_above,
    },
    version::{self, MetadataVersion},
};

/// A broker that has missed more resyncs of a topic deletes its log instead of keeping it.
const REPLACED_MAX: usize = 16;

pub(super) fn create(draft: &mut Image, spec: &MirrorSpec, change: CreateCopy, now_ms: i64) -> Outcome {
    let CreateCopy { topic, original, replaces } = change;
    let id = TopicId(uuid(topic.topic));
    let present =
        draft.names.get(topic.name.as_str()).and_then(|id| Some((*id, draft.mirrors.topics.get(id)?)));
    let is_repeated = |(present, mirrored): (TopicId, &Arc<MirroredTopic>)| {
        present == id || replaces.is_some_and(|old| mirrored.replaced.contains(&old))
    };
    if present.is_some_and(is_repeated) {
        return Ok(());
    }
    let (earlier, epoch_min) = match replaces {
        Some(old) => replace(draft, &spec.name, old)?,
        None if spec.selects_topic(&topic.name) => (MirroredTopic::default(), 0),
        None => return Err(MirrorError::Outdated.into()),
    };
    if draft.mirrors.taken_ids.contains(&id) {
        return Err(MirrorError::Outdated.into());
    }
    topics::create(draft, topic)?;
    if original.id == Some(id.0.into()) {
        Arc::make_mut(&mut draft.mirrors).taken_ids.insert(id);
    }
    *topic_mut(draft, id) =
        MirroredTopic { mirror: spec.name.clone(), source_id: original.id, since_ms: now_ms, ..earlier };
    topic_mut(draft, id).since_index = draft.index.0;
    topic_mut(draft, id).copied_configs.clone_from(&original.configs);
    inherit_fence(draft, &spec.name, id);
    options::record(draft, &spec.name, vec![id]);
    raise_epochs(draft, (id, 0), &original, epoch_min)
}

/// Deletes a halted copy. Returns the state that its successor inherits, and a leader epoch above its own: clients ignore
/// metadata with a lower one.
fn replace(draft: &mut Image, name: &str, old: Id) -> Result<(MirroredTopic, i32), Rejection> {
    let (topic, mirrored) = member(draft, name, Some(old))?;
    states::check_resync(&topic, &mirrored)?;
    if mirrored.partitions.values().all(|partition| partition.halt.is_none()) {
        return Err(MirrorError::NotHalted(topic.name.clone()).into());
    }
    topics::remove(draft, topic.id)?;
    let forgotten = (mirrored.replaced.len() + 1).saturating_sub(REPLACED_MAX);
    let replaced = mirrored.replaced.iter().copied().skip(forgotten).chain([old]).collect();
    let epoch = topic.partitions.iter().map(|partition| partition.leader_epoch.0).max().unwrap_or(0);
    let inherited = MirroredTopic {
        fence: mirrored.fence,
        options: mirrored.options,
        replaced,
        ..MirroredTopic::default()
    };
    Ok((inherited, epoch.checked_add(1).ok_or(Rejection::Exhausted)?))
}

pub(super) fn update(draft: &mut Image, name: &str, change: UpdateCopy) -> Outcome {
    let UpdateCopy { added, original, configs } = change;
    let (topic, mirrored) = member(draft, name, added.topic)?;
    if !mirrored.follows(original.id) {
        return Err(MirrorError::Outdated.into());
    }
    let count = usize::try_from(added.first).unwrap_or(0) + added.partitions.len();
    if topic.partitions.len() < count {
        topics::append(draft, &added)?;
        raise_epochs(draft, (topic.id, added.first), &original, 0)?;
    }
    if original.configs.is_some() {
        topic_mut(draft, topic.id).copied_configs = original.configs;
    }
    if !configs.is_empty() {
        let target = added.topic.map(ConfigTarget::Topic);
        cluster::set_configs(draft, SetConfigs { target, changes: configs })?;
    }
    Ok(())
}

pub(super) fn follow(draft: &mut Image, name: &str, change: &Follow, now_ms: i64) -> Outcome {
    let topic = find_topic(draft, Some(change.topic))?;
    match states::join(draft, name, &topic)? {
        MirrorState::Mirroring => return Ok(()),
        MirrorState::Promoted | MirrorState::Returned => {}
        from => return Err(states::refused(&topic, name, from, MirrorState::Mirroring)),
    }
    topic_mut(draft, topic.id).since_index = draft.index.0;
    options::record(draft, name, vec![topic.id]);
    let keeps_return = version::has_mirror_version(draft);
    let mirrored = topic_mut(draft, topic.id);
    mirrored.set_state(MirrorState::Mirroring);
    // With the earlier id, the partitions halt if the source has created the topic again.
    mirrored.source_id = mirrored.source_id.or(change.original.id);
    mirrored.since_ms = now_ms;
    mirrored.had_records = true;
    mirrored.return_record.take_if(|record| !(record.is_complete && keeps_return));
    mirrored.promoted_groups.clear();
    mirrored.partitions.retain(|_, partition| {
        let MirroredPartition { truncation, truncated_epochs, .. } = std::mem::take(partition);
        *partition = MirroredPartition { truncation, truncated_epochs, ..MirroredPartition::default() };
        partition.truncation.is_some()
    });
    raise_epochs(draft, (topic.id, 0), &change.original, 0)?;
    if version::of(draft) >= MetadataVersion::ShareGroups {
        for id in partition_ids(&topic) {
            let epoch = draft.partition(id).ok_or(Rejection::UnknownTopic)?.leader_epoch;
            edit_partition(draft, id, |partition| partition.since_epoch = epoch.0);
        }
    }
    Ok(())
}

/// Raises the leader epochs of the partitions from `first` on above those of the source, and at least to `epoch_min`.
fn raise_epochs(
    draft: &mut Image,
    (id, first): (TopicId, i32),
    original: &Original,
    epoch_min: i32,
) -> Outcome {
    let partitions = partition_ids(&*find_topic(draft, Some(id.0.into()))?);
    let source_epochs = original.leader_epochs.iter().copied().chain(std::iter::repeat(0));
    let is_new = |(partition, _): &(PartitionId, i32)| partition.index >= first;
    for (partition, source_epoch) in partitions.zip(source_epochs).filter(is_new) {
        renew(draft, partition, epoch_above(source_epoch)?.max(epoch_min))?;
    }
    Ok(())
}
