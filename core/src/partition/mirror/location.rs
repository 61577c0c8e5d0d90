//! Finds a partition in the metadata of the source's brokers, any of which may be stale.

use quorate_protocol::errors::ErrorCode;

use crate::{
    ids::{LeaderEpoch, NodeId, TopicId, base64_id},
    metadata::mirror::{Halt, HaltReason},
};

/// A partition in the metadata of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct View {
    /// The error of the topic.
    pub(crate) error: ErrorCode,
    pub(crate) topic_id: Option<TopicId>,
    /// `None` if the topic has fewer partitions.
    pub(crate) leader: Option<(Option<NodeId>, LeaderEpoch)>,
}

/// The leader of a partition in the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SourceLeader {
    pub(crate) node: NodeId,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) topic_id: Option<TopicId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Found(SourceLeader),
    /// The reason may pass.
    Unavailable(String),
    /// No view has the partition. It halts if all brokers confirm that.
    Missing(Halt),
}

/// Returns the leader in the newest view of the topic with the id `expected`.
pub(crate) fn locate(views: &[View], expected: Option<TopicId>) -> Location {
    let is_same = |view: &&View| view.topic_id.zip(expected).is_none_or(|(found, id)| found == id);
    let listed = views.iter().filter(|view| view.error.is_none());
    let leaders = listed.clone().filter(is_same).filter_map(|view| Some((view.leader?, view.topic_id)));
    // The leader may be offline in one view of an epoch.
    if let Some(((node, epoch), topic_id)) = leaders.max_by_key(|((node, epoch), _)| (*epoch, *node)) {
        let Some(node) = node else {
            return Location::Unavailable(describe(ErrorCode::LEADER_NOT_AVAILABLE));
        };
        return Location::Found(SourceLeader { node, epoch, topic_id });
    }
    let mut errors = views.iter().map(|view| view.error);
    if let Some(error) =
        errors.find(|error| !error.is_none() && *error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    {
        return Location::Unavailable(describe(error));
    }
    let other_id = listed.clone().find(|view| !is_same(view)).and_then(|view| view.topic_id);
    let (reason, text) = match (other_id.zip(expected), listed.count()) {
        (Some((found, expected)), _) => {
            let (found, expected) = (base64_id(found.0), base64_id(expected.0));
            let text =
                format!("the topic has the id {found} in the source, and this is a copy of {expected}");
            (HaltReason::TopicRecreated, text)
        }
        (None, 0) => (HaltReason::TopicDeleted, "no broker of the source has the topic".to_owned()),
        (None, _) => {
            let reason = if expected.is_some() { HaltReason::Diverged } else { HaltReason::TopicRecreated };
            (reason, "the topic has fewer partitions in the source, and not this one".to_owned())
        }
    };
    Location::Missing(Halt::new(reason, text, None))
}

/// Describes the error of a partition in a response of the source.
pub(crate) fn describe(error: ErrorCode) -> String {
    let remedy = match error {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => ": the login in the source's file needs Read on the topic",
        ErrorCode::LEADER_NOT_AVAILABLE => ": the partition has no leader there",
        ErrorCode::CORRUPT_MESSAGE | ErrorCode::KAFKA_STORAGE_ERROR => ": see the log of its leader",
        _ => "",
    };
    format!("the source responds with {error}{remedy}")
}
