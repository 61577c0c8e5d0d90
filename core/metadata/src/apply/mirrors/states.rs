//! The transitions between the states of a mirrored topic, and the records of its fence.

use prost::Message as _;

use super::{
    Outcome, edit_mirror, edit_partition, find_topic, inherit_fence, member, partition_ids, renew_all,
    topic_mut,
};
use crate::{
    apply::Rejection,
    image::{Image, Topic},
    internal_topics::is_internal,
    mirror::{
        MirrorError,
        MirrorState::{self, FailingOver, Mirroring, Promoted, Returned, Returning, Stopped},
        MirroredTopic, Promotion,
        action::{PartitionEnd, SetFences, SetReturns, SetState, TopicReturn},
    },
    version,
};

pub(super) fn set(draft: &mut Image, name: &str, change: &SetState, now_ms: i64) -> Outcome {
    let to = MirrorState::try_from(change.state).map_err(|_| Rejection::Malformed("unknown mirror state"))?;
    for ends in &change.topics {
        if to == Returning {
            let topic = find_topic(draft, ends.topic)?;
            join(draft, name, &topic)?;
        }
        let (topic, mirrored) = member(draft, name, ends.topic)?;
        match (mirrored.state(), to) {
            (from, _) if from == to => continue,
            (Stopped | FailingOver, Promoted) => {
                promote(draft, &topic, &mirrored, &ends.partitions)?;
                topic_mut(draft, topic.id).promoted_ms = now_ms;
                if version::has_mirror_version(draft) {
                    edit_mirror(draft, name, |mirror| mirror.promoted_acls = mirror.acls.clone());
                    topic_mut(draft, topic.id).return_record = None;
                }
            }
            (Mirroring, Stopped | FailingOver)
            | (Stopped, Mirroring | FailingOver)
            | (Promoted | Returned, Returning)
            | (Returning, Returned) => {}
            (from, _) => return Err(refused(&topic, name, from, to)),
        }
        topic_mut(draft, topic.id).set_state(to);
        renew_all(draft, &topic)?;
    }
    Ok(())
}

/// Records the promotion of each partition, for the next leader epoch.
fn promote(draft: &mut Image, topic: &Topic, mirrored: &MirroredTopic, ends: &[PartitionEnd]) -> Outcome {
    let epochs = topic.partitions.iter().map(|partition| partition.leader_epoch.0);
    let is_truncating = mirrored.partitions.values().any(|partition| partition.truncate_to.is_some());
    if is_truncating || !epochs.eq(ends.iter().map(|end| end.leader_epoch)) {
        return Err(MirrorError::StaleEnds(topic.name.clone()).into());
    }
    let halted = mirrored.partitions.iter().find(|(_, partition)| partition.halt.is_some());
    if let Some((&index, _)) = halted.filter(|_| mirrored.state() == Stopped) {
        let (topic, mirror) = (topic.name.clone(), mirrored.mirror.clone());
        return Err(MirrorError::Halted { topic, index, mirror }.into());
    }
    for (id, &PartitionEnd { leader_epoch, end }) in partition_ids(topic).zip(ends) {
        if end < 0 {
            return Err(Rejection::Malformed("a log end offset is not negative"));
        }
        let leader_epoch = leader_epoch.checked_add(1).ok_or(Rejection::Exhausted)?;
        edit_partition(draft, id, |partition| {
            partition.halt = None;
            partition.promotion = Some(Promotion { leader_epoch, end });
        });
    }
    Ok(())
}

/// Adds an ordinary topic to the mirror as a promoted one. Returns the state of the topic.
pub(super) fn join(draft: &mut Image, name: &str, topic: &Topic) -> Result<MirrorState, Rejection> {
    if is_internal(&topic.name) {
        return Err(MirrorError::InternalTopic(topic.name.clone()).into());
    }
    let mirrored = topic_mut(draft, topic.id);
    if mirrored.mirror.is_empty() {
        name.clone_into(&mut mirrored.mirror);
        mirrored.set_state(Promoted);
    }
    if mirrored.mirror != name {
        let (topic, mirror) = (topic.name.clone(), mirrored.mirror.clone());
        return Err(MirrorError::InOtherMirror { topic, mirror }.into());
    }
    let state = mirrored.state();
    inherit_fence(draft, name, topic.id);
    Ok(state)
}

/// Checks that a resync may remove records of the topic.
pub(super) fn check_resync(topic: &Topic, mirrored: &MirroredTopic) -> Outcome {
    match mirrored.state() {
        Mirroring | Stopped => Ok(()),
        from => Err(refused(topic, &mirrored.mirror, from, Mirroring)),
    }
}

pub(super) fn refused(topic: &Topic, mirror: &str, from: MirrorState, to: MirrorState) -> Rejection {
    MirrorError::Transition { topic: topic.name.clone(), mirror: mirror.to_owned(), from, to }.into()
}

pub(super) fn set_returns(draft: &mut Image, name: &str, change: SetReturns) -> Outcome {
    /// The command saves a few keys.
    const RECORD_BYTES_MAX: usize = 4096;
    for TopicReturn { topic, mut record } in change.topics {
        // An earlier release drops the fields.
        if !version::has_mirror_version(draft) {
            (record.ends_checksum, record.has_foreign_records) = (None, false);
        }
        let (topic, mirrored) = member(draft, name, topic)?;
        if record.encoded_len() > RECORD_BYTES_MAX {
            return Err(Rejection::Limit { max: RECORD_BYTES_MAX, unit: "bytes of saved configs" });
        }
        if mirrored.return_record.as_ref().is_some_and(|stored| record.run < stored.run) {
            return Err(MirrorError::LaterReturn(topic.name.clone()).into());
        }
        topic_mut(draft, topic.id).return_record = Some(record);
    }
    Ok(())
}

pub(super) fn set_fences(draft: &mut Image, name: &str, change: &SetFences) -> Outcome {
    for wanted in &change.topics {
        let (topic, mirrored) = match member(draft, name, wanted.topic) {
            Err(_) if wanted.fence.is_none() => continue,
            found => found?,
        };
        if mirrored.fence != wanted.fence {
            topic_mut(draft, topic.id).fence = wanted.fence;
            edit_mirror(draft, name, |mirror| mirror.fence_changes = mirror.fence_changes.wrapping_add(1));
        }
    }
    Ok(())
}
