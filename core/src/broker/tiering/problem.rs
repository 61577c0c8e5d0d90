//! The reasons why a leader cannot tier its partition. Each message names the remedy.

use thiserror::Error;

use crate::{
    broker::bucket::load::LoadError,
    ids::LeaderEpoch,
    tiered::{envelope::FormatError, manifest::TransitionError, store::StoreError},
};

const START_AGAIN: &str = "or give up the topic's records in the bucket: set remote.storage.enable=false with \
                           remote.log.delete.on.disable=true, and enable it again";

const REPAIR: &str = "'quorate bucket verify --repair FILE' rebuilds a manifest. Restore other objects from the bucket's versions \
                      or a copy";

#[derive(Clone, Debug, Error)]
pub(super) enum Problem {
    #[error("requests to the bucket fail: {0}. Check the permissions and the quota of the credentials")]
    Store(#[from] StoreError),
    #[error("{key} is missing from the bucket. Check that no lifecycle rule expires objects. {REPAIR}")]
    Missing { key: String },
    #[error("{key} cannot be read: {error}. {REPAIR}")]
    Damaged { key: String, error: FormatError },
    #[error(
        "{key} has format {format} of a newer release. Upgrade this broker, or move the leadership to an upgraded one"
    )]
    NewerRelease { key: String, format: u32 },
    #[error(
        "the manifest belongs to the cluster {cluster}. Give each cluster its own quorate.tiered.url; {START_AGAIN}"
    )]
    Foreign { cluster: String },
    #[error(
        "the manifest has the higher leader epoch {0}, so another broker leads. If this lasts, check this broker's connection \
         to the controller"
    )]
    Deposed(LeaderEpoch),
    /// The writer fences it again.
    #[error("the manifest was replaced")]
    Replaced,
    #[error(
        "the log does not continue the records in the bucket: {0}. Run 'quorate bucket verify --repair FILE', or move the \
         leadership to another replica; {START_AGAIN}"
    )]
    Diverged(String),
    #[error("{0}. Lower retention.ms or retention.bytes, and raise segment.bytes")]
    Full(TransitionError),
    #[error("the local log cannot be used: {0}. Check the disk, or move the leadership to another replica")]
    Local(String),
    #[error(
        "a local segment cannot be uploaded: {0}. Check the disk, or move the leadership to another replica"
    )]
    Unreadable(String),
    /// The leadership has ended, the topic is no longer tiered, or the node stops.
    #[error("this broker no longer leads the partition")]
    Ended,
}

impl Problem {
    /// Returns whether the leader stops for the rest of its epoch.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Foreign { .. } | Self::Deposed(_))
    }
}

impl From<LoadError> for Problem {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Store(error) => Self::Store(error),
            LoadError::Missing { key } => Self::Missing { key },
            LoadError::Format { key, error: FormatError::NewerRelease(format) } => {
                Self::NewerRelease { key, format }
            }
            LoadError::Format { key, error } => Self::Damaged { key, error },
        }
    }
}

impl From<TransitionError> for Problem {
    fn from(error: TransitionError) -> Self {
        match error {
            TransitionError::Fenced(epoch) => Self::Deposed(epoch),
            TransitionError::Full(..) => Self::Full(error),
            _ => Self::Diverged(error.to_string()),
        }
    }
}
