//! Describes the changes of mirrors, for the log of a node and the audit log.

use quorate_consensus::ids::TopicId;

use super::{
    action::{Remove, ResumedPartition, SetState, TopicFence},
    command::{AlterMirror, CopyAccess, CreateCopy, MirrorChange, UpdateCopy},
    events::{MirrorEvent, PartitionEvent},
};
use crate::{
    command::{Id, uuid},
    image::Image,
    security::AclList,
};

impl AlterMirror {
    /// Returns a line for each topic or other item. `before` has the names of the topics. Texts are escaped.
    #[must_use]
    pub fn describe(&self, before: &Image) -> Vec<String> {
        let name = |id: Option<Id>| topic_name(before, id);
        let lines: Vec<String> = match &self.change {
            None => Vec::new(),
            Some(MirrorChange::Events(change)) => {
                return change.events.iter().filter_map(|event| describe_event(before, event)).collect();
            }
            Some(MirrorChange::Put(put)) => vec![format!("set {:.2000}", format!("{:?}", put.spec))],
            Some(MirrorChange::CreateCopy(CreateCopy { topic, replaces, .. })) => vec![format!(
                "{} topic {} with id {}: partitions {}",
                if replaces.is_some() { "replaced" } else { "created" },
                topic.name,
                TopicId(uuid(topic.topic)),
                topic.partitions.len()
            )],
            Some(MirrorChange::UpdateCopy(UpdateCopy { added, configs, .. })) => {
                let keys: Vec<&str> = configs.iter().map(|config| config.name.as_str()).collect();
                let (name, count) = (name(added.topic), added.partitions.len());
                vec![format!("updated topic {name}: new partitions {count}, changed configs {keys:?}")]
            }
            Some(MirrorChange::Follow(follow)) => {
                vec![format!("topic {} follows the source", name(Some(follow.topic)))]
            }
            Some(MirrorChange::SetState(change @ SetState { topics, .. })) => topics
                .iter()
                .map(|one| format!("topic {} is {}", name(one.topic), change.state().name()))
                .collect(),
            Some(MirrorChange::SetFences(change)) => {
                let line = |TopicFence { topic, fence }: &TopicFence| {
                    let action = if fence.is_some() { "recorded" } else { "removed" };
                    format!("{action} the fence of topic {}", name(*topic))
                };
                change.topics.iter().map(line).collect()
            }
            Some(MirrorChange::SetReturns(change)) => change
                .topics
                .iter()
                .map(|one| format!("recorded the return of topic {}", name(one.topic)))
                .collect(),
            Some(MirrorChange::Resume(change)) => {
                let line = |ResumedPartition { topic, index, truncate_to }: &ResumedPartition| {
                    let truncation = truncate_to.map(|end| format!(", truncated to offset {end}"));
                    format!("resumed {}-{index}{}", name(*topic), truncation.unwrap_or_default())
                };
                change.partitions.iter().map(line).collect()
            }
            Some(MirrorChange::Remove(Remove { topics, deletes_copies })) => {
                let copies = if *deletes_copies { ", with the deletion of copies" } else { "" };
                let lines = topics.iter().map(|id| format!("removed topic {}{copies}", name(Some(*id))));
                lines.chain(topics.is_empty().then(|| format!("deleted{copies}"))).collect()
            }
            Some(MirrorChange::ForgetLeftovers(change)) => change
                .topics
                .iter()
                .map(|topic| format!("removed the leftovers of topic {topic:?}"))
                .collect(),
            Some(MirrorChange::UpdateTopics(change)) => {
                let subject = if change.options.is_some() { "options" } else { "copied values" };
                change
                    .topics
                    .iter()
                    .map(|one| format!("recorded the {subject} of topic {}", name(one.topic)))
                    .collect()
            }
            Some(MirrorChange::SetNotices(change)) => vec![format!("notices {}", change.notices.len())],
            Some(MirrorChange::CopyAccess(change)) => describe_access(change),
        };
        lines.into_iter().map(|line| format!("mirror {}: {line}", self.mirror.escape_debug())).collect()
    }
}

fn describe_event(before: &Image, event: &PartitionEvent) -> Option<String> {
    let text = match event.event.as_ref()? {
        MirrorEvent::Halted(halt) => format!("halted: {:?}", halt.text),
        MirrorEvent::SourceEpoch(epoch) => format!("raises its leader epoch above {epoch} of the source"),
        MirrorEvent::Skipped(range) => format!("skipped the deleted offsets {}..{}", range.start, range.end),
    };
    Some(format!("mirrored partition {}-{} {text}", topic_name(before, event.topic), event.index))
}

fn describe_access(change: &CopyAccess) -> Vec<String> {
    let acls = |list: &AclList, action: &str| -> Vec<String> {
        let acls = list.acls.iter().filter_map(|record| record.clone().acl());
        acls.map(|acl| format!("{action} ACL: {acl}")).collect()
    };
    let quotas = change.quotas.iter().map(|quotas| format!("copied the quotas of {}", quotas.entity()));
    [acls(&change.created, "created"), acls(&change.deleted, "deleted"), quotas.collect()].concat()
}

fn topic_name(image: &Image, id: Option<Id>) -> String {
    let id = TopicId(uuid(id));
    image.topics.get(&id).map_or_else(|| id.to_string(), |topic| topic.name.to_string())
}
