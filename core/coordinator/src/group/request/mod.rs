//! Requests to a group coordinator, and their responses, independent of protocol versions.

mod backup;
mod share;
pub mod streams;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::{
    ids::{LeaderEpoch, Offset, PartitionId, TopicId},
    runtime::Rng,
};
use quorate_protocol::{errors::ErrorCode, primitives::STRING_BYTES_MAX};

pub use self::backup::{ConfirmRestores, ExportOffsets, ExportedOffsets, RestoreOffsets};
pub use self::share::{
    AlterShareOffsets, DeleteShareOffsets, DescribeShareGroup, DescribedShareGroup, DescribedShareMember,
    ListSharePartitions, SHARE_PARTITIONS_MAX, SHARE_TOPICS_MAX, ShareGroupHeartbeat,
};
use self::streams::{
    DescribeStreamsGroup, DescribedStreamsGroup, StreamsGroupHeartbeat, StreamsHeartbeatResult,
};
pub use super::ids::{GroupId, InstanceId, MemberId};
use super::{metrics::ShardMetrics, offset_and_metadata::OffsetAndMetadata, topic_filter::TopicFilter};
use crate::requests::requests;

impl Request {
    /// The group that the request is about; `None` if it is about all.
    #[must_use]
    pub fn group(&self) -> Option<&GroupId> {
        match self {
            Self::JoinGroup(request) => Some(&request.group),
            Self::SyncGroup(request) => Some(&request.group),
            Self::Heartbeat(request) => Some(&request.group),
            Self::LeaveGroup(request) => Some(&request.group),
            Self::CommitOffsets(request) => Some(&request.group),
            Self::FetchOffsets(request) => Some(&request.group),
            Self::DeleteOffsets(request) => Some(&request.group),
            Self::DescribeGroup(request) => Some(&request.group),
            Self::DeleteGroup(request) => Some(&request.group),
            Self::ConsumerGroupHeartbeat(request) => Some(&request.group),
            Self::DescribeConsumerGroup(request) => Some(&request.group),
            Self::ShareGroupHeartbeat(request) => Some(&request.group),
            Self::DescribeShareGroup(request) => Some(&request.group),
            Self::ListSharePartitions(request) => Some(&request.group),
            Self::AlterShareOffsets(request) => Some(&request.group),
            Self::DeleteShareOffsets(request) => Some(&request.group),
            Self::StreamsGroupHeartbeat(request) => Some(&request.group),
            Self::DescribeStreamsGroup(request) => Some(&request.group),
            Self::ListGroups(_)
            | Self::ReadMetrics(_)
            | Self::ImportOffsets(_)
            | Self::ExportOffsets(_)
            | Self::RestoreOffsets(_)
            | Self::ConfirmRestores(_) => None,
        }
    }
}

requests! {
    JoinGroup -> JoinedGroup,
    SyncGroup -> SyncedGroup,
    Heartbeat -> (),
    LeaveGroup -> Vec<ErrorCode>,
    CommitOffsets -> Vec<ErrorCode>,
    FetchOffsets -> Vec<FetchedTopic>,
    DeleteOffsets -> Vec<ErrorCode>,
    DescribeGroup -> DescribedGroup,
    ListGroups -> Vec<ListedGroup>,
    DeleteGroup -> (),
    ConsumerGroupHeartbeat -> Result<HeartbeatAssignment, UpgradeRefusal>,
    DescribeConsumerGroup -> DescribedConsumerGroup,
    ReadMetrics -> ShardMetrics,
    ImportOffsets -> ImportedOffsets,
    ShareGroupHeartbeat -> HeartbeatAssignment,
    DescribeShareGroup -> DescribedShareGroup,
    ListSharePartitions -> Vec<PartitionId>,
    AlterShareOffsets -> Vec<ErrorCode>,
    DeleteShareOffsets -> Vec<ErrorCode>,
    StreamsGroupHeartbeat -> StreamsHeartbeatResult,
    DescribeStreamsGroup -> DescribedStreamsGroup,
    ExportOffsets -> ExportedOffsets,
    RestoreOffsets -> (),
    ConfirmRestores -> (),
}

/// A member of a classic group joins or joins again.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroup {
    pub group: GroupId,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub protocol_type: Arc<str>,
    /// In order of preference.
    pub protocols: Vec<Protocol>,
    /// The client joins in two steps: the first response contains the member id (KIP-394).
    pub requires_member_id: bool,
    /// The client supports [`JoinedGroup::skip_assignment`] (KIP-814).
    pub supports_skip_assignment: bool,
}

impl JoinGroup {
    /// Returns an id for a new member. Tools show it, so that it begins with a name that the user has chosen.
    pub(super) fn new_member_id(&self, rng: &Rng) -> MemberId {
        let (prefix, suffix) =
            (self.instance.as_ref().unwrap_or(&self.client_id), format!("-{}", rng.uuid()));
        let (prefix, _) = prefix.split_at(prefix.floor_char_boundary(STRING_BYTES_MAX - suffix.len()));
        format!("{prefix}{suffix}").into()
    }
}

/// A protocol that a member supports, such as an assignor, with the member's metadata for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub name: Arc<str>,
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq)]
pub struct JoinedGroup {
    /// The error. With MEMBER_ID_REQUIRED, `member` is the id to join with.
    pub error: ErrorCode,
    pub member: MemberId,
    /// -1 after an error.
    pub generation: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub leader: MemberId,
    /// The leader keeps the current assignment (KIP-814).
    pub skip_assignment: bool,
    /// The members with their metadata, for the leader alone.
    pub members: Vec<JoinedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub metadata: Bytes,
}

impl JoinedGroup {
    /// The response of a join that failed.
    #[must_use]
    pub fn failed(member: MemberId, error: ErrorCode) -> Self {
        Self {
            error,
            member,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: Arc::from(""),
            skip_assignment: false,
            members: Vec::new(),
        }
    }
}

/// The identity of a member in its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
}

impl MemberIdentity {
    /// Checks the sender of a request (KIP-345). `holder` is the member with its instance id.
    pub(super) fn validate(&self, holder: Option<&MemberId>, is_member: bool) -> Result<(), ErrorCode> {
        match holder {
            Some(holder) if *holder != self.member => Err(ErrorCode::FENCED_INSTANCE_ID),
            None if self.instance.is_some() => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            _ if is_member => Ok(()),
            _ => Err(ErrorCode::UNKNOWN_MEMBER_ID),
        }
    }
}

/// A member requests its assignment; the leader sends all of them.
#[derive(Clone, Debug, PartialEq)]
pub struct SyncGroup {
    pub group: GroupId,
    pub identity: MemberIdentity,
    pub generation: i32,
    /// `None` in versions without the field, and then not checked.
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub assignments: Vec<(MemberId, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncedGroup {
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub assignment: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: GroupId,
    pub identity: MemberIdentity,
    pub generation: i32,
}

/// Removes members. A static member without a member id is removed by its instance id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveGroup {
    pub group: GroupId,
    pub members: Vec<MemberIdentity>,
}

/// Commits offsets of partitions that exist. The response has an error code for each.
#[derive(Clone, Debug, PartialEq)]
pub struct CommitOffsets {
    pub group: GroupId,
    pub identity: MemberIdentity,
    /// The generation, or the member epoch of the consumer protocol. -1 without membership.
    pub generation: i32,
    /// The version of the request has errors for unknown groups and stale member epochs (KIP-848).
    pub supports_group_id_not_found: bool,
    pub offsets: Vec<OffsetCommit>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct OffsetCommit {
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    pub partition: i32,
    pub value: OffsetAndMetadata,
}

/// Reads committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchOffsets {
    pub group: GroupId,
    /// A member of the consumer protocol with its epoch.
    pub member: Option<(MemberId, i32)>,
    /// The partitions by topic; `None` for all.
    pub topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
    /// The response waits for the group's commits in flight, and includes them (KIP-447).
    pub require_stable: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FetchedTopic {
    pub topic: Arc<str>,
    /// `None` for a partition without a committed offset.
    pub partitions: Vec<(i32, Option<OffsetAndMetadata>)>,
    /// With `require_stable`, those of `partitions` that have an offset in an open transaction.
    pub unstable: BTreeSet<i32>,
}

/// Deletes committed offsets. The response has an error code for each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOffsets {
    pub group: GroupId,
    pub partitions: Vec<(Arc<str>, i32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeGroup {
    pub group: GroupId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedGroup {
    /// Kafka's name of the state.
    pub state: &'static str,
    pub protocol_type: Arc<str>,
    /// Empty unless the group is stable.
    pub protocol: Arc<str>,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Empty unless the group is stable.
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// Lists the groups of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListGroups;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: GroupId,
    pub protocol_type: Arc<str>,
    /// Kafka's name of the state.
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: &'static str,
}

/// Deletes an empty group with its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteGroup {
    pub group: GroupId,
}

/// A member of a consumer group joins, reports its state or leaves (KIP-848). Fields with `None` have not changed since its last
/// request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupHeartbeat {
    pub group: GroupId,
    pub identity: MemberIdentity,
    /// The member epoch: 0 to join, -1 to leave, -2 if a static member leaves for a short time.
    pub epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rack: Option<Arc<str>>,
    pub rebalance_timeout: Option<Duration>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// Empty if the member does not subscribe by regular expression any more.
    pub regex: Option<Arc<str>>,
    /// Limits the topics of the regular expression. Every request has it.
    pub topic_filter: TopicFilter,
    /// The preferred assignor.
    pub assignor: Option<Arc<str>>,
    /// The partitions that the client has not revoked.
    pub owned: Option<BTreeSet<PartitionId>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatAssignment {
    pub member: MemberId,
    pub epoch: i32,
    pub heartbeat_interval: Duration,
    /// The partitions that the client may consume. `None` if the client has them already.
    pub partitions: Option<BTreeSet<PartitionId>>,
}

/// The reason why a classic group with members cannot change to the consumer protocol, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeRefusal {
    #[error(
        "group.consumer.migration.policy does not permit an upgrade while the group has members. Change this broker config, or stop all members first: the offsets stay."
    )]
    Policy,
    #[error("its members are not consumers: their protocol type is {0}. Use another group id.")]
    ProtocolType(Arc<str>),
    #[error(
        "its members use the assignor {0}, whose assignments have user data. Switch them to an assignor without user data, such as range, or stop all of them first: the offsets stay."
    )]
    UserData(Arc<str>),
    #[error(
        "its members use the assignor {0}, and a subscription or assignment is malformed. Stop all members first: the offsets stay."
    )]
    Malformed(Arc<str>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeConsumerGroup {
    pub group: GroupId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumerGroup {
    /// Kafka's name of the state.
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedConsumerMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumerMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: Vec<Arc<str>>,
    pub regex: Option<Arc<str>>,
    /// Also the partitions that the member must revoke.
    pub assigned: BTreeSet<PartitionId>,
    pub target: BTreeSet<PartitionId>,
    /// The member uses the classic protocol.
    pub is_classic: bool,
}

/// Reads the numbers of a shard for metrics, with at most `offsets_max` committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadMetrics {
    pub offsets_max: usize,
}

/// The high watermarks of mirrored partitions, each with the leader epoch in which it was read.
pub type HighWatermarks = BTreeMap<PartitionId, (LeaderEpoch, Offset)>;

/// Imports offsets of a mirror's source. Without high watermarks, it only finds those that differ.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportOffsets {
    pub offsets: Vec<SourceOffset>,
    /// Only of partitions whose records are those of the source.
    pub high_watermarks: Arc<HighWatermarks>,
}

impl ImportOffsets {
    #[must_use]
    pub fn new(offsets: Vec<SourceOffset>, high_watermarks: Arc<HighWatermarks>) -> Self {
        Self { offsets, high_watermarks }
    }
}

/// An offset that a group has committed in the source, or that a backup has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceOffset {
    pub group: GroupId,
    /// With the topic's id in this cluster.
    pub partition: PartitionId,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Box<str>,
}

impl SourceOffset {
    #[must_use]
    pub fn new(
        group: GroupId,
        partition: PartitionId,
        offset: i64,
        leader_epoch: i32,
        metadata: &str,
    ) -> Self {
        Self { group, partition, offset, leader_epoch, metadata: metadata.into() }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportedOffsets {
    /// The offsets that differ, and were not written for lack of a current high watermark.
    pub waiting: Vec<SourceOffset>,
    /// The groups of which offsets were skipped, because they consume the topic in this cluster or have commits here.
    pub moved: BTreeSet<GroupId>,
}
