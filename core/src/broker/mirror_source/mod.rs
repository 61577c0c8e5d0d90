//! The client with which a node reads the source of a mirror. It changes nothing there.

mod access;
mod batches;
mod client;
mod error;
mod groups;
mod metadata;
mod offsets;
mod topic_configs;

pub(crate) use self::{
    client::{REQUEST_TIMEOUT, SourceClient},
    error::{SourceError, printable},
    groups::GroupKind,
    metadata::{SourceMetadata, TopicMetadata},
    offsets::OffsetQuery,
    topic_configs::TopicConfigs,
};
pub use super::mirror_sources::{MirrorSource, MirrorSources};
