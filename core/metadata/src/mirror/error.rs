//! The reasons for which a mirror, or one of its topics, does not change.

use std::sync::Arc;

use thiserror::Error;

use super::{MirrorState, SOURCE_EPOCH_MAX};

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum MirrorError {
    #[error("there is no mirror {0:?}: list them with 'quorate mirror status'")]
    UnknownMirror(String),
    #[error("{0}")]
    InvalidSpec(String),
    #[error(
        "mirror {mirror} copies the cluster {expected:?}, and its source is now {found:?}: correct the source's file, or run \
         'quorate mirror delete {mirror}'"
    )]
    OtherCluster { mirror: String, expected: String, found: String },
    #[error(
        "topic '{topic}' is not in mirror {mirror}: list its topics with 'quorate mirror status {mirror}'"
    )]
    NotInMirror { topic: Arc<str>, mirror: String },
    #[error(
        "topic '{topic}' is in mirror {mirror}: first run 'quorate mirror delete {mirror} --topics {topic}'"
    )]
    InOtherMirror { topic: Arc<str>, mirror: String },
    #[error("topic '{0}' belongs to a coordinator, and is never mirrored")]
    InternalTopic(Arc<str>),
    #[error(
        "topic '{topic}' is {}, and cannot become {}: see 'quorate mirror status {mirror}'", from.name(), to.name()
    )]
    Transition { topic: Arc<str>, mirror: String, from: MirrorState, to: MirrorState },
    #[error(
        "topic '{topic}' is a copy in mirror {mirror}: make it an ordinary topic with 'quorate mirror promote {mirror}', or \
         delete it with 'quorate mirror delete {mirror} --topics {topic} --delete-topics'"
    )]
    IsCopy { topic: Arc<str>, mirror: String },
    #[error(
        "topic '{topic}' was returned to the source of mirror {mirror}: change it there, or make it an ordinary topic with \
         'quorate mirror delete {mirror} --topics {topic}'"
    )]
    IsReturned { topic: Arc<str>, mirror: String },
    #[error(
        "the partitions or the leaders of topic '{0}' have changed since its ends were read: repeat the command"
    )]
    StaleEnds(Arc<str>),
    #[error(
        "partition {topic}-{index} is halted: run 'quorate mirror resync {mirror}', or accept the loss of the source's further \
         records with 'quorate mirror failover {mirror}'"
    )]
    Halted { topic: Arc<str>, index: i32, mirror: String },
    #[error("no partition of topic '{0}' is halted, so it is not copied again")]
    NotHalted(Arc<str>),
    #[error("partition {topic}-{index} has not diverged at offset {offset}: repeat 'quorate mirror resync'")]
    OtherCommonEnd { topic: Arc<str>, index: i32, offset: i64 },
    #[error("partition {topic}-{index} has no leader: start its brokers, and repeat the command")]
    NoLeader { topic: Arc<str>, index: i32 },
    #[error("the source has the leader epoch {0}, and a copy supports those up to {SOURCE_EPOCH_MAX}")]
    SourceEpoch(i32),
    #[error("another run of 'quorate mirror return' has taken over topic '{0}'")]
    LaterReturn(Arc<str>),
    #[error(
        "the topics of a mirror can have different options only with the feature quorate.mirror.version: upgrade all nodes, then \
         run 'quorate feature upgrade'"
    )]
    NoWaves,
    /// The controller reads the source again.
    #[error("the mirror has changed while its source was read: repeat the command")]
    Outdated,
}
