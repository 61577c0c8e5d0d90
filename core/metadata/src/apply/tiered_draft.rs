//! Writes the state of tiered storage for the commands of topics and configs.

use std::sync::Arc;

use quorate_consensus::ids::{LeaderEpoch, TopicId};

use super::{mirror_draft, outcome::Rejection};
use crate::{
    configs::keys::topic::REMOTE_STORAGE_ENABLE,
    image::{Image, Topic},
    tiered::{self, DeletedTopic, RetiredPrefix, TieredTopic},
    version::{self, MetadataVersion},
};

/// Limits the memory of prefixes that stay because the bucket is down.
const RETIRED_MAX: usize = 100_000;

/// Begins or ends the tiering of a topic whose configs may have changed.
pub(super) fn follow_configs(draft: &mut Image, id: TopicId) -> Result<(), Rejection> {
    let Some(topic) = draft.topics.get(&id).cloned() else { return Ok(()) };
    match (tiered::is_requested(&topic.name, &topic.configs), draft.tiered.epoch(id)) {
        // Earlier releases would store the config, and not tier the topic.
        (true, None) if version::of(draft) >= MetadataVersion::TieredStorage => enable(draft, id),
        (false, Some(epoch)) => {
            let state = Arc::make_mut(&mut draft.tiered);
            state.topics.insert(id, TieredTopic { epoch, is_enabled: false });
            let retired = RetiredPrefix { name: topic.name.clone(), ..RetiredPrefix::default() };
            state.retired.insert((id, epoch), Arc::new(retired));
            Ok(())
        }
        _ => Ok(()),
    }
}

fn enable(draft: &mut Image, id: TopicId) -> Result<(), Rejection> {
    let state = Arc::make_mut(&mut draft.tiered);
    if state.retired.len() >= RETIRED_MAX {
        return Err(Rejection::Limit { max: RETIRED_MAX, unit: "deleted topics in the bucket" });
    }
    let epoch = state.last_epoch(id).checked_add(1).ok_or(Rejection::Exhausted)?;
    state.topics.insert(id, TieredTopic { epoch, is_enabled: true });
    mirror_draft::forget_common_ends(draft, id);
    Ok(())
}

/// Returns the prefix of a deleted topic to that topic, which is being adopted: lost entries may have restored it. The result is
/// the highest leader epoch before the deletion.
pub(super) fn resume(draft: &mut Image, topic: &mut Topic) -> Option<LeaderEpoch> {
    let found = draft.tiered.last_restorable(topic.id).filter(|_| version::has_mirror_version(draft));
    let (epoch, leader_epoch) = found.map(|(epoch, deleted)| (epoch, deleted.epoch))?;
    Arc::make_mut(&mut topic.configs).insert(REMOTE_STORAGE_ENABLE.name.to_owned(), true.to_string());
    let state = Arc::make_mut(&mut draft.tiered);
    state.retired.remove(&(topic.id, epoch));
    state.topics.insert(topic.id, TieredTopic { epoch, is_enabled: true });
    Some(leader_epoch)
}

/// Keeps what a restore needs of a topic that is deleted.
pub(super) fn retire(draft: &mut Image, topic: &Topic) {
    if !draft.tiered.topics.contains_key(&topic.id) && !draft.tiered.restores.contains_key(&topic.id) {
        return;
    }
    let state = Arc::make_mut(&mut draft.tiered);
    state.restores.remove(&topic.id);
    let Some(tiered) = state.topics.remove(&topic.id).filter(|tiered| tiered.is_enabled) else { return };
    let epochs = topic.partitions.iter().map(|one| one.leader_epoch.0.max(one.partition_epoch.0));
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let deleted = DeletedTopic {
        configs: topic.configs.clone(),
        partitions: count(topic.partitions.len()),
        replication_factor: count(topic.partition(0).map_or(1, |first| first.replication_factor())),
        epoch: LeaderEpoch(epochs.max().unwrap_or(0)),
    };
    let retired =
        RetiredPrefix { name: topic.name.clone(), deleted: Some(deleted), ..RetiredPrefix::default() };
    state.retired.insert((topic.id, tiered.epoch), Arc::new(retired));
}
