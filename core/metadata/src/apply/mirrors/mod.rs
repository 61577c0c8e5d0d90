//! The command for mirrors.

mod access;
mod copies;
mod halts;
mod options;
mod states;

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::{PartitionId, TopicId};

pub(super) use self::access::{release_acls, release_deleted_acls};
use super::{
    draft::store,
    mirror_draft::{
        depart, edit_mirror, edit_partition, exclude, halt, inherit_fence, record_leftover, topic_mut,
    },
    outcome::{CommandOutput, Rejection},
    topics,
};
use crate::{
    command::{Id, uuid},
    election::{self, Change},
    generation::PRODUCER_ID_GAP,
    image::{Image, Partition, Topic},
    mirror::{
        Mirror, MirrorError, MirrorState, MirroredTopic, Notice,
        action::Remove,
        command::{AlterMirror, MirrorChange, Put},
    },
    version::{self, MetadataVersion},
};

/// Each has tasks and connections on every broker.
const MIRRORS_MAX: usize = 32;
/// Kafka's ids have 22 characters.
const CLUSTER_ID_BYTES_MAX: usize = 256;

type Outcome = Result<(), Rejection>;

pub(super) fn alter(draft: &mut Image, command: AlterMirror) -> Result<CommandOutput, Rejection> {
    version::require(draft, MetadataVersion::Mirrors)?;
    let AlterMirror { mirror: name, source_cluster, change, now_ms } = command;
    let known = draft.mirrors.mirrors.get(name.as_str()).cloned();
    if let Some(known) = &known
        && !source_cluster.is_empty()
        && source_cluster != known.source_cluster
    {
        let expected = known.source_cluster.clone();
        return Err(MirrorError::OtherCluster { mirror: name, expected, found: source_cluster }.into());
    }
    match (change.ok_or(Rejection::Malformed("unknown change of a mirror"))?, known) {
        (MirrorChange::Put(change), _) => put(draft, &name, source_cluster, change),
        (MirrorChange::Events(change), _) => halts::report(draft, change),
        (MirrorChange::Remove(_), None) => Ok(()),
        (_, None) => Err(MirrorError::UnknownMirror(name).into()),
        (MirrorChange::CreateCopy(change), Some(known)) => copies::create(draft, &known.spec, change, now_ms),
        (MirrorChange::UpdateCopy(change), _) => copies::update(draft, &name, change),
        (MirrorChange::Follow(change), _) => copies::follow(draft, &name, &change, now_ms),
        (MirrorChange::SetState(change), _) => states::set(draft, &name, &change, now_ms),
        (MirrorChange::SetFences(change), _) => states::set_fences(draft, &name, &change),
        (MirrorChange::SetReturns(change), _) => states::set_returns(draft, &name, change),
        (MirrorChange::Resume(change), _) => halts::resume(draft, &name, &change),
        (MirrorChange::Remove(change), _) => remove(draft, &name, &change),
        (MirrorChange::SetNotices(change), _) => {
            edit_mirror(draft, &name, |mirror| mirror.notices = Notice::limited(change.notices));
            Ok(())
        }
        (MirrorChange::ForgetLeftovers(change), _) => {
            forget_leftovers(draft, &name, &change.topics);
            Ok(())
        }
        (MirrorChange::UpdateTopics(change), _) => options::update(draft, &name, change),
        (MirrorChange::CopyAccess(change), Some(known)) => access::copy(draft, &known, change),
    }?;
    Ok(CommandOutput::Done)
}

fn put(draft: &mut Image, name: &str, source_cluster: String, change: Put) -> Outcome {
    let Put { mut spec, producer_id_gaps } = change;
    // An earlier release drops the fields.
    if !version::has_mirror_version(draft) {
        (spec.exposed_topics, spec.source_allows_everyone) = (Vec::new(), None);
    }
    spec.check().map_err(MirrorError::InvalidSpec)?;
    if spec.name != name || source_cluster.len() > CLUSTER_ID_BYTES_MAX {
        return Err(Rejection::Malformed(
            "a spec has the name of its mirror, and a source a short cluster id",
        ));
    }
    if !spec.waves.is_empty() && !version::has_mirror_version(draft) {
        return Err(MirrorError::NoWaves.into());
    }
    if draft.mirrors.mirrors.contains_key(name) {
        options::record(draft, name, draft.mirrors.topics_of(name).map(|(id, _)| id).collect());
        edit_mirror(draft, name, |mirror| mirror.spec = spec);
        return Ok(());
    }
    if source_cluster.is_empty() {
        return Err(MirrorError::UnknownMirror(spec.name).into());
    }
    if draft.mirrors.mirrors.len() >= MIRRORS_MAX {
        return Err(Rejection::Limit { max: MIRRORS_MAX, unit: "mirrors in a cluster" });
    }
    let gap = PRODUCER_ID_GAP.checked_mul(producer_id_gaps.into());
    draft.next_producer_id =
        gap.and_then(|gap| gap.checked_add(draft.next_producer_id)).ok_or(Rejection::Exhausted)?;
    let mirrors = Arc::make_mut(&mut draft.mirrors);
    mirrors.producer_id_min = draft.next_producer_id;
    mirrors.mirrors.insert(name.into(), Arc::new(Mirror { spec, source_cluster, ..Mirror::default() }));
    Ok(())
}

fn remove(draft: &mut Image, name: &str, change: &Remove) -> Outcome {
    let ids: Vec<TopicId> = match change.topics.is_empty() {
        true => draft.mirrors.topics_of(name).map(|(id, _)| id).collect(),
        false => change.topics.iter().map(|id| TopicId((*id).into())).collect(),
    };
    let (mut names, mut promoted) = (Vec::new(), Vec::new());
    for id in ids {
        let Ok((topic, mirrored)) = member(draft, name, Some(id.0.into())) else { continue };
        if mirrored.state().is_writable() { &mut promoted } else { &mut names }.push(topic.name.clone());
        record_leftover(draft, id);
        if !mirrored.state().is_copy() {
            release(draft, &topic, &mirrored)?;
        } else if change.deletes_copies {
            topics::remove(draft, id)?;
        } else {
            return Err(MirrorError::IsCopy { topic: topic.name.clone(), mirror: name.to_owned() }.into());
        }
    }
    if change.topics.is_empty() {
        Arc::make_mut(&mut draft.mirrors).mirrors.remove(name);
        return Ok(());
    }
    exclude(draft, name, &names)?;
    depart(draft, name, &promoted)
}

/// A topic that was deleted here is writable in the source again. So it counts as left out, and no longer as moved.
fn forget_leftovers(draft: &mut Image, name: &str, topics: &[String]) {
    let deleted = BTreeSet::from_iter(topics.iter().filter(|topic| draft.topic(topic).is_none()));
    edit_mirror(draft, name, |Mirror { spec, leftovers, .. }| {
        topics.iter().for_each(|topic| drop(leftovers.remove(topic)));
        spec.excluded_topics.extend(spec.departed_topics.extract_if(.., |topic| deleted.contains(&*topic)));
    });
}

/// Makes a topic an ordinary one. The parts that its replicas need remain.
fn release(draft: &mut Image, topic: &Topic, mirrored: &MirroredTopic) -> Outcome {
    // The replicas read the state when their leader epoch changes. Those of a promoted topic have kept its tombstones.
    if mirrored.state() != MirrorState::Promoted || version::has_mirror_version(draft) {
        renew_all(draft, topic)?;
    }
    let released = MirroredTopic {
        state: MirrorState::Promoted.into(),
        promoted_ms: mirrored.promoted_ms,
        replaced: mirrored.replaced.clone(),
        partitions: mirrored.partitions.clone(),
        ..MirroredTopic::default()
    };
    let topics = &mut Arc::make_mut(&mut draft.mirrors).topics;
    if released.replaced.is_empty() && released.partitions.is_empty() {
        topics.remove(&topic.id);
    } else {
        topics.insert(topic.id, Arc::new(released));
    }
    Ok(())
}

fn find_topic(draft: &Image, id: Option<Id>) -> Result<Arc<Topic>, Rejection> {
    draft.topics.get(&TopicId(uuid(id))).cloned().ok_or(Rejection::UnknownTopic)
}

/// Returns a topic of the mirror `name`.
fn member(draft: &Image, name: &str, id: Option<Id>) -> Result<(Arc<Topic>, Arc<MirroredTopic>), Rejection> {
    let topic = find_topic(draft, id)?;
    match draft.mirrors.topics.get(&topic.id).filter(|mirrored| mirrored.mirror == name) {
        Some(mirrored) => Ok((topic, mirrored.clone())),
        None => Err(MirrorError::NotInMirror { topic: topic.name.clone(), mirror: name.to_owned() }.into()),
    }
}

/// Begins a leader epoch of at least `epoch_min`, with the same leader or without one.
fn renew(draft: &mut Image, id: PartitionId, epoch_min: i32) -> Outcome {
    let before = draft.partition(id).ok_or(Rejection::UnknownTopic)?;
    let mut after = Partition::clone(before);
    election::renew(before, &mut after)?;
    after.leader_epoch.0 = after.leader_epoch.0.max(epoch_min);
    store(draft, id, Change { after, unclean: false });
    Ok(())
}

fn renew_all(draft: &mut Image, topic: &Topic) -> Outcome {
    partition_ids(topic).try_for_each(|id| renew(draft, id, 0))
}

fn partition_ids(topic: &Topic) -> impl Iterator<Item = PartitionId> + use<> {
    let id = topic.id;
    (0..).take(topic.partitions.len()).map(move |index| PartitionId { topic: id, index })
}
