//! The client with which a node reads the source of a mirror. It changes nothing there.
//!
//! The tasks of a fetcher share one `SourceClient`, which limits the size of responses and repeats no request. The
//! `ClusterClient` of the commands does not fit here: it belongs to one command and retries, and its crate would link TLS and
//! the schemas into the core.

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
