//! The command for tiered storage.

use std::sync::Arc;

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionEpoch};
use uuid::Uuid;

use super::{
    outcome::{CommandOutput, Rejection},
    topics,
};
use crate::{
    command::AlterTiered,
    image::{Image, Nodes, Partition},
    restore::EPOCH_GAP,
    settings,
    tiered::{BucketClaim, PendingRestore, RestoreTopic, TieredAction, TieredMetadata, TieredTopic},
    version::{self, MetadataVersion},
};

pub(super) fn alter(draft: &mut Image, command: AlterTiered) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::TieredStorage)?;
    let is_paused = settings::is_cleanup_paused(draft);
    let state = Arc::make_mut(&mut draft.tiered);
    match command.action.ok_or(Rejection::Malformed("unknown change of tiered storage"))? {
        TieredAction::ClaimBucket(id) => claim(state, id.into())?,
        TieredAction::ConfirmBucket(id) => match &mut state.bucket {
            Some(claim) if claim.id == Uuid::from(id) => claim.is_confirmed = true,
            _ => return Err(Rejection::Malformed("only the current claim of a bucket is confirmed")),
        },
        TieredAction::DateRetired(now_ms) => {
            for (key, mut prefix) in
                state.retired.clone().into_iter().filter(|(_, one)| one.since_ms.is_none())
            {
                Arc::make_mut(&mut prefix).since_ms = Some(now_ms);
                state.retired.insert(key, prefix);
            }
        }
        // A prefix without a time was restored and deleted again since the controller's decision.
        TieredAction::BeginRemoval(prefix) => match state.retired.get_mut(&prefix.key()) {
            Some(retired) if retired.since_ms.is_some() && !is_paused => {
                Arc::make_mut(retired).is_removing = true
            }
            _ => {
                return Err(Rejection::Malformed("only a retired prefix is removed, and not during a pause"));
            }
        },
        TieredAction::EndRemoval(prefix) => {
            if state.retired.get(&prefix.key()).is_some_and(|retired| retired.is_removing) {
                state.retired.remove(&prefix.key());
            }
        }
        TieredAction::RestoreTopic(command) => restore(draft, &command)?,
        TieredAction::FinishRestore(id) => {
            let pending = std::mem::take(&mut state.restores).into_iter();
            state.restores = pending.filter(|(_, restore)| restore.id != Uuid::from(id)).collect();
        }
    }
    Ok(CommandOutput::Done)
}

fn claim(state: &mut TieredMetadata, id: Uuid) -> Result<(), Rejection> {
    match state.bucket {
        Some(claim) if claim.id == id => Ok(()),
        _ if state.is_bound() => Err(Rejection::Malformed("a bucket with topics is not replaced")),
        _ => {
            state.bucket = Some(BucketClaim { id, is_confirmed: false });
            Ok(())
        }
    }
}

fn restore(draft: &mut Image, command: &RestoreTopic) -> Result<(), Rejection> {
    let key @ (id, tiered_epoch) = command.prefix.key();
    let retired = draft.tiered.retired.get(&key).filter(|retired| retired.is_restorable());
    let deleted = retired.and_then(|retired| retired.deleted.clone()).ok_or(Rejection::UnknownTopic)?;
    let count = command.partitions.len();
    if usize::try_from(deleted.partitions) != Ok(count) || command.ends.len() != count {
        return Err(Rejection::Malformed("a restored topic has all its partitions"));
    }
    let mut topic = topics::new_topic(draft, id, &command.name, &command.partitions, &[])?;
    topic.configs = deleted.configs;
    // Clients and stopped brokers may remember the epochs of the deleted topic.
    let epoch =
        deleted.epoch.0.max(command.leader_epoch).checked_add(EPOCH_GAP).ok_or(Rejection::Exhausted)?;
    for (index, assignment) in (0..).zip(&command.partitions) {
        let Partition { leader, replicas, .. } = topics::partition(draft, index, assignment)?;
        topic.partitions.push(Partition {
            leader,
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            recovering: true,
            replicas,
            isr: Nodes::from_slice(&[leader]),
            consistent: Nodes::from_slice(&[leader]),
            ..Partition::default()
        });
    }
    draft.names.insert(topic.name.clone(), id);
    draft.topics.insert(id, Arc::new(topic));
    let state = Arc::make_mut(&mut draft.tiered);
    state.retired.remove(&key);
    state.topics.insert(id, TieredTopic { epoch: tiered_epoch, is_enabled: true });
    let ends = command.ends.iter().copied().map(Offset).collect();
    state.restores.insert(id, PendingRestore { id: command.restore.into(), ends });
    Ok(())
}
