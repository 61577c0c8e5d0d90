//! The responses of one broker to DescribeMirrors and CheckMirror. A client combines those of all brokers.

use std::collections::BTreeMap;

use prost::{Enumeration, Message};

use super::{Leftover, MirrorSpec, MirroredTopic, Notice, TopicOptions};
use crate::command::Id;

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirrorsReport {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// The index of the image that the report is based on.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The names of the sources that this node has files of.
    #[prost(string, repeated, tag = "3")]
    pub sources: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub mirrors: Vec<MirrorReport>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirrorReport {
    #[prost(message, required, tag = "1")]
    pub spec: MirrorSpec,
    #[prost(string, tag = "2")]
    pub source_cluster: String,
    /// From this node's file of the source; empty if that cannot be read.
    #[prost(string, repeated, tag = "3")]
    pub bootstrap_servers: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub notices: Vec<Notice>,
    /// In order of their names.
    #[prost(message, repeated, tag = "5")]
    pub topics: Vec<TopicReport>,
    /// The reason why this broker cannot fetch from the source.
    #[prost(string, optional, tag = "6")]
    pub error: Option<String>,
    /// The bytes a second that this broker has copied in the last seconds.
    #[prost(uint64, tag = "7")]
    pub byte_rate: u64,
    /// The offsets a second by which the lag of this broker's partitions has decreased in the last seconds.
    #[prost(sint64, tag = "8")]
    pub catch_up_rate: i64,
    #[prost(message, required, tag = "9")]
    pub groups: GroupsReport,
    /// By the name of the topic.
    #[prost(btree_map = "string, message", tag = "10")]
    pub leftovers: BTreeMap<String, Leftover>,
    /// See [`MirroredTopic::options`].
    #[prost(message, repeated, tag = "11")]
    pub topic_options: Vec<TopicOptions>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicReport {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub id: Id,
    #[prost(int32, tag = "3")]
    pub partition_count: i32,
    #[prost(message, required, tag = "4")]
    pub mirrored: MirroredTopic,
    /// The partitions that this broker leads in the leader epochs of the image, whatever the state of the topic.
    #[prost(message, repeated, tag = "5")]
    pub partitions: Vec<PartitionProgress>,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PartitionProgress {
    #[prost(int32, tag = "1")]
    pub index: i32,
    #[prost(int32, tag = "2")]
    pub leader_epoch: i32,
    #[prost(int64, tag = "3")]
    pub log_start: i64,
    #[prost(int64, tag = "4")]
    pub high_watermark: i64,
    #[prost(int64, tag = "5")]
    pub log_end: i64,
    #[prost(uint32, tag = "6")]
    pub open_transactions: u32,
    /// The source's high watermark in the last response to this broker, which may be long ago.
    #[prost(int64, optional, tag = "7")]
    pub source_end: Option<i64>,
    /// The time since that response.
    #[prost(uint64, optional, tag = "8")]
    pub source_age_ms: Option<u64>,
    /// In this leader epoch, the source was found to continue this log.
    #[prost(bool, tag = "9")]
    pub is_verified: bool,
    /// An error after which the fetch is repeated.
    #[prost(string, optional, tag = "10")]
    pub error: Option<String>,
    /// The producer ids of the transactions that this leader has aborted in a failover.
    #[prost(int64, repeated, tag = "11")]
    pub aborted_producers: Vec<i64>,
}

/// The last import of offsets by the coordinators of one broker.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct GroupsReport {
    /// The number of the source's groups that have offsets in mirroring topics.
    #[prost(uint32, tag = "1")]
    pub count: u32,
    /// The time since the beginning of the last complete import.
    #[prost(uint64, optional, tag = "2")]
    pub age_ms: Option<u64>,
    /// The reason why the last import was incomplete.
    #[prost(string, optional, tag = "3")]
    pub error: Option<String>,
    /// The groups of which offsets were not imported, because they have members or commits here.
    #[prost(string, repeated, tag = "4")]
    pub moved: Vec<String>,
    /// Patterns of the topics whose import was incomplete. With an `error`, none stands for all.
    #[prost(string, repeated, tag = "5")]
    pub failed_topics: Vec<String>,
    /// The partitions of `__consumer_offsets` that had groups to import and another coordinator. A coordinator that moves
    /// between the imports of two brokers is in this list of both.
    #[prost(int32, repeated, tag = "15")]
    pub other_coordinators: Vec<i32>,
}

impl GroupsReport {
    /// Returns whether some groups were left to another broker by each of the reporting ones.
    #[must_use]
    pub fn miss_groups(reports: &[&Self]) -> bool {
        let is_missed = |index| reports.iter().all(|report| report.other_coordinators.contains(index));
        reports.first().is_none_or(|first| first.other_coordinators.iter().any(is_missed))
    }
}

/// The result of CheckMirror.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct CheckReport {
    #[prost(int32, tag = "1")]
    pub node: i32,
    #[prost(string, tag = "2")]
    pub source_cluster: String,
    #[prost(string, repeated, tag = "3")]
    pub bootstrap_servers: Vec<String>,
    #[prost(uint32, tag = "4")]
    pub source_brokers: u32,
    /// The kind and release of the source, as far as its API versions show them.
    #[prost(string, tag = "5")]
    pub source_version: String,
    /// The selected topics that the node's login may describe.
    #[prost(message, repeated, tag = "6")]
    pub topics: Vec<SourceTopic>,
    #[prost(uint32, tag = "7")]
    pub groups: u32,
    #[prost(message, repeated, tag = "8")]
    pub findings: Vec<Finding>,
    /// The source is known to have no authorizer.
    #[prost(bool, tag = "9")]
    pub lacks_authorizer: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct SourceTopic {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub partition_count: i32,
    /// The size of one replica of each partition, if the source reports it.
    #[prost(uint64, optional, tag = "3")]
    pub bytes: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Finding {
    #[prost(enumeration = "Severity", tag = "1")]
    pub severity: i32,
    /// Empty if it concerns the whole mirror.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The cause and the remedy.
    #[prost(string, tag = "3")]
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum Severity {
    /// The mirror, or that of the topic, will not work.
    Error = 0,
    /// Something is not copied, or cannot be checked.
    Warning = 1,
}

impl Finding {
    #[must_use]
    pub fn new(severity: Severity, topic: &str, text: impl Into<String>) -> Self {
        Self { severity: severity.into(), topic: topic.to_owned(), text: text.into() }
    }
}
