//! The events of mirrored partitions, and the end of their halts.

use quorate_consensus::ids::{PartitionId, TopicId};

use super::{Outcome, edit_partition, halt, member, renew, states};
use crate::{
    apply::{Rejection, draft::store},
    command::uuid,
    election,
    image::{Image, Topic},
    mirror::{
        Halt, HaltReason, MirrorError, Truncation,
        action::Resume,
        epoch_above,
        events::{EVENTS_MAX, MirrorEvent, PartitionEvents},
    },
    version::{self, MetadataVersion},
};

pub(super) fn report(draft: &mut Image, change: PartitionEvents) -> Outcome {
    if change.events.len() > EVENTS_MAX {
        return Err(Rejection::Limit { max: EVENTS_MAX, unit: "events of mirrored partitions" });
    }
    // An event that raises the leader epoch does not outdate the others of its entry.
    let current: Vec<_> = change.events.into_iter().filter(|event| event.is_current(draft)).collect();
    for event in current {
        let id = event.partition();
        match event.event {
            Some(MirrorEvent::Halted(found)) => halt(draft, id, found),
            // The source has derived its epoch from this one. Each would raise its own above the other's until none is left.
            Some(MirrorEvent::SourceEpoch(source)) if epoch_above(event.leader_epoch) == Ok(source) => {
                let text = "the source copies this topic from this cluster, so that neither accepts writes";
                halt(draft, id, Halt::new(HaltReason::Circular, text, None));
            }
            Some(MirrorEvent::SourceEpoch(source)) => match epoch_above(source) {
                Ok(epoch) if draft.partition(id).is_some_and(|now| now.leader_epoch.0 >= epoch) => {}
                Ok(epoch) => renew(draft, id, epoch)?,
                Err(error) => halt(draft, id, Halt::new(HaltReason::Damaged, error.to_string(), None)),
            },
            Some(MirrorEvent::Skipped(range)) => {
                edit_partition(draft, id, |state| state.skipped = Some(range))
            }
            None => {}
        }
    }
    Ok(())
}

pub(super) fn resume(draft: &mut Image, name: &str, change: &Resume) -> Outcome {
    for resumed in &change.partitions {
        let id = PartitionId { topic: TopicId(uuid(resumed.topic)), index: resumed.index };
        let (topic, mirrored) = member(draft, name, resumed.topic)?;
        let Some(halted) = mirrored.partitions.get(&id.index).and_then(|state| state.halt.as_ref()) else {
            continue;
        };
        let common_end = halted.common_end;
        states::check_resync(&topic, &mirrored)?;
        // With a second reference, each partition would copy the states of all.
        drop(mirrored);
        match resumed.truncate_to {
            Some(offset) if common_end != Some(offset) || offset < 0 => {
                let topic = topic.name.clone();
                return Err(MirrorError::OtherCommonEnd { topic, index: id.index, offset }.into());
            }
            Some(end) => truncate(draft, &topic, id, end)?,
            None => renew(draft, id, 0)?,
        }
        edit_partition(draft, id, |partition| partition.halt = None);
    }
    Ok(())
}

fn truncate(draft: &mut Image, topic: &Topic, id: PartitionId, end: i64) -> Outcome {
    let truncation = Truncation { end, index: draft.index.0 };
    let Some(before) = topic.partition(id.index).filter(|partition| partition.has_leader()) else {
        return Err(MirrorError::NoLeader { topic: topic.name.clone(), index: id.index }.into());
    };
    let change = election::lead_uncleanly(before)?;
    let epoch = (version::of(draft) >= MetadataVersion::ShareGroups).then_some(change.after.leader_epoch);
    store(draft, id, change);
    edit_partition(draft, id, |partition| {
        partition.truncate_to = Some(truncation.end);
        partition.truncation = Some(truncation);
        if let Some(epoch) = epoch {
            partition.record_truncation(epoch, end);
        }
    });
    Ok(())
}
